-- find_number(low_ms, number): the position of the event with this number, stored at that time or later, or nil. It is
-- a binary search over the time.
--
--@reads last, number_of, stream, time_of

local function find_number(low_ms, number)
  local high_ms, found = time_of(last), nil
  while low_ms <= high_ms do
    local ms = math.floor((low_ms + high_ms) / 2)
    local entry = redis.call('XRANGE', stream, string.format('%.0f-%.0f', ms, number), '+', 'COUNT', 1)[1]
    if entry and number_of(entry[1]) < number then
      low_ms = ms + 1
    else
      high_ms, found = ms - 1, entry and string.format('%.0f-%.0f', time_of(entry[1]), number)
    end
  end
  return found
end
