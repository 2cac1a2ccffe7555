-- A member's heartbeat: registers its group, creates the group's stream, and reports on it.
--
-- KEYS   registry, stream, the member's own stream that wakes it; for backfill.lua optionally the history's state,
--        and its stream or the state of a pattern group
-- ARGV   channel, group, how long it lives without members (ms), channel that notifies publishers, time to live of
--        the member's own stream (ms), the member's name; with those keys the epoch of the history in which it last
--        saw the group, and "pattern" or ""
-- reply  {1: the group was registered, 1: the stream had no group, the last entry that was delivered, how many entries
--        there ever were or -1 (unknown), how many are undelivered or -1, how many are in flight}, a seventh item,
--        1, if the group is paused, and an eighth if the member is to call again at once
--
-- A group's stream is <registry>:<group>:<channel>, with one Redis consumer group, evbus (EVB_GROUP). Its entries have
-- e (the envelope) and, after a redelivery, a (deliveries) and d (how many of these are in doubt, see tried.lua).

local registry, stream, bell, has_history = KEYS[1], KEYS[2], KEYS[3], KEYS[4] ~= nil
local channel, name, lifetime, publishers, bell_ttl, member = ARGV[1], ARGV[2], ARGV[3], ARGV[4], ARGV[5], ARGV[6]

-- The second list is what publishers need to reach the group.
-- with acl
local refusal = check_permissions(stream, {
    {'TIME'}, {'HGET', registry, 'f'}, {'HSET', registry, 'f', '1'},
    {'XGROUP', 'CREATE', stream, 'evbus', '0', 'MKSTREAM'}, {'XGROUP', 'DELCONSUMER', stream, 'evbus', 'c'},
    {'XREADGROUP', 'GROUP', 'evbus', 'c', 'STREAMS', stream, '>'}, {'XACK', stream, 'evbus', '1-1'},
    {'XDEL', stream, '1-1'}, {'XADD', stream, '*', 'e', ''}, {'XRANGE', stream, '-', '+'},
    {'XPENDING', stream, 'evbus'}, {'XCLAIM', stream, 'evbus', 'c', '0', '1-1'},
    {'XINFO', 'CONSUMERS', stream, 'evbus'}, {'XINFO', 'GROUPS', stream}, {'PEXPIRE', stream, '1'},
    {publish, publishers, ''}}) or check_commands_exist({'GET', 'SET', 'HMGET', 'HSCAN'})
if refusal then return refusal end

-- with now, oom, registry
local paused, limit, missed = fields_of_group(name, channel)
local stream_ttl = whole(2 * lifetime + 60000)

-- Returns whether the group was registered. A new group inherits no settings from an expired one of the same name.
local function register()
  local groups, existed = other_groups(registry, name, channel)
  groups[#groups + 1] = name .. '=' .. whole(now + lifetime)
  redis.call('HSET', registry, '', '1', channel, table.concat(groups, ' '))
  if not existed then redis.pcall('HDEL', registry, paused, limit, missed) end
  return existed
end

-- Makes Redis record that the member has just read, without taking an entry: none has such an id.
local function mark_alive()
  redis.pcall('XREADGROUP', 'GROUP', 'evbus', member, 'COUNT', 1, 'STREAMS', stream, '9999999999999-0')
end

-- The number of entries is what the group has read plus its lag (Redis 7). XINFO STREAM has it too, but also copies
-- the first and the last entry, however large. Redis may not know what was read, as after a restart with no entries.
local function read_counters()
  local info = {}
  for _, about in ipairs(redis.call('XINFO', 'GROUPS', stream)) do
    for i = 1, about[2] == 'evbus' and #about or 0, 2 do info[about[i]] = about[i + 1] end
  end
  local read = info['entries-read'] or info['last-delivered-id'] == '0-0' and 0
  return info['last-delivered-id'], read and info.lag and read + info.lag or -1, info.lag or -1, info.pending or 0
end

local is_full = has_history and redis.call('HGET', registry, missed) and
    is_oom(redis.pcall('HSETNX', registry, '', '1'))
allow_oom(registry)
local existed, has_more = register(), false
-- The group starts at the stream's beginning, because publishers may have been there first.
local created = redis.pcall('XGROUP', 'CREATE', stream, 'evbus', '0', 'MKSTREAM')
if created.err and not string.find(created.err, 'BUSYGROUP') then return created end
if has_history then
  -- with backfill
  if not existed and not created.err then begin_backfill() end
  has_more = continue_backfill()
end
redis.pcall('XGROUP', 'CREATE', bell, 'evbus', '$', 'MKSTREAM')
redis.call('PEXPIRE', bell, bell_ttl)
redis.call('PEXPIRE', stream, stream_ttl)
if not existed then redis.call(publish, publishers, channel) end
mark_alive()
local last_delivered, total, undelivered, in_flight = read_counters()
return {existed and 1 or 0, created.err and 0 or 1, last_delivered, total, undelivered, in_flight,
        redis.call('HGET', registry, paused) and 1 or has_more and 0 or nil, has_more and 1 or nil}
