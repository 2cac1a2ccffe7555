-- Gives pattern groups the events of the history that append.lua has not given them (position.lua),
-- and unlists groups that were removed. Every bus calls it when it connects and with its heartbeat,
-- so a group needs no member for this. At maxmemory it changes nothing.
--
-- KEYS   registry, the history's stream, its state, {a group's stream, state, line}...
-- reply  {1 if the budget was spent and there is more to do, else 0; how many groups are listed}
--
-- If the history has lost such events, the group's state gets `lost`: "FROM TO", in ms, which its
-- next feeder reports. While it has a feeder, that one may still have them in memory.

-- with budget, line, patterns
local registry, stream = KEYS[1], KEYS[2]
local known = redis.call('HMGET', KEYS[3], 'last', 'fanned', 'large')
local last, large = known[1] or '0-0', tonumber(known[3] or 0)
local from = fanned_from(known[2], last)
local clock = redis.call('TIME')
local now = clock[1] * 1000 + math.floor(clock[2] / 1000)

local function note_loss(group, to)
  if group.till > now and group.till <= now + 600000 then return false end
  local since = string.match(redis.call('HGET', group.state, 'lost') or group.at, '^%d+')
  return redis.call('HSET', group.state, 'lost', since .. ' ' .. string.match(to, '^%d+'))
end

-- Returns false if the group cannot go past this entry yet.
local function take(group, entry)
  local id, channel, event, size = entry[1], entry[2][2], entry[2][4] or '', entry[2][6]
  local ms, n = split(id)
  local at_ms, at_n = split(group.at)
  local first = n - (size or 1) + 1
  if first ~= 1 and first ~= at_n + 1 and (ms ~= at_ms or first > at_n) and
      not note_loss(group, id) then
    return false
  end
  budget = budget - 512 - #event
  if not matches(group.prefix, group.pattern, channel) then return move(group, id) end
  for _, one in ipairs(size and unfold(id, event, ms == at_ms and at_n + 1 or 0, n) or {{id, event}}) do
    budget = budget - 4096 - 48 * deliver(group, channel, one[2], one[1])
  end
  return true
end

local function catch_up(group)
  while not is_current(group, from) do
    if budget <= 0 then return end
    local page = large > select(2, split(group.at)) and 1 or 16
    local entries = redis.call('XRANGE', stream, '(' .. group.at, '+', 'COUNT', page)
    if #entries == 0 then
      if not note_loss(group, is_after(last, group.at) and last or group.skipped) then return end
      group.skipped = '0-0'
      break
    end
    for _, entry in ipairs(entries) do
      if budget <= 0 or not take(group, entry) then return end
    end
  end
  if is_after(last, group.at) then move(group, last) end
end

local declared, list, kept, count = {}, redis.call('HGET', registry, '(patterns)') or '', '', 0
for i = 4, #KEYS do declared[KEYS[i]] = true end
local has_moved = false
for row in string.gmatch(list, '[^\n]*\n') do
  local name, _, prefix, pattern = listed_groups(row)()
  local group = new_group(registry, name, prefix, pattern)
  if not declared[group.state] or load_group(registry, group) then
    kept, count = kept .. row, count + 1
    local at, skipped = group.at, group.skipped
    if at then pcall(catch_up, group) end
    if (group.at ~= at or group.skipped ~= skipped) and pcall(save_group, group) then
      has_moved = true
    end
  end
end
if kept == '' and list ~= '' then
  redis.call('HDEL', registry, '(patterns)')
elseif kept ~= list then
  redis.call('HSET', registry, '(patterns)', kept)
end
return {budget <= 0 and has_moved and 1 or 0, count}
