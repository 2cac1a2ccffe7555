-- The heartbeat: publishes a barrier message, reports what the history has, and maintains the history.
--
-- KEYS   stream, state, latest of each channel, and optionally the index of checkpoints (witness.lua)
-- ARGV   channel, message, retention (ms), time to live of idle keys (ms), optional bus.role ("" is a service),
--        optional age (ms) of the first event that the caller published without storing it, or "". A service adds its
--        settings (limits.lua); "full" if Redis has just refused its events for lack of memory, "keep" if the call must
--        not remove anything, or ""; the age (ms) of that refusal; the number of partitions; and "wait" if another
--        partition may have a leader whose holds (holds.lua) are missing here
-- reply  {receivers or why it was refused, epoch, last position, first position or "", length or -1 (no stream),
--        server's time (ms), entries before this stream was made, position of the newest entry that was trimmed (its
--        time may be that of the next entry), 1 if Redis is at maxmemory, the state's `unstored` or "", the newest
--        stamp in `dropped` (record_drops.lua), the limits of age, events and bytes that apply to a service if the
--        state has `limits`, 1 if a service has holds to import (unreported.lua)}. A number that does not apply is 0
--
-- For an observer it writes nothing, and the epoch is "" until another bus has set it. Two more roles change nothing,
-- and reply 1 or an error: "probe" checks whether the user may keep the history, and "probe-script" only whether it
-- may run scripts. Both get the keys of append.lua, which Redis checks before the script runs.

local stream, state, latest, note = KEYS[1], KEYS[2], KEYS[3], nil
local channel, message, retention, key_ttl, role = ARGV[1], ARGV[2], ARGV[3], ARGV[4], ARGV[5]
local unstored_age, settings, mode, refusal_age = tonumber(ARGV[6]), ARGV[7], ARGV[8], tonumber(ARGV[9]) or 0
local own_retention, partitions, awaits_holds = tonumber(retention), tonumber(ARGV[10]) or 1, ARGV[11] == 'wait'
if role == 'probe-script' then return 1 end

-- Most writes below ignore errors, so a missing permission would go unnoticed there.
--@include includes/acl.lua
local refusal = check_permissions(stream, {
    {'TIME'}, {'GET', state}, {'SET', state, '1'}, {'HGET', state, 'f'}, {'HMGET', state, 'f'},
    {'HSET', state, 'f', '1'}, {'HSETNX', state, 'f', '1'}, {'HDEL', state, 'f'}, {'HSCAN', state, '0'},
    {'PEXPIRE', state, '1'}, {'XADD', stream, '1-1', 'c', 'e'}, {'XLEN', stream}, {'XREVRANGE', stream, '+', '-'},
    {'XTRIM', stream, 'MAXLEN', '1'}, {'XINFO', 'STREAM', stream}, {'MEMORY', 'USAGE', stream}})
if refusal then return refusal end

--@include includes/now.lua
--@include includes/ids.lua
--@include history/includes/newest.lua
--@include history/includes/oldest.lua
--@include history/includes/guest.lua
--@include history/includes/limits.lua
--@include history/includes/type_index.lua
--@include history/includes/holds.lua
--@include history/includes/first_after.lua
--@include history/includes/owed.lua
--@include history/includes/append_memory.lua
--@include history/includes/parts.lua
--@include lease/includes/unreported.lua
--@include includes/oom.lua
local read_only = role == 'observer'
local write = read_only and function() end or redis.pcall

local function probe()
  redis.call('HGET', state, 'epoch')
  redis.call('XLEN', stream)
  -- Before 7.0 only an attempt shows it. Redis rejects this id after it has checked the permission.
  local added = not redis.acl_check_cmd and redis.pcall('XADD', stream, '0-0', 'c', 'e')
  return added and not string.find(added.err, '0-0', 1, true) and added or 1
end

-- Returns whether Redis is full, which HSETNX shows. An observer calls that only where it changes nothing.
local function set_epoch()
  if read_only and not redis.call('HGET', state, 'epoch') then return false end
  local epoch = clock[1] .. '.' .. clock[2]
  local is_full = is_oom(redis.pcall('HSETNX', state, 'epoch', epoch))
  if is_full and not read_only then
    allow_oom(state)
    redis.pcall('HSETNX', state, 'epoch', epoch)
  end
  return is_full
end

-- The field `unstored` is "from to position": between these times (ms) events were published that the history
-- lacks, and it ended at that position when that was last reported. Returns the field's new value.
local function update_unstored(unstored, last, since)
  local from, to = string.match(unstored or '', '^(%d+) (%d+) ')
  if to and tonumber(to) < since then
    unstored, from = nil, nil
    write('HDEL', state, 'unstored')
  end
  if not unstored_age then return unstored end
  unstored = string.format('%.0f %.0f %s', math.min(tonumber(from or now), now - unstored_age), now, last)
  write('HSET', state, 'unstored', unstored)
  return unstored
end

local function newest_drop(dropped, since)
  local stamp = tonumber(string.match(dropped or '', '^%d+') or '')
  if not dropped or stamp and stamp >= since and stamp < 1e14 then return stamp end
  write('HDEL', state, 'dropped')
end

--@include history/includes/barrier_age.lua

