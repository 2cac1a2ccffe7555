-- Says that a group has a living member.
--
-- KEYS   registry, stream, the member's own stream that wakes it; for backfill.lua optionally the
--        history's state, and its stream or the state of a pattern group
-- ARGV   channel, group, how long it lives without members (ms), channel that tells publishers,
--        time to live of the member's own stream (ms), the member's name; with those keys the
--        epoch of the history in which it last saw the group, and "pattern" or ""
-- reply  {1: the registry had it, 1: the stream had no group, the last entry that was given out,
--        how many entries there ever were or -1: this Redis cannot tell, how many wait or -1,
--        how many members have in hand}, a seventh item, 1, if the group is paused, and an eighth
--        if the member is to call again at once
--
-- The registry is a hash: channel -> "group=until group=until", in milliseconds of the server's
-- time, and "" -> "1". A group's stream is <registry>:<group>:<channel>. Its entries have e (the
-- envelope) and, if they were given out before, a (how often) and d (how many of these times are in
-- doubt, see tried.lua). Each stream has one group of Redis's own, evbus (EVB_GROUP).

local registry, stream, bell = KEYS[1], KEYS[2], KEYS[3]
local channel, name, group = ARGV[1], ARGV[2], 'evbus'

for _, need in ipairs(redis.acl_check_cmd and {
    {'time', 'TIME'}, {'hget', 'HGET', registry, 'f'}, {'hset', 'HSET', registry, 'f', '1'},
    {'xgroup|create', 'XGROUP', 'CREATE', stream, group, '0', 'MKSTREAM'},
    {'xgroup|delconsumer', 'XGROUP', 'DELCONSUMER', stream, group, 'c'},
    {'xreadgroup', 'XREADGROUP', 'GROUP', group, 'c', 'STREAMS', stream, '>'},
    {'xack', 'XACK', stream, group, '1-1'}, {'xdel', 'XDEL', stream, '1-1'},
    {'xadd', 'XADD', stream, '*', 'e', ''}, {'xrange', 'XRANGE', stream, '-', '+'},
    {'xpending', 'XPENDING', stream, group},
    {'xclaim', 'XCLAIM', stream, group, 'c', '0', '1-1'},
    {'xinfo|consumers', 'XINFO', 'CONSUMERS', stream, group},
    {'xinfo|groups', 'XINFO', 'GROUPS', stream},
    {'pexpire', 'PEXPIRE', stream, '1'}, {string.lower(publish), publish, ARGV[4], ''}} or {}) do
  local checked, allowed = pcall(redis.acl_check_cmd, unpack(need, 2))
  if not checked then
    return redis.error_reply('ERR the server has no ' .. need[2])
  elseif not allowed then
    return redis.error_reply('NOPERM the user needs +' .. need[1] .. ' for ' ..
        (need[2] == publish and ARGV[4] or stream))
  end
end

-- Publishers reach the group by a script that needs these.
for _, name in ipairs(redis.acl_check_cmd and {'GET', 'SET', 'HMGET', 'HSCAN'} or {}) do
  local checked, why = pcall(redis.acl_check_cmd, name, registry) -- with a key: see clock.lua
  if not checked and string.find(tostring(why), 'Invalid command') then
    return redis.error_reply('ERR the server has no ' .. name)
  end
end

-- with oom
local missed = '(missed) ' .. name .. ':' .. channel
local is_full = KEYS[4] and redis.call('HGET', registry, missed) and is_oom(redis.pcall('HSETNX', registry, '', '1'))
allow_oom(registry)
local clock = redis.call('TIME')
local now = clock[1] * 1000 + math.floor(clock[2] / 1000)
local all, there = {}, 0
local text = redis.call('HGET', registry, channel) or ''
for other, till in string.gmatch(text, '([^ =]+)=(%d+)') do
  if other == name then there = 1 else all[#all + 1] = other .. '=' .. till end
end
all[#all + 1] = name .. '=' .. string.format('%.0f', now + ARGV[3])
redis.call('HSET', registry, '', '1', channel, table.concat(all, ' '))

-- A new group inherits no settings (control.lua) from an expired one of the same name.
local paused, limit = '(paused) ' .. name .. ':' .. channel, '(limit) ' .. name .. ':' .. channel
if there == 0 then redis.pcall('HDEL', registry, paused, limit, missed) end

-- A group that has vanished is made anew from the stream's beginning, for publishers may have been
-- there first.
local made = redis.pcall('XGROUP', 'CREATE', stream, group, '0', 'MKSTREAM')
if made.err and not string.find(made.err, 'BUSYGROUP') then return made end
local has_more
if KEYS[4] then
  -- with backfill
  if there == 0 and not made.err then begin_backfill() end
  has_more = continue_backfill()
end
redis.pcall('XGROUP', 'CREATE', bell, group, '$', 'MKSTREAM')
redis.call('PEXPIRE', bell, ARGV[5])
redis.call('PEXPIRE', stream, string.format('%.0f', 2 * ARGV[3] + 60000))
if there == 0 then redis.call(publish, ARGV[4], channel) end

-- Redis knows a member from its first entry on, and when it last read. This says so without one: no
-- entry has such an id.
redis.pcall('XREADGROUP', 'GROUP', group, ARGV[6], 'COUNT', 1, 'STREAMS', stream, '9999999999999-0')

-- The number of entries is what the group has read and has not (Redis 7). XINFO STREAM tells it,
-- too, but brings the first and the last entry along, however large. Redis may not know what was
-- read, as after a restart with an empty stream.
local info = {}
for _, about in ipairs(redis.call('XINFO', 'GROUPS', stream)) do
  for i = 1, about[2] == group and #about or 0, 2 do info[about[i]] = about[i + 1] end
end
local read = info['entries-read'] or info['last-delivered-id'] == '0-0' and 0
return {there, made.err and 0 or 1, info['last-delivered-id'],
    read and info.lag and read + info.lag or -1, info.lag or -1, info.pending or 0,
    redis.call('HGET', registry, paused) and 1 or has_more and 0 or nil, has_more and 1 or nil}
