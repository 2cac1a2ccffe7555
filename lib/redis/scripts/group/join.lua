-- A member's heartbeat: registers its group, creates the group's stream, and reports on it.
--
-- KEYS   registry, stream, the member's own stream that wakes it; for a pattern group its line (line.lua), the
--        history's state and its own state. If the member has a history (backfill.lua), they are followed by its
--        state, unless the group has a pattern, its index of types if a new group starts an hour back, and its stream
-- ARGV   channel, group, how long it lives without members (ms), channel that notifies publishers, time to live of
--        the member's own stream (ms), the member's name, the newest entry that it knows of or "" (no
--        entry is examined), "pattern" or "", 1 if it has reported a loss since its last call or 0, followed by
--        "?" if it may have missed the notice of a purge, and by "!" to check for eviction, as the bus's first
--        call does. If it has a history:
--        the epoch of the one in which it last saw the group or "", the position after which a new group starts
--        or "", the position of the subscribe call if it is later or "", the retention_used() from which a copy is
--        urgent (pace.lua), the limits of age, events and bytes, the channel prefix, "wait" if another call of
--        the bus is copying or "", a pattern group's key option or "", and after a restart or failover the position at
--        which it last saw the group
-- reply  {1: the group was registered, 1: the stream had no group, the last entry that was delivered, the newest
--        entry, the entry that the member knows of if Redis has lost it or "0-0", waiting, in flight, retrying,
--        pending, age (figures.lua), 1: the group is paused, the result of continue_backfill(), the time of the
--        last loss or 0, the mark of a purge (purge_mark.lua) or "0-0", the maxmemory-policy if it lets Redis
--        evict keys and that was to be checked or "", the gap of backfill.lua or "", the remainder of a paced
--        copy (uncopied.lua) or 0, its retention_used() or 0, the guard of look_back.lua or "", and if that was
--        checked, whether Redis may evict jobs and has evicted some keys (1 or 0; else -1)}
--
-- Before a lifetime that is only its default, a guest puts "?" and a service ">".
--
-- A group's stream is <registry>:<group>:<channel>, with one Redis consumer group, evbus (EVB_GROUP). Its entries have
-- e (the envelope) and, after a redelivery, a (deliveries) and d (how many of these are in doubt, see tried.lua).

local registry, stream, bell = KEYS[1], KEYS[2], KEYS[3]
local channel, name, lifetime, publishers, bell_ttl, member = ARGV[1], ARGV[2], ARGV[3], ARGV[4], ARGV[5], ARGV[6]
local known_entry, line, has_history = ARGV[7], ARGV[8] == 'pattern' and KEYS[4] or nil, ARGV[10]
local known_epoch, start, last_seen = ARGV[10] ~= '' and ARGV[10], ARGV[11] ~= '' and ARGV[11], ARGV[20]

-- The second list is what publishers need to reach the group.
--@include includes/acl.lua
local refusal = check_permissions(stream, {
    {'TIME'}, {'HGET', registry, 'f'}, {'HSET', registry, 'f', '1'},
    {'XGROUP', 'CREATE', stream, 'evbus', '0', 'MKSTREAM'}, {'XGROUP', 'DELCONSUMER', stream, 'evbus', 'c'},
    {'XREADGROUP', 'GROUP', 'evbus', 'c', 'STREAMS', stream, '>'}, {'XACK', stream, 'evbus', '1-1'},
    {'XDEL', stream, '1-1'}, {'XADD', stream, '*', 'e', ''}, {'XRANGE', stream, '-', '+'},
    {'XPENDING', stream, 'evbus'}, {'XCLAIM', stream, 'evbus', 'c', '0', '1-1'},
    {'XINFO', 'CONSUMERS', stream, 'evbus'}, {'XINFO', 'GROUPS', stream}, {'PEXPIRE', stream, '1'},
    {publish, publishers, ''}}) or check_commands_exist({'GET', 'SET', 'HMGET', 'HSCAN'})
if refusal then return refusal end

--@include includes/now.lua
--@include includes/oom.lua
--@include group/includes/registry.lua
--@include includes/ids.lua
--@include group/includes/consumers.lua
--@include group/includes/delivered.lua
--@include group/includes/figures.lua
--@include group/includes/holders.lua
--@include includes/permitted.lua
--@include includes/persist.lua
--@include group/includes/downtime.lua
--@include includes/eviction.lua
--@include group/includes/purge_mark.lua
local paused, limit, missed, lost, removed, ttl, begun = fields_of_group(name, channel)

local copy, stored_ttl = unpack(redis.call('HMGET', registry, missed, ttl))

-- With the default group.ttl of seven days, a backlog that does not fit is removed after one.
local DEFAULT_LEAD_MS = 6 * 86400000

-- A default never brings the end forward, nor the removal of a large backlog (forget.lua). A guest's also yields to the
-- stored group.ttl, which earlier releases lack.
local function end_of_group(till)
  local mark, own = string.match(lifetime, '^(%D?)(%d+)$')
  local earliest = mark ~= '' and tonumber(till) or 0
  local stored, stored_lead = split_ttl(till and stored_ttl)
  if mark == '?' and stored then return math.max(earliest, now + stored, now + bell_ttl) end
  local ends = math.max(earliest, now + own)
  local lead = mark ~= '' and math.min(DEFAULT_LEAD_MS, ends - earliest + stored_lead) or 0
  redis.call('HSET', registry, ttl, lead > 0 and own .. '.' .. whole(lead) or own)
  return ends
