-- Removes groups whose members have all gone.
--
-- KEYS   registry, then the streams of the groups that may be removed, and the other keys of pattern groups. With
--        only the registry, the script lists the expired groups, so that the next call can declare their keys.
-- ARGV   channel that notifies publishers, how long a group must have been expired before it is removed (ms), the
--        longest time between two calls of a connected bus (ms), and 1 to record only that this bus is connected
-- reply  {channel, group, entries lost or -1 (its stream was gone), channel, ...}; without streams
--        {channel, group, stream, channel, ...}; 256 groups at most, the rest with the next calls

--@include includes/now.lua
--@include includes/oom.lua
--@include group/includes/registry.lua
--@include group/includes/downtime.lua
local registry, reply, cursor, most = KEYS[1], {}, '0', 3 * 256
local cutoff, looks, declared = now - ARGV[2], #KEYS == 1, {}
for i = 2, #KEYS do declared[KEYS[i]] = true end
allow_oom(registry)
discount_downtime(registry, tonumber(ARGV[3]))
if ARGV[4] == '1' then return reply end

-- Removes a group's keys and returns its backlog. Beside the events that wait for their key, a line
-- has one row for each entry of the stream. It may be large, so it expires outside the script.
local before, tag = string.match(registry, '^(.*)group(:{.*)$')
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

repeat
  local some = redis.call('HSCAN', registry, cursor, 'COUNT', 100)
  cursor = some[1]
  for i = 1, #some[2], 2 do
    local channel, left, some_go = some[2][i], {}, false
    for name, till in groups_in(some[2][i + 1]) do
      local key = registry .. ':' .. name .. ':' .. channel
      if tonumber(till) < cutoff and #reply < most and (looks or declared[key]) then
        some_go = not looks
        if some_go then redis.pcall('HDEL', registry, fields_of_group(name, channel)) end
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
