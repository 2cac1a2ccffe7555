-- Reads scheduled events, the latest due time first.
--
-- KEYS   the first two of schedule.lua
-- ARGV   start position or "+", end position or "-", maximum events, maximum bytes, optionally the arguments of
--        filter.lua
-- reply  {"more" or "end", "", the last position left out or "0-0", 0, position, channel, envelope, position, ...}
--
-- These positions are an event's due time and a number that decreases among events with the same time. No event is
-- published with such a position.

local filter_at = 5
-- with rank, filter
local most, room, top = tonumber(ARGV[3]), tonumber(ARGV[4]), 4294967295
local ms, n = string.match(ARGV[1], '^(%d+)%-(%d+)$')
local oldest, skipped, from = tonumber(string.match(ARGV[2], '^%d+') or 0), n and math.max(0, top - n) or 0, 0
if ms then
  local due = tonumber(ms)
  from = first_rank(KEYS[1], function(score) return score <= due end, 'REV') + skipped
  -- Events that were removed meanwhile must not make it skip those of an earlier time.
  from = math.min(from, first_rank(KEYS[1], function(score) return score < due end, 'REV'))
end
local ids = redis.call('ZRANGE', KEYS[1], from, from + most - 1, 'REV', 'WITHSCORES')
local reply, time, rank = {'end', '', '0-0', 0}, ms, skipped
for i = 1, #ids, 2 do
  if tonumber(ids[i + 1]) < oldest then break end
  if ids[i + 1] ~= time then time, rank = ids[i + 1], 0 end
  local channel, event = string.match(redis.call('HGET', KEYS[2], ids[i]) or '', '^([^\n]+)\n(.*)$')
  local at, position = #reply, time .. '-' .. string.format('%.0f', top - rank)
  if channel and wants(channel, event) then
    reply[at + 1], reply[at + 2], reply[at + 3] = position, channel, event
  else
    reply[3] = position
  end
  rank, room = rank + 1, room - #(event or '')
  if room <= 0 or i + 1 == 2 * most then
    reply[1] = 'more'
    break
  end
end
return reply