end

-- Returns whether the group was registered. A new group inherits no settings from an expired one of the same name.
local function register()
  local before, till, after = split_row(registry, name, channel)
  if not till then redis.pcall('HDEL', registry, fields_of_group(name, channel)) end
  if not till and (start or not known_epoch) then -- else it is refilled
    redis.call('HSET', registry, begun, whole(start and math.min(now, time_of(start)) or now))
  end
  redis.call('HSET', registry, '', '1', channel, before .. whole(end_of_group(till)) .. after)
  return till ~= false
end

-- Makes Redis record that the member has just read, without taking an entry: none has such an id.
local function mark_alive()
  redis.pcall('XREADGROUP', 'GROUP', 'evbus', member, 'COUNT', 1, 'STREAMS', stream, '9999999999999-0')
end

-- skip_undelivered.lua records the entries that are deleted before their delivery. Redis has lost any other.
local function is_lost(id, delivered, newest)
  return id ~= '' and id ~= newest and is_after(id, delivered) and not redis.call('XRANGE', stream, id, id)[1] and
      is_after(id, redis.call('HGET', registry, removed) or '0-0')
end

local function newest_after(id)
  local entry = redis.pcall('XREVRANGE', stream, '+', '(' .. id, 'COUNT', 1)[1]
  return entry and entry[1]
end

local is_copying = has_history and copy
local is_full = (is_copying or start or last_seen) and is_oom(redis.pcall('HSETNX', registry, '', '1'))
allow_oom(registry)
discount_downtime(registry, tonumber(bell_ttl))
local existed, copied, gap, used, uncopied, guard = register(), 0, nil, nil, nil, nil
-- The group starts at the stream's beginning, because publishers may have been there first.
local created = redis.pcall('XGROUP', 'CREATE', stream, 'evbus', '0', 'MKSTREAM')
if created.err and not string.find(created.err, 'BUSYGROUP') then return created end
if is_copying or has_history and not existed then
  local subscribed, prefix, key_option = ARGV[12] ~= '' and ARGV[12], ARGV[17], ARGV[19]
  local urgent_from, retention = tonumber(ARGV[13]), {ARGV[14], ARGV[15], ARGV[16]}
  local state, history, is_member = KEYS[line and 5 or 4], KEYS[#KEYS], true
  local latest = #KEYS == (line and 8 or 6) and KEYS[#KEYS - 1]
  --@include group/includes/uncopied.lua
  --@include group/includes/backfill.lua
  if not existed and not created.err then
    --@include group/includes/begin_backfill.lua
    begin_backfill()
  end
  -- Live jobs overtake an exact type's copy unless it is a look-back, so its first step does not wait.
  local function may_wait() return existed or line or is_look_back(redis.call('HGET', registry, missed) or '') end
  if ARGV[18] == 'wait' and may_wait() then budget = 0 end
  copied = continue_backfill()
  if used and copied ~= FINISHED then
    uncopied = count_uncopied(redis.call('HGET', registry, missed), state, history, line)
  end
end
-- Any other new pattern group starts here, and not at the first call of feed.lua: its member's events may precede that.
if line and not existed then redis.pcall('HSETNX', KEYS[6], 'at', redis.pcall('HGET', KEYS[5], 'last') or '0-0') end
local is_first_call = not redis.pcall('XGROUP', 'CREATE', bell, 'evbus', '$', 'MKSTREAM').err
redis.call('PEXPIRE', bell, bell_ttl)
persist(stream)
if not existed then redis.call(publish, publishers, channel) end
mark_alive()
local info, has_loss, lacks_notices, checks = group_info(stream), string.match(ARGV[9] or '0', '^(.)(%?*)(!*)')
local delivered, all = info['last-delivered-id'], holders(stream, info, lacks_notices == '?') or {}
if all.err then return all end
local copied_ms = string.match(redis.call('HGET', registry, missed) or '', '^(%d+)%S+ %S+ paced')
local counts = figures(stream, tonumber((redis.pcall('XLEN', stream))), all, line, known_entry ~= '' and now, copied_ms)
local newest = known_entry ~= '' and counts.waiting ~= 0 and newest_after(delivered) or delivered
if has_loss == '1' or gap or existed and not created.err then redis.call('HSET', registry, lost, whole(now)) end
local is_paused, lost_at = unpack(redis.call('HMGET', registry, paused, lost))
local is_checked = is_first_call or checks == '!'
local policy = is_checked and evicting_policy()
return {existed and 1 or 0, created.err and 0 or 1, delivered, newest,
        is_lost(known_entry, delivered, newest) and known_entry or '0-0',
        counts.waiting, counts.in_flight, counts.retrying, counts.pending, counts.age,
        is_paused and 1 or 0, copied, tonumber(lost_at) or 0, purge_mark(all) or '0-0',
        policy or '', gap or '', uncopied or 0, uncopied and used or 0, guard or '',
        is_checked and (has_evicted_any(policy) and 1 or 0) or -1}
