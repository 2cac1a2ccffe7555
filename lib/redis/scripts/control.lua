-- An operator's command for one group. Each call is atomic and idempotent.
--
-- KEYS   registry, the group's stream, its line (line.lua), its feed state, its retry times
-- ARGV   channel, group, channel that notifies buses, command, and its arguments:
--          pause, resume
--          limit    most events, or 0
--          delete   how long a member may be silent before it counts as dead (ms)
--          purge    "" or the cursor of the previous call
-- reply  {result, cursor}. The result is -1 if there is no such group, and -2 if delete finds a live
--        member, whose name replaces the cursor. Otherwise it is the number of events removed, or
--        1 if a setting changed. The cursor is "" unless purge must be called again.
--
-- The registry has the settings, in the fields "(paused) GROUP:CHANNEL" and "(limit) GROUP:CHANNEL".
-- Their values have no "=", so no reader of the registry takes them for groups.

-- with oom
local registry, stream, line, feed, retries = KEYS[1], KEYS[2], KEYS[3], KEYS[4], KEYS[5]
local channel, name, command, argument = ARGV[1], ARGV[2], ARGV[4], ARGV[5]
local paused, limit = '(paused) ' .. name .. ':' .. channel, '(limit) ' .. name .. ':' .. channel

local others, exists = {}, false
for row, other in string.gmatch(redis.call('HGET', registry, channel) or '', '(([^ =]+)=%d+)') do
  if other == name then exists = true else others[#others + 1] = row end
end
if not exists then return {-1, ''} end
allow_oom(registry)

local function set(field, value)
  if redis.call('HGET', registry, field) == value then return 0 end
  if value then redis.call('HSET', registry, field, value) else redis.call('HDEL', registry, field) end
  return 1
end

-- Returns a list of {name, pending, idle, ...}, or nil if the stream has lost its Redis group.
local function consumers()
  local all = redis.pcall('XINFO', 'CONSUMERS', stream, 'evbus')
  if all.err then
    if string.find(all.err, 'NOGROUP') or string.find(all.err, 'no such key') then return nil end
    error(all.err, 0)
  end
  for i, about in ipairs(all) do
    all[i] = {}
    for n = 1, #about, 2 do all[i][about[n]] = about[n + 1] end
    all[i].is_member = string.sub(all[i].name, 1, 1) ~= '('
  end
  return all
end

if command == 'limit' then return {set(limit, argument ~= '0' and argument), ''} end

if command == 'purge' then
  -- with purge
  return purge(argument)
end

-- A member that misses this notice reads the field at its next heartbeat (member.lua).
if command ~= 'delete' then
  local changed = set(paused, command == 'pause' and '1')
  redis.pcall(publish, ARGV[3], 'pause ' .. stream)
  return {changed, ''}
end

for _, one in ipairs(consumers() or {}) do
  if one.is_member and one.idle < tonumber(argument) then return {-2, one.name} end
end
local events = math.max(redis.call('XLEN', stream), redis.call('ZCARD', line))
redis.call('UNLINK', stream, line, feed, retries) -- DEL would block Redis while it frees them
set(channel, #others > 0 and table.concat(others, ' '))
redis.call('HDEL', registry, paused, limit, '(missed) ' .. name .. ':' .. channel)
redis.pcall(publish, ARGV[3], '')
return {events, ''}
