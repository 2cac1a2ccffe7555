-- Adds to the hash in which members look up resent jobs (group_finished.h).
--
-- KEYS   the hash
-- ARGV   its time to live (ms), the number of fields at which it takes no more jobs, {field, value}...
--        The value of `wait` counts from now, and a field that begins with "<" keeps its lowest value.
-- reply  its number of fields
--
-- A full hash is not renewed, so it makes room by expiring.

--@include includes/now.lua
local key = KEYS[1]
local size = tonumber(redis.call('HGET', key, 'size')) or 0
local has_room, fields = size < tonumber(ARGV[2]), {}
local function add(field, value) fields[#fields + 1], fields[#fields + 2] = field, value end

for i = 3, #ARGV, 2 do
  local field, value = ARGV[i], ARGV[i + 1]
  if field == 'wait' then
    add(field, whole(now + value))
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
