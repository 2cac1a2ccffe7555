-- The part of append.lua that reads and writes the history's state.
--
-- An entry has c (channel) and e (the envelope as published, with its position). An entry of a bundle has k,
-- too: how many events are in it. Its position is that of its last event. The state has
--   last                 the last position that was assigned
--   large                the number of the newest event of more than 256 KiB, for read.lua
--   added, count, parts  see append_memory.lua
--   bundled              see append_bundles.lua
--   fanned               see position.lua
--
--@reads ARGV

-- An event is published before it is stored. Since 7.0, Redis can check the permission to store it beforehand.
local function may_store(stream)
  if not redis.acl_check_cmd then return true end
  local checked, allowed = pcall(redis.acl_check_cmd, 'XADD', stream, '1-1', 'c', 'e')
  return allowed or not checked
end

-- Returns the fields {last, added, count, bundled, fanned}, the last position, and its time and number. The first
-- call on a connection checks the position against the stream.
local function read_state(stream, state, stores_any)
  local fields = redis.call('HMGET', state, 'last', 'added', 'count', 'bundled', 'fanned')
  local last = fields[STATE.last]
  if stores_any and (ARGV[1] == '0' or not last) then
    --@include history/includes/newest.lua
    last = newest(stream, last)
  end
  return fields, last, string.match(last or '0-0', '^(%d+)%-(%d+)$')
end

-- Returns the time of the next position, which is never before `ms`, and the server's time. All are strings of ms.
local function read_clock(ms)
  local clock = redis.call('TIME')
  local now = clock[1] .. string.sub(#clock[2] < 6 and '00000' .. clock[2] or clock[2], -6, -4)
  return (#now > #ms or #now == #ms and now > ms) and now or ms, now
end

-- %d is much faster than %.0f, but no wider than a long of the server.
local function save_state(state, last, added, n, bytes, filled, cut, fanned)
  local count = string.format(n + bytes < 2147483647 and '%d %d %d %s' or '%.0f %.0f %d %s', n, bytes, filled, cut)
  if added ~= '0' then redis.pcall('HSET', state, 'added', '0') end
  if fanned then return redis.pcall('HSET', state, 'last', last, 'count', count, 'fanned', fanned) end
  return redis.pcall('HSET', state, 'last', last, 'count', count)
end
