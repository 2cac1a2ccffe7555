-- Reads scheduled events: the latest due time first, or the earliest if the end position is "+".
--
-- KEYS   the first two of schedule.lua
-- ARGV   start position, "+" or "-"; end position, "-" or "+"; maximum events, maximum bytes, optionally the arguments
--        of filter.lua and the length at which envelopes are truncated
-- reply  {"more" or "end", "", the last position examined or "0-0", how many were examined, position, channel,
--        envelope, position, ...}
--
-- These positions are an event's due time and a number that decreases among events with the same time. No event is
-- published with such a position.

local filter_at = 5
--@include includes/rank.lua
--@include includes/filter.lua
local most, room, top = tonumber(ARGV[3]), tonumber(ARGV[4]), 4294967295
local longest, sign = tonumber(ARGV[filter_at + 6] or -1), ARGV[2] == '+' and -1 or 1
local ms, n = string.match(ARGV[1], '^(%d+)%-(%d+)$')
local oldest, skipped, from = tonumber(string.match(ARGV[2], '^%d+') or 0), n and math.max(0, top - n) or 0, 0
local function direction()
  if sign == 1 then return 'REV' end
end
if ms then
  local due = sign * ms
  from = first_rank(KEYS[1], function(score) return sign * score <= due end, direction()) + skipped
  -- Events that were removed meanwhile must not make it skip those of the next time.
  from = math.min(from, first_rank(KEYS[1], function(score) return sign * score < due end, direction()))
end
local ids = redis.call('ZRANGE', KEYS[1], from, from + most - 1, 'WITHSCORES', direction())
local reply, time, rank = {'end', '', '0-0', 0}, ms, skipped
for i = 1, #ids, 2 do
  if tonumber(ids[i + 1]) < oldest then break end
  if ids[i + 1] ~= time then time, rank = ids[i + 1], 0 end
  local value = redis.call('HGET', KEYS[2], ids[i]) or ''
  local channel, start = string.match(value, '^([^\n]+)\n()')
  local event = channel and string.sub(value, start)
  local at, position = #reply, time .. '-' .. string.format('%.0f', top - rank)
  if channel and wants(channel, event) then
    reply[at + 1], reply[at + 2], reply[at + 3] = position, channel, string.sub(event, 1, longest)
  end
  reply[3], reply[4] = position, reply[4] + 1
  rank, room = rank + 1, room - #(event or '')
  if room <= 0 or i + 1 == 2 * most then
    reply[1] = 'more'
    break
  end
end
return reply
