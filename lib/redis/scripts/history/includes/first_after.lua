-- first_after(position): the number before the first stored event after this position, and that event's time; or nil.
-- A position's own number is unreliable: it is 0 for a time, and may belong to an earlier history.
--
--@reads number_of, stream, time_of

local function first_after(position)
  local entry = redis.pcall('XRANGE', stream, '(' .. position, '+', 'COUNT', 1)[1]
  if entry then return number_of(entry[1]) - (entry[2][HISTORY.count] or 1), time_of(entry[1]) end
end
