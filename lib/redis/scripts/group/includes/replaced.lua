-- skip_replaced(group, state, history, last, now): if a pattern group lacks events (position.lua) of a history that
-- Redis has evicted whole, moves the group to the start of the new history and records the loss in `state`, its state.
-- Returns the field `lost` (catch_up.lua) in that case. The caller saves the group.
--
-- The numbers of a new history begin at 1 again, so no missing number reveals this loss.
--
--@reads is_after, move, number_of, time_of

local function skip_replaced(group, state, history, last, now)
  if not is_after(group.skipped or '0-0', group.at) then return nil end
  local entries = redis.pcall('XRANGE', history, '-', '+', 'COUNT', 1)
  if entries.err then return nil end
  local oldest, start = entries[1], last
  if oldest then
    start = string.format('%.0f-%.0f', time_of(oldest[1]), number_of(oldest[1]) - (oldest[2][HISTORY.count] or 1))
  end
  local function is_replaced(position)
    return number_of(position) > number_of(start) and (not oldest or time_of(position) < time_of(start))
  end
  if not is_replaced(group.at) and not is_replaced(group.skipped) then return nil end

  local since = time_of(redis.call('HGET', state, 'lost') or group.at)
  local lost = string.format('%.0f %.0f', since, oldest and time_of(start) or now)
  redis.call('HSET', state, 'lost', lost)
  if not oldest then group.skipped = '0-0' end
  move(group, start)
  return lost
end
