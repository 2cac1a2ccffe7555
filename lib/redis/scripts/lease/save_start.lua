-- Saves where a new durable subscription or leader starts, so that its successors can ignore earlier drops
-- (record_drops.lua).
--
-- KEYS   the hash with its checkpoint
-- ARGV   field, time (ms)
-- reply  1, or 0 if nobody holds the lease

--@include includes/oom.lua
local key = KEYS[1]
allow_oom(key)
if not redis.call('HGET', key, 'owner') then return 0 end
redis.call('HSET', key, ARGV[1], ARGV[2])
return 1
