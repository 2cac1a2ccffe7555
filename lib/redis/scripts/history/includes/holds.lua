-- A hold is a copy of a checkpoint in the history's state. The default limits spare the events after the oldest hold
-- that was in use within twice HOLD_MS, each for up to HOLD_MS. The state has
--   hold NAME   "position time": a checkpoint, and when it was last in use (write_hold.lua)
--   held        "position due": the oldest hold, and when to search for it again; "-" if there is none. Checkpoints
--               advance, so an outdated value only spares more
--   unreported  "due flag": whether a checkpoint may lack its hold (unreported.lua), and when to check that again
--
-- oldest_reported(time, held): that position, or nil. `held` is the field. It removes the holds that have lapsed.
-- oldest_hold(time): the same, or "0-0" while a hold may be missing.
-- is_cached(due, time): whether a result is still valid. The clock may have been set back.
--
--@reads is_after, state

local HOLD_MS = 7 * 86400000

local function is_cached(due, time) return due and time < due + 0 and due - time < 600000 end

-- Also returns how long the result is to be cached, so that searches take about a thousandth of Redis's time.
local function search_holds(time)
  local cursor, found, cache_ms = '0', nil, 0
  repeat
    local page = redis.pcall('HSCAN', state, cursor, 'MATCH', 'hold *', 'COUNT', 512)
    if page.err then return '0-0', 0 end
    for i = 1, #page[2], 2 do
      local position, used = string.match(page[2][i + 1], '^(%d+%-%d+) (%d+)$')
      if not used or time - used > 2 * HOLD_MS then
        redis.pcall('HDEL', state, page[2][i])
      elseif not found or is_after(found, position) then
        found = position
      end
    end
    cursor, cache_ms = page[1], cache_ms + 100 + 2 * #page[2]
  until cursor == '0'
  return found, cache_ms
end

local function oldest_reported(time, held)
  if held == '-' then return nil end
  local cached, due = string.match(held or '', '^(%d+%-%d+) (%d+)$')
  if is_cached(due, time) then return cached end
  local position, cache_ms = search_holds(time)
  redis.pcall('HSET', state, 'held', position and string.format('%s %.0f', position, time + cache_ms) or '-')
  return position
end

local function oldest_hold(time)
  local held, unreported = unpack(redis.call('HMGET', state, 'held', 'unreported'))
  return unreported and string.find(unreported, ' 1$') and '0-0' or oldest_reported(time, held)
end
