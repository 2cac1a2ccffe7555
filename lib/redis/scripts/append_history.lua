-- The part of append.lua that reads and writes the history's state.
--
-- An entry has c (channel) and e (the envelope as published, with its position). An entry of a bundle has k,
-- too: how many events are in it. Its position is that of its last event. The state has
--   last                 the last position that was given out
--   large                the number of the newest event of more than 256 KiB, for read.lua
--   added, count, parts  see append_memory.lua
--   bundled              see append_bundles.lua
--   fanned               see position.lua

-- An event is published before it is stored. Since 7.0 Redis can tell beforehand whether it may be.
local function may_store(stream)
  if not redis.acl_check_cmd then return true end
  local checked, allowed = pcall(redis.acl_check_cmd, 'XADD', stream, '1-1', 'c', 'e')
  return allowed or not checked
end

-- Returns the last position, and the fields {last, added, count, bundled}. The first call on a connection
-- checks the position against the stream.
local function read_state(stream, state, stores_any)
  local fields = redis.call('HMGET', state, 'last', 'added', 'count', 'bundled')
  if stores_any and (ARGV[1] == '0' or not fields[1]) then
    -- with newest
    return newest(fields[1]), fields
  end
  return fields[1], fields
end

-- Returns the time of the next position, the number of `last`, and the server's time. Times are strings of ms.
local function next_position(last)
  local ms, n = string.match(last or '0-0', '^(%d+)%-(%d+)$')
  local clock = redis.call('TIME')
  local now = clock[1] .. string.sub('00000' .. clock[2], -6, -4)
  local is_later = #now > #ms or #now == #ms and now > ms
  return is_later and now or ms, n + 0, now
end

local function save_state(state, last, count, added)
  if added == '0' then return redis.pcall('HSET', state, 'last', last, 'count', count) end
  return redis.pcall('HSET', state, 'last', last, 'added', '0', 'count', count)
end
