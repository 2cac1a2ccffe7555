-- Adds up the lengths of streams and sorted sets.
--
-- KEYS   the streams and sorted sets
-- ARGV   for each key, "stream", "set" or "" (it is not counted)
-- reply  the sum

local sum = 0
for i, key in ipairs(KEYS) do
  sum = sum + (ARGV[i] == 'stream' and redis.call('XLEN', key) or ARGV[i] == 'set' and redis.call('ZCARD', key) or 0)
end
return sum
