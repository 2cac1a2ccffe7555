-- Ends a leaving member's lease on a pattern group (feed.lua), and asks the other members to take it. Until one has,
-- publishers would report the jobs that wait for their key to a process that no longer checks them.
--
-- KEYS   the group's stream, its state
-- ARGV   the bus's own channel, the channel of all buses
-- reply  1 if the member had the lease, else 0

if redis.call('HGET', KEYS[2], 'by') ~= ARGV[1] then return 0 end
redis.call('HDEL', KEYS[2], 'by', 'till')
redis.pcall(publish, ARGV[2], 'resigned ' .. KEYS[1])
return 1
