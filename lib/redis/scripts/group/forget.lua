-- Removes groups whose members have all gone.
--
-- KEYS   registry, then the streams of the groups that may be removed, the other keys of pattern groups, and the
--        history's state if the caller has a history. With only the registry, the script lists the expired groups, so
--        that the next call can declare their keys.
-- ARGV   channel that notifies publishers, how long a group must have been expired before it is removed (ms), the
--        longest time between two calls of a connected bus (ms), and 1 to record only that this bus is connected.
--        With a size in bytes and a number of groups to leave out of the list, the script instead lists the groups that
--        may be removed early (split_ttl() in registry.lua), and removes those whose backlog exceeds that size.
--        A size that begins with "+" is the history's default, and is at most a quarter of maxmemory (fit_memory.lua)
-- reply  {channel, group, entries lost or -1 (its stream was gone), channel, ...}; without streams
--        {channel, group, stream, channel, ...}; 256 groups at most, the rest with the next calls

--@include includes/now.lua
--@include includes/oom.lua
--@include group/includes/registry.lua
--@include group/includes/downtime.lua
--@include includes/memory_use.lua
--@include group/includes/copy_hold.lua
local registry, reply, cursor, most = KEYS[1], {}, '0', 3 * 256
local cutoff, looks, declared = now - ARGV[2], #KEYS == 1, {}
local ENDED_MS = 3600000 -- see ended_field()
local most_bytes, left_out = tonumber(ARGV[5] or ''), tonumber(ARGV[6] or 0)
for i = 2, #KEYS do declared[KEYS[i]] = true end
allow_oom(registry)
discount_downtime(registry, tonumber(ARGV[3]))
if ARGV[4] == '1' then return reply end
if most_bytes and not looks and string.sub(ARGV[5], 1, 1) == '+' then
  local EMPTY_SERVER, _, maxmemory = 1048576, memory_use() -- see fit_memory.lua
  if maxmemory and maxmemory >= EMPTY_SERVER then most_bytes = math.min(most_bytes, maxmemory / 4) end
end

-- Removes a group's keys and returns its backlog. Beside the events that wait for their key, a line
-- has one row for each entry of the stream. It may be large, so it expires outside the script.
local before, tag = string.match(registry, '^(.*)group(:{.*)$')
local state = tag and before .. 'history' .. tag .. ':state'
local function remove(key)
  local tail, count = tag and tag .. string.sub(key, #registry + 1), redis.call('XLEN', key)
  local existed = redis.call('PEXPIRE', key, 0) == 1
  if tail and declared[before .. 'line' .. tail] then
    count = math.max(count, tonumber(redis.pcall('ZCARD', before .. 'line' .. tail)) or 0)
    redis.call('PEXPIRE', before .. 'line' .. tail, 1)
    redis.call('PEXPIRE', before .. 'feed' .. tail, 0)
  end
  return (existed or count > 0) and count or -1
end

-- Without MEMORY, the result is an estimate from the oldest job's size.
local function backlog_bytes(key)
  local line = tag and before .. 'line' .. tag .. string.sub(key, #registry + 1)
  local function usage(of) return tonumber((redis.pcall('MEMORY', 'USAGE', of, 'SAMPLES', 100))) end
  local bytes = usage(key)
  if bytes then return bytes + (declared[line] and usage(line) or 0) end
  local oldest = redis.call('XRANGE', key, '-', '+', 'COUNT', 1)[1]
  local count = math.max(redis.call('XLEN', key), declared[line] and tonumber((redis.pcall('ZCARD', line))) or 0)
  return oldest and count * #oldest[2][JOB.event] or 0
end

local function is_due(name, channel, till, key)
  if not most_bytes then return till < cutoff end
  local _, lead = split_ttl(redis.call('HGET', registry, (select(6, fields_of_group(name, channel)))))
  if lead == 0 or till - lead >= cutoff then return false end
  if not looks then return backlog_bytes(key) > most_bytes end
  left_out = left_out - 1
  return left_out < 0
end

repeat
  local some = redis.call('HSCAN', registry, cursor, 'COUNT', 100)
  cursor = some[1]
  for i = 1, #some[2], 2 do
    local channel, left, some_go = some[2][i], {}, false
    local ended = string.sub(channel, 1, 8) == '(ended) ' and tonumber(some[2][i + 1])
    if ended and ended + ENDED_MS < cutoff then redis.call('HDEL', registry, channel) end
    for name, till in groups_in(some[2][i + 1]) do
      local key = registry .. ':' .. name .. ':' .. channel
      if #reply < most and (looks or declared[key]) and is_due(name, channel, tonumber(till), key) then
        some_go = not looks
        if some_go then
          redis.pcall('HDEL', registry, fields_of_group(name, channel))
          redis.call('HSET', registry, ended_field(name, channel), whole(now))
          if declared[state] then hold_copy({false, state}, name, channel, nil) end
        end
        reply[#reply + 1], reply[#reply + 2] = channel, name
        reply[#reply + 1] = looks and key or remove(key)
      else
        left[#left + 1] = name .. '=' .. till
      end
    end
    if some_go and #left > 0 then
      redis.call('HSET', registry, channel, table.concat(left, ' '))
    elseif some_go then
      redis.call('HDEL', registry, channel)
    end
  end
until cursor == '0' or #reply >= most
if #reply > 0 and not looks then redis.call(publish, ARGV[1], '') end
return reply
