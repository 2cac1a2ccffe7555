-- Idempotent publishing (publish.dedup), for append.lua.
--
-- repeated_result(key, number): the result of an event that is not to be published, or nil.
-- start_window(key, number, window_ms): the event has been accepted.
--
-- A key holds the node and sequence number of the accepted event. So a resent event is recognized
-- even if its node's mark has expired.
--
--@reads KEYS

local function owner(number) return string.format('%s %.0f', string.sub(KEYS[3], -16), number) end

local function repeated_result(key, number)
  local found = redis.pcall('GET', key)
  if type(found) == 'string' then return found == owner(number) and -1 or -2 end
end

local function start_window(key, number, window_ms) redis.pcall('SET', key, owner(number), 'PX', window_ms) end
