-- Continues a group's paced copy (backfill.lua) if retention is about to remove the events that come next. Any bus
-- calls it with its heartbeat, so that these jobs survive while the group has no member. The copy's hold alone would
-- yield to a limit that is set, and to a lack of memory.
--
-- KEYS   registry, the group's stream, the history's state and stream; for a pattern group also its state and line
-- ARGV   channel, group, channel prefix, the retention_used() from which a copy is urgent (pace.lua), the limits of
--        age, events and bytes
-- reply  {the result of continue_backfill(), channel, group, the gap of backfill.lua or ""}

--@include includes/now.lua
--@include includes/oom.lua
--@include group/includes/registry.lua
--@include group/includes/consumers.lua
--@include group/includes/delivered.lua
--@include group/includes/figures.lua
local registry, stream, state, history, line = KEYS[1], KEYS[2], KEYS[3], KEYS[4], KEYS[6]
local channel, name, prefix, urgent_from = ARGV[1], ARGV[2], ARGV[3], tonumber(ARGV[4])
local retention, is_member, is_full, gap, used = {ARGV[5], ARGV[6], ARGV[7]}, false, false, nil, nil
local latest = nil -- the member that began the copy has extended its lifetime
local _, limit, missed = fields_of_group(name, channel)
--@include group/includes/backfill.lua

local from = string.match(redis.call('HGET', registry, missed) or '', '^(%S+) %S+ paced')
if not from then return {FINISHED, channel, name, ''} end
if not last or retention_used(from) < urgent_from or is_oom(redis.pcall('HSETNX', registry, '', '1')) then
  return {NO_ROOM, channel, name, ''}
end
local result = continue_backfill()
if result == OUT_OF_BUDGET and used < urgent_from then result = FILLED end
if gap then redis.call('HSET', registry, select(4, fields_of_group(name, channel)), whole(now)) end
return {result, channel, name, gap or ''}
