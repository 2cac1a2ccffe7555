-- find_rollback(stream, at, seen): a pattern group is at `at` in the history `stream`, and had reached `seen` (may be
-- ""). If Redis has lost that position, returns the time of the newest earlier event, or 0 if unknown. Otherwise -1.
--
-- Publishers may have stored new events since. These reuse the lost numbers, which otherwise only restart at 1.
--
--@reads is_after, split, time_of

local function find_rollback(stream, at, seen)
  if seen == '' then return -1 end
  if is_after(seen, at) then return time_of(at) end
  local following = redis.call('XRANGE', stream, seen, '+', 'COUNT', 1)[1]
  if not following then return -1 end

  local seen_ms, seen_n = split(seen)
  local ms, n = split(following[1])
  local first = n - (following[2][HISTORY.count] or 1) + 1
  if ms == seen_ms or first > seen_n or first == 1 then return -1 end
  local survivor = redis.call('XREVRANGE', stream, seen, '-', 'COUNT', 1)[1]
  return survivor and time_of(survivor[1]) or 0
end
