-- Adds to the hash in which members look up resent jobs (group_finished.h).
--
-- KEYS   the hash
-- ARGV   its time to live (ms), the number of fields at which it takes no more jobs, {field, value}...
--        A field that begins with "<" keeps its lowest value. With the field `wait`, a bus asks the members to wait for
--        it, at most for so many ms, or with 0 ends that.
-- reply  its number of fields
--
-- A full hash is not renewed, so it makes room by expiring.

--@include includes/now.lua
local key = KEYS[1]
local size = tonumber(redis.call('HGET', key, 'size')) or 0
local has_room, fields = size < tonumber(ARGV[2]), {}
local function add(field, value) fields[#fields + 1], fields[#fields + 2] = field, value end

local function count_awaited(ms)
  local ends, buses = string.match(redis.call('HGET', key, 'wait') or '', '^(%d+) (%d+)$')
  ends = tonumber(ends) or 0
  buses = (ends > now and tonumber(buses) or 0) + (ms > 0 and 1 or -1)
  return buses > 0 and whole(ms > 0 and now + ms or ends) .. ' ' .. buses or '0 0'
end

for i = 3, #ARGV, 2 do
  local field, value = ARGV[i], ARGV[i + 1]
  if field == 'wait' then
    add(field, count_awaited(tonumber(value)))
  elseif string.sub(field, 1, 1) == '<' then
    if tonumber(value) < (tonumber(redis.call('HGET', key, field)) or math.huge) then
      size = size + redis.call('HSET', key, field, value)
    end
  elseif has_room then
    add(field, value)
  end
end
if #fields > 0 then size = size + redis.call('HSET', key, unpack(fields)) end
redis.call('HSET', key, 'size', size)
if has_room then redis.call('PEXPIRE', key, ARGV[1]) end
return size
