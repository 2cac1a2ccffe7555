-- Returns one page of the channels, each with the position of its latest event.
--
-- KEYS   latest of each channel
-- ARGV   cursor ("0": the beginning), glob for the channels
-- reply  {next cursor ("0": that was all), {channel, position, channel, ...}...}
--
-- The page of HSCAN is split into arrays that are short enough for the client. HSCAN returns a small hash whole
-- regardless of COUNT, and hash-max-listpack-entries defines small.

local unpack = table.unpack or unpack -- Lua 5.4, which some servers have, or 5.1
local page = redis.call('HSCAN', KEYS[1], ARGV[1], 'MATCH', ARGV[2], 'COUNT', 500)
local reply, found = {page[1]}, page[2]
for i = 1, #found, 2048 do
  reply[#reply + 1] = {unpack(found, i, math.min(i + 2047, #found))}
end
return reply
