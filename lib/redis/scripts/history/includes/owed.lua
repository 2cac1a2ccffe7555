-- No limit, and no lack of memory, trims the events that a group has yet to copy (backfill.lua). They are its backlog:
-- if Redis has no room, publishers wait. That ends when the copy's hold (copy_hold.lua) is an hour old. The state has
--   owed     "number due": the events after this number are owed, and when to search the holds again. It is missing
--            if none are
--   overdue  the number up to which trimming has had to wait. Any bus copies these events at once (pace.lua)
--
-- find_owed(time, cached): that number, or nil. `cached` is the field.
-- stop_at_owed(upto, owed): the number up to which a call may trim instead of `upto`.
--
--@reads first_after, is_after, is_cached, number_of, state

local function search_copies(time)
  local ATTENDED_MS = 3600000
  local cursor, found, cache_ms = '0', nil, 0
  repeat
    local page = redis.pcall('HSCAN', state, cursor, 'MATCH', 'hold group *', 'COUNT', 512)
    if page.err then break end
    for i = 2, #page[2], 2 do
      local position, used = string.match(page[2][i], '^(%d+%-%d+) (%d+)$')
      if used and time - used < ATTENDED_MS and (not found or is_after(found, position)) then found = position end
    end
    cursor, cache_ms = page[1], cache_ms + 100 + 2 * #page[2]
  until cursor == '0'
  return found and (first_after(found) or number_of(found)), cache_ms
end

local function find_owed(time, cached)
  if not cached then return nil end
  local number, due = string.match(cached, '^(%d+) (%d+)$')
  if is_cached(due, time) then return number + 0 end
  local owed, cache_ms = search_copies(time)
  if owed then
    redis.pcall('HSET', state, 'owed', string.format('%.0f %.0f', owed, time + cache_ms))
  else
    redis.pcall('HDEL', state, 'owed', 'overdue')
  end
  return owed
end

local function stop_at_owed(upto, owed)
  if not owed or upto <= owed then return upto end
  if upto > (tonumber(redis.call('HGET', state, 'overdue')) or 0) then
    redis.pcall('HSET', state, 'overdue', string.format('%.0f', upto))
  end
  return owed
end
