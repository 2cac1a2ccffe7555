-- Continues a group's copy (backfill.lua), so that it needs no member: a look-back as far as it fits, and any copy if
-- retention is about to reach the events that come next. Any bus calls it on connecting and with its heartbeat.
--
-- KEYS   registry, the group's stream, the history's state and stream; for a pattern group also its state and line
-- ARGV   channel, group, channel prefix, the retention_used() from which a copy is urgent (pace.lua), the limits of
--        age, events and bytes, the channel that notifies publishers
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
local publishers, latest = ARGV[8], nil -- the member that began the copy has extended its lifetime
local _, limit, missed, lost = fields_of_group(name, channel)
--@include group/includes/backfill.lua

-- The history cannot shrink until the copy moves (owed.lua), so the copy may exceed maxmemory a little. If that limit
-- is hidden, it goes on only when the events that it has passed are gone.
local function may_overdraw(from)
  local OVERDRAFT_BYTES, PASSED_BYTES = 16777216, 1048576
  if redis.call('HGET', registry, limit) then return false end
  local in_use, most = memory_use()
  if in_use == nil then return measure_all(from)[3] - measure_history(from)[3] < PASSED_BYTES end
  return in_use and in_use < most + math.min(most / 16, OVERDRAFT_BYTES)
end

local from, pace = string.match(redis.call('HGET', registry, missed) or '', '^(%d+%-%d+) %S+(.*)')
if not from then return {FINISHED, channel, name, ''} end
if not last then return {NO_ROOM, channel, name, ''} end
local is_refused = is_oom(redis.pcall('HSETNX', registry, '', '1'))
local is_urgent, is_eager = retention_used(from) >= urgent_from, pace == '' or is_look_back(pace)
-- A copy that must move and cannot is unattended, so its hold ages.
if is_refused and is_urgent and not may_overdraw(from) then return {NO_ROOM, channel, name, ''} end
allow_oom(registry)
if not (is_urgent or is_eager and not is_refused) then
  hold_copy({history, state}, name, channel)
  return {NO_ROOM, channel, name, ''}
end

local result = continue_backfill()
if result == OUT_OF_BUDGET and not is_eager and used < urgent_from then result = FILLED end
if gap then redis.call('HSET', registry, lost, whole(now)) end
return {result, channel, name, gap or ''}
