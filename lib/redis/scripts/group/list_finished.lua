-- Adds to the hash in which members look up resent jobs (group_finished.h).
--
-- KEYS   the hash
-- ARGV   its time to live (ms), the number of fields at which it takes no more, {field, value}...
-- reply  its number of fields
--
-- A full hash is not renewed, so it makes room by expiring.

local key = KEYS[1]
local size = tonumber(redis.call('HGET', key, 'size')) or 0
if size >= tonumber(ARGV[2]) then return size end
size = size + redis.call('HSET', key, unpack(ARGV, 3))
redis.call('HSET', key, 'size', size)
redis.call('PEXPIRE', key, ARGV[1])
return size
