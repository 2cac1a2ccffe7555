-- give(stream, line, key, event, number): the group of this stream gets an event. One with a key waits while
-- the group has another one of that key.
-- free(stream, line, key): it has no such event any more, and gets the next one of the key. Returns the bytes
-- that it copied.
--
-- `line` is a sorted set whose members all have the score 0, and so stand in the order of their bytes: a key
-- (16 digits) alone while the stream has an event of it; and the events that wait, each as its key, its number
-- (16 digits) and its envelope.
--
-- Numbers are passed as strings, because Redis would format each as a float.

local function add(stream, key, event)
  redis.call('XADD', stream, '*', 'e', event, 'a', '0', 'd', '0', 'k', key)
end
local function give(stream, line, key, event, number)
  if key == '' then
    redis.call('XADD', stream, '*', 'e', event)
  elseif redis.call('ZADD', line, 'NX', '0', key) == 1 then
    add(stream, key, event)
  else
    redis.call('ZADD', line, '0', key .. string.format(number < 2147483647 and '%016d' or '%016.0f', number) .. event)
  end
end
local function free(stream, line, key)
  local next_one = redis.call('ZRANGE', line, '(' .. key, '(' .. key .. ':', 'BYLEX', 'LIMIT', '0', '1')[1]
  redis.call('ZADD', line, '-1', next_one or key)
  redis.call('ZREMRANGEBYSCORE', line, '-1', '-1')
  if next_one then add(stream, key, string.sub(next_one, 33)) end
  return #(next_one or '')
end
