-- Acknowledges and deletes entries of a group.
--
-- KEYS   stream
-- ARGV   entry (same_job.lua)...
-- reply  how many were pending

--@include group/includes/same_job.lua
check_entries(KEYS[1], ARGV, 1, #ARGV, 1)
local unpack = table.unpack or unpack -- Lua 5.4, which some servers have, or 5.1
local n = redis.call('XACK', KEYS[1], 'evbus', unpack(ARGV))
redis.call('XDEL', KEYS[1], unpack(ARGV))
return n
