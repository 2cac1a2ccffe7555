-- Gives pattern groups the events of the history that append.lua has not given them (catch_up.lua),
-- and unlists groups that were removed. Every bus calls it when it connects and with its heartbeat,
-- so a group needs no member for this. At maxmemory it changes nothing.
--
-- KEYS   registry, the history's stream, its state, {a group's stream, state, line}...
-- reply  {1 if the budget was spent and there is more to do, else 0; how many groups are listed}

--@include group/includes/line.lua
--@include group/includes/registry_row.lua
--@include group/includes/patterns.lua
--@include includes/unfold.lua
local registry, stream = KEYS[1], KEYS[2]
local known = redis.call('HMGET', KEYS[3], 'last', 'fanned', 'large')
local last, large = known[1] or '0-0', tonumber(known[3] or 0)
local from = fanned_from(known[2], last)
--@include includes/now.lua
--@include group/includes/catch_up.lua

local declared, list, kept, count = {}, redis.call('HGET', registry, '(patterns)') or '', '', 0
for i = 4, #KEYS do declared[KEYS[i]] = true end
local has_moved = false
for row in string.gmatch(list, '[^\n]*\n') do
  local name, _, prefix, pattern = listed_groups(row)()
  local group = new_group(registry, name, prefix, pattern)
  if not declared[group.state] or load_group(registry, group) then
    kept, count = kept .. row, count + 1
    if group.at and catch_up(group) then has_moved = true end
  end
end
if kept == '' and list ~= '' then
  redis.call('HDEL', registry, '(patterns)')
elseif kept ~= list then
  redis.call('HSET', registry, '(patterns)', kept)
end
return {budget <= 0 and has_moved and 1 or 0, count}
