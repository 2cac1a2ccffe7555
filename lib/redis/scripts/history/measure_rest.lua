-- Estimates the memory of the stored events after a checkpoint. It writes nothing.
--
-- KEYS   stream, state
-- ARGV   the number before the first of these events
-- reply  bytes, or 0 if they are unknown

--@include includes/ids.lua
--@include history/includes/append_memory.lua
local stream, state, after = KEYS[1], KEYS[2], tonumber(ARGV[1])
--@include history/includes/parts.lua
local last, count, text = unpack(redis.call('HMGET', state, 'last', 'count', 'parts'))
local oldest = last and redis.call('XRANGE', stream, '-', '+', 'COUNT', 1)[1]
if not oldest then return 0 end
local is_counted, bytes = read_memory(count, string.match(last, '%d+$'))
local from = number_of(oldest[1]) - (oldest[2][HISTORY.count] or 1)
local parts = read_parts(text, from, number_of(last), is_counted and bytes, '', false)
return parts.total - bytes_upto(parts, after)
