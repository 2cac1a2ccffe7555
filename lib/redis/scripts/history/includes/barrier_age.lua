-- The part of send_barrier.lua that trims the history by age.
--
--@reads find_owed, first_after, now, number_of, state, step_for, stop_at_owed, stream, time_of, whole
--@assigns retention

-- Removes one step of entries (parts.lua), or about 100,000 if that is less. Returns the newest expired entry's
-- position once all are gone. Call it only if there is such an entry: otherwise Redis searches the whole stream.
local function trim_by_age(first, length, last, measure_parts)
  local FEW = 256 -- entries, which is more than a node of the stream has
  local limit, step = whole(now - retention) .. '-0', 100000
  local expired = redis.pcall('XREVRANGE', stream, '(' .. limit, '-', 'COUNT', 1)[1]
  local from = number_of(first) - 1
  local upto = expired and number_of(expired[1]) - from > FEW and step_for(measure_parts(first), 0)
  if upto and upto < number_of(expired[1]) then
    step = math.min(step, math.max(FEW, math.ceil((upto - from) * length / (number_of(last) - from))))
  end
  local removed = redis.pcall('XTRIM', stream, 'MINID', '~', limit, 'LIMIT', step)
  if not expired or (tonumber(removed) or 0) >= step / 2 then return nil end
  redis.pcall('XTRIM', stream, 'MINID', limit)
  redis.pcall('HSET', state, 'gone', expired[1])
  return expired[1]
end

-- Extends any age limit to the events that groups have yet to copy. Returns the result of find_owed().
local function spare_owed(cached, has_expired, first, last)
  local owed = find_owed(now, cached)
  if not (owed and has_expired) then return owed end
  local aged = first_after(whole(now - retention) .. '-0') or number_of(last)
  if stop_at_owed(aged, owed) == aged then return owed end
  --@include history/includes/find_number.lua
  retention = now - time_of(find_number(time_of(first), owed + 1) or first)
  return owed
end
