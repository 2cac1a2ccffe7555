-- Removes groups whose members have all gone.
--
-- KEYS   registry, then the streams of the groups that may be removed, the other keys of pattern groups, and the
--        history's state if the caller has a history. With only the registry, the script lists the expired groups, so
--        that the next call can declare their keys.
-- ARGV   channel that notifies publishers, how long a group must have been expired before it is removed (ms), the
--        longest time between two calls of a connected bus (ms), and 1 to record only that this bus is connected.
--        Four more arguments make the script list the groups that may be removed early (split_ttl() in registry.lua),
--        and remove the largest of them until the rest fit: the bytes that they may share on a server without
--        maxmemory, a number of groups to leave out of the list, 1 if such a server is to be checked or 0, and the
--        number of partitions
-- reply  {channel, group, entries lost or -1 (its stream was gone), channel, ...}; without streams
--        {channel, group, stream, channel, ...}; 256 groups at most, the rest with the next calls

--@include includes/now.lua
--@include includes/oom.lua
--@include group/includes/registry.lua
--@include group/includes/downtime.lua
--@include includes/shortage.lua
local registry, reply, cursor, most = KEYS[1], {}, '0', 3 * 256
--@include group/includes/copy_hold.lua
local cutoff, looks, declared = now - ARGV[2], #KEYS == 1, {}
local ENDED_MS = 3600000 -- see ended_field()
local most_bytes, left_out = tonumber(ARGV[5] or ''), tonumber(ARGV[6] or 0)
for i = 2, #KEYS do declared[KEYS[i]] = true end
local lacking, maxmemory
if most_bytes then lacking, maxmemory = shortage(1 / 16, registry) end
allow_oom(registry)
discount_downtime(registry, tonumber(ARGV[3]))
if ARGV[4] == '1' then return reply end
if lacking == 0 or most_bytes and not lacking and ARGV[7] ~= '1' then return reply end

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

local function is_abandoned(name, channel, till)
  local _, lead = split_ttl(redis.call('HGET', registry, (select(6, fields_of_group(name, channel)))))
  return lead > 0 and till - lead < cutoff
end

-- Returns the set of streams to remove. The groups keep a quarter of maxmemory, because live work or another
-- application can fill Redis for a moment.
local function choose_largest()
  local groups, total, chosen = {}, 0, {}
  for key in pairs(declared) do
    local name, channel = string.match(key, '^:([^:]*):(.*)', #registry + 1)
    local till = name and string.sub(key, 1, #registry) == registry and select(2, split_row(registry, name, channel))
    if till and is_abandoned(name, channel, tonumber(till)) then
      groups[#groups + 1] = {key = key, bytes = backlog_bytes(key)}
      total = total + groups[#groups].bytes
    end
  end
  table.sort(groups, function(one, other) return one.bytes > other.bytes end)
  local excess = lacking and math.min(lacking, total - maxmemory / 4 / ARGV[8]) or total - most_bytes
  for _, group in ipairs(groups) do
    if excess <= 0 then break end
    chosen[group.key], excess = true, excess - group.bytes
  end
  return chosen
end

local chosen = most_bytes and not looks and choose_largest()
local function is_due(name, channel, till, key)
  if not most_bytes then return till < cutoff end
  if chosen then return chosen[key] end
  if not is_abandoned(name, channel, till) then return false end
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
          if declared[state] then hold_copy({false, state}, name, channel) end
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
