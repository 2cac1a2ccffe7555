-- The part of join.lua that gives a group the events which Redis stored after it had lost all its
-- data, and before a member registered the group again.
--
-- begin_backfill(): the group was missing. If the member knew another history, the group lacks all
-- that this one has so far. A pattern group only needs its position (position.lua). For any other,
-- the registry's field `missed` holds "FROM TO", the positions between which events are to be copied.
-- continue_backfill(): copies as many as the budget allows. Returns whether to call again at once.
--
--@reads KEYS, channel, is_full, known_epoch, line, missed, registry, stream

--@include includes/budget.lua
--@include includes/unfold.lua
local state, history_or_feed = KEYS[#KEYS - 1], KEYS[#KEYS]

local function begin_backfill()
  local epoch, last = unpack(redis.call('HMGET', state, 'epoch', 'last'))
  if not last or epoch == known_epoch then return end
  if line then
    redis.call('HSETNX', history_or_feed, 'at', '0-0')
  else
    redis.call('HSET', registry, missed, '0-0 ' .. last)
  end
end

local function copy(entry)
  local id, event = entry[1], entry[2][HISTORY.event] or ''
  budget = budget - 512 - #event
  if entry[2][HISTORY.channel] ~= channel then return end
  for _, one in ipairs(entry[2][HISTORY.count] and unfold(id, event, 0, math.huge) or {{id, event}}) do
    redis.call('XADD', stream, '*', 'e', one[2])
    budget = budget - 512
  end
end

local function continue_backfill()
  local from, to = string.match(redis.call('HGET', registry, missed) or '', '^(%d+%-%d+) (%d+%-%d+)$')
  -- A full Redis gets more copies only when the members have handled the last ones.
  if not from or is_full and redis.call('XLEN', stream) > 0 then return false end
  local page = redis.call('HGET', state, 'large') and 1 or 16
  while budget > 0 do
    local entries = redis.call('XRANGE', history_or_feed, '(' .. from, to, 'COUNT', page)
    for _, entry in ipairs(entries) do copy(entry) end
    from = #entries == page and entries[page][1] or to
    if from == to then
      redis.call('HDEL', registry, missed)
      return false
    end
  end
  redis.call('HSET', registry, missed, from .. ' ' .. to)
  return true
end
