-- An operator's command for one group. Each call is atomic and idempotent.
--
-- KEYS   registry, the group's stream, its line (line.lua), its feed state, its retry times and reasons, and the
--        history's state if the caller has a history
-- ARGV   channel, group, channel that notifies buses, command, and its arguments:
--          pause, resume
--          limit    maximum number of events, or 0
--          delete   how long a member may be silent before it counts as dead (ms)
--          purge    the same, "" or the cursor of the previous call, and "pattern" or ""
-- reply  {result, cursor}. The result is -1 if there is no such group, and -2 if delete finds a live
--        member, whose name replaces the cursor. Otherwise it is the number of events removed, or
--        1 if a setting changed. The cursor is "" unless purge must be called again.

--@include includes/oom.lua
--@include group/includes/registry.lua
--@include group/includes/consumers.lua
local registry, stream, line, feed, retries, reasons = KEYS[1], KEYS[2], KEYS[3], KEYS[4], KEYS[5], KEYS[6]
local channel, name, buses, command, argument = ARGV[1], ARGV[2], ARGV[3], ARGV[4], ARGV[5]
local paused, limit, missed = fields_of_group(name, channel)

local function set(field, value)
  if redis.call('HGET', registry, field) == value then return 0 end
  if value then redis.call('HSET', registry, field, value) else redis.call('HDEL', registry, field) end
  return 1
end

-- The notice "paused" stops members at once, and "pause" makes them read the field. A member that misses both
-- reads the field at its next heartbeat (join.lua).
local function set_paused(is_paused)
  local changed = set(paused, is_paused and '1')
  if is_paused then redis.pcall(publish, buses, 'paused ' .. stream) end
  redis.pcall(publish, buses, 'pause ' .. stream)
  return {changed, ''}
end

local function update_hold()
  if not KEYS[7] then return end
  --@include includes/now.lua
  --@include includes/permitted.lua
  --@include group/includes/copy_hold.lua
  hold_copy({false, KEYS[7]}, name, channel)
end

local function is_live(consumer) return consumer.is_member and consumer.idle < tonumber(argument) end

local function delete(all, others)
  for _, one in ipairs(all) do
    if is_live(one) then return {-2, one.name} end
  end
  --@include includes/now.lua
  local events = math.max(redis.call('XLEN', stream), redis.call('ZCARD', line))
  set(ended_field(name, channel), whole(now))
  redis.call('UNLINK', stream, line, feed, retries, reasons) -- DEL would block Redis while it frees them
  set(channel, #others > 0 and table.concat(others, ' '))
  redis.call('HDEL', registry, fields_of_group(name, channel))
  update_hold()
  redis.pcall(publish, buses, '')
  return {events, ''}
end

-- Events that are still to be copied from the history (backfill.lua) are purged too. A pattern group's later events
-- are only there, so its copy continues from now.
local function skip_backfill(is_pattern)
  local rest = string.match(redis.call('HGET', registry, missed) or '', '^%S+( .*)$')
  if not rest then return end
  --@include includes/now.lua
  set(missed, is_pattern and whole(now) .. '-0' .. rest)
  update_hold()
end

local others, exists = other_groups(registry, name, channel)
if not exists then return {-1, ''} end
allow_oom(registry)
if command == 'limit' then
  local changed = set(limit, argument ~= '0' and argument)
  update_hold()
  return {changed, ''}
end
if command ~= 'delete' and command ~= 'purge' then return set_paused(command == 'pause') end
local all = consumers(stream)
if all and all.err then error(all.err, 0) end
if command == 'delete' then return delete(all or {}, others) end
local is_pattern = ARGV[7] == 'pattern'
if ARGV[6] == '' then skip_backfill(is_pattern) end
--@include group/includes/purge.lua
return purge(ARGV[6], all)