-- Records a service's limits, and returns those that apply to it.
local function adopt_limits(stored)
  local limits, record = shared_limits(settings, stored)
  if record then write('HSET', state, 'limits', record) end
  retention, key_ttl = mode == 'keep' and math.huge or limits[1], whole(math.max(tonumber(key_ttl), 2 * limits[1]))
  return limits
end

-- A refusal says nothing about the present if a call has freed memory since, at the time `yielded`. The refusal can be
-- older than the caller knows, because it and this call were in transit.
local function is_refusal_current(yielded)
  local TRANSIT_MS = 1000
  return not yielded or yielded > now or now - refusal_age > yielded + TRANSIT_MS
end

-- In a full Redis, each call gives up the oldest eighth of the history's time, until the caller's own limit applies.
-- set_epoch() has made sure that Redis accepts the write.
local function shorten_retention(first, is_adopted)
  retention = math.max(own_retention, math.min(retention, math.floor((now - time_of(first)) * 7 / 8)))
  if is_adopted then write('HSET', state, 'yielded', whole(now)) end
end

-- Returns whether a checkpoint may lack its hold, and caches that in the field `unreported` of holds.lua.
local function check_unreported(cached)
  local due, flag = string.match(cached or '', '^(%d+) ([01])$')
  if is_cached(due, now) then return flag == '1' end
  local found, seen = find_unreported(KEYS[4], '0')
  if cached or seen > 0 then write('HSET', state, 'unreported', whole(now + 4 * seen) .. (found and ' 1' or ' 0')) end
  return found ~= nil
end

-- Extends the default age limit to the first event after the hold. Returns the number up to which events are spared.
local function spare_unread(hold, first, last)
  local unread_ms = is_after(first, hold) and time_of(first) or select(2, first_after(hold))
  if not unread_ms or unread_ms >= now - retention then return nil end
  local aged = first_after(whole(now - retention) .. '-0') or number_of(last)
  retention = math.min(HOLD_MS, now - unread_ms)
  return aged
end

local function keep_alive()
  for _, key in ipairs({stream, state, latest}) do write('PEXPIRE', key, key_ttl) end
end

if role == 'probe' then return probe() end
local renew_keys = role == 'guest' and select(2, as_guest(key_ttl)) or keep_alive
local is_full = set_epoch()
local row = redis.call('HMGET', state, 'epoch', 'last', 'gone', 'oldest', 'scan', 'unstored', 'dropped', 'limits',
                       'summaries', 'yielded', 'unreported', 'held', 'count', 'parts', 'owed')
local stored_limits, summaries, yielded = row[8], row[9], tonumber(row[10] or '')
local limits = settings and adopt_limits(stored_limits)
local epoch, last, gone, cursor = row[1] or '', newest(stream, row[2]), row[3] or '0-0', row[5] or '0'
note = row[4]
if last ~= (row[2] or '0-0') then write('HSET', state, 'last', last) end

local has_unreported = KEYS[4] and not read_only and check_unreported(row[11])
local hold = has_unreported and '0-0' or not read_only and oldest_reported(now, row[12])
local spares = limits and string.sub(settings, 1, 1) == '?' and limits[1] == own_retention
if hold and spares then key_ttl = whole(HOLD_MS + DAY) end
if awaits_holds then hold = '0-0' end
local notes_since = math.min(now - retention, hold and spares and math.max(now - HOLD_MS, time_of(hold)) or math.huge)
local dropped = newest_drop(row[7], notes_since)
local unstored = update_unstored(row[6], last, notes_since)

local first, length, begun = oldest(number_of(last), read_only)
if limits and first ~= '' and (is_full or mode == 'full' and is_refusal_current(yielded)) then
  shorten_retention(first, limits[1] > own_retention)
end
local function has_expired() return not read_only and first ~= '' and time_of(first) < now - retention end
local aged = hold and spares and has_expired() and spare_unread(hold, first, last)
local owed = not read_only and spare_owed(row[15], has_expired(), first, last)
local function measure_parts(oldest_position)
  local is_counted, bytes = read_memory(row[13], string.match(last, '%d+$'))
  return read_parts(row[14], number_of(oldest_position) - 1, number_of(last), is_counted and bytes, '', false)
end
if has_expired() then
  gone = trim_by_age(first, length, last, measure_parts) or gone
  first, length, begun = oldest(number_of(last))
end
if limits and mode ~= 'keep' and first ~= '' and string.find(settings, '?', 1, true) then
  --@include history/includes/barrier_fit.lua
end

local trimmed = first == '' and number_of(last) or number_of(first) - 1
if number_of(gone) ~= trimmed then gone = whole(time_of(first) or time_of(last)) .. '-' .. whole(trimmed) end
if not read_only then prune_latest(cursor, first) end
if summaries and not read_only then
  --@include history/includes/summary_prune.lua
  prune_summaries(summaries, first)
end
renew_keys()
if hold and role == 'guest' and own_retention > 2 ^ 62 then -- it has no history.ttl
  --@include includes/permitted.lua
  --@include history/includes/outlast_holds.lua
  outlast_holds({stream, state, latest})
end
local receivers = redis.pcall(publish, channel, message)
local heard = type(receivers) == 'table' and receivers.err or receivers
local applied = limits and (stored_limits or has_unreported) and limits or {0, 0, 0}
return {heard, epoch, last, first, length, now, begun, gone, is_full and 1 or 0, unstored or '', dropped or 0,
        applied[1], applied[2], applied[3], limits and has_unreported and 1 or 0}
