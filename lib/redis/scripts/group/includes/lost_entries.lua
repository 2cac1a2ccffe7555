-- The part of take_over.lua that finds entries that Redis would never deliver again.
--
--@reads KEYS, anew, budget, from, group_info, page, tried
--@assigns n

-- Requeues delivered entries that are pending for no consumer: their consumer was deleted manually, or Redis started
-- from a damaged log. If Redis reports the group's lag, the counts show whether there are any. Otherwise all pending
-- entries are scanned.
local function lost(at, last)
  local held = redis.call('XPENDING', KEYS[1], 'evbus', at, '+', page)
  for i = 1, #held + 1 do
    if i > page then return at end
    local till = held[i] and '(' .. held[i][1] or last
    while true do
      local entry = redis.call('XRANGE', KEYS[1], at, till, 'COUNT', 1)[1]
      if not entry then break end
      redis.call('XACK', KEYS[1], 'evbus', entry[1]) -- lets XADD run at maxmemory (oom.lua)
      anew(entry, tried(entry, 0))
      n = n + 1
      if n >= page or budget <= 0 then return at end
    end
    at = till
  end
end

-- Returns where to search for such entries, and whether to continue after one page. If the counts are inconclusive
-- and very many entries are pending, each call searches one page from a random id.
local function suspect(group)
  local length, last = redis.call('XLEN', KEYS[1]), group['last-delivered-id']
  if from ~= '' then return string.sub(from, 2), true end
  if length == group.pending + (group.lag or 0) then return end
  if group.lag or group.pending <= 16 * page or
      not redis.call('XRANGE', KEYS[1], '(' .. last, '+', 'COUNT', 1)[1] then
    return '-', true
  end
  local first = string.match(redis.call('XRANGE', KEYS[1], '-', '+', 'COUNT', 1)[1][1], '^%d+')
  local span = string.match(last, '^%d+') - first
  return string.format('%.0f', first + math.floor(span * redis.call('TIME')[2] / 1000000)), false
end

-- Returns a cursor if the search is not complete.
local function recover_lost()
  if from ~= '' and string.sub(from, 1, 1) ~= '?' then return end
  local group = group_info(KEYS[1])
  if not group.name then return end
  local at, all = suspect(group)
  at = at and lost(at, group['last-delivered-id'])
  if at and all then return '?' .. at end
end
