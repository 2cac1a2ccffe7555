-- The step of send_barrier.lua that applies fit_memory.lua, because memory also runs short while nobody publishes. It
-- runs in place.
--
--@reads aged, bytes_upto, cut_for, first_after, hold, is_full, last, measure_parts, now, number_of, oldest, owed
--@reads partitions, settings, state, step_for, stop_at_owed, stream, time_of
--@assigns begun, first, length

--@include history/includes/fit_memory.lua
if aged then note_spared(aged) end
local from, newest_number = number_of(first) - 1, number_of(last)
local parts = measure_parts(first)
local upto = cut_for_memory(parts, {
  time = now, share = 1 / partitions, shrinks = string.find(settings, '[?]%d+$'), is_full = is_full,
  read = function() return hold and first_after(hold) or newest_number end})
upto = math.min(stop_at_owed(upto, owed), step_for(parts, 0))
if upto > from then
  --@include history/includes/find_number.lua
  local kept = find_number(time_of(first), upto + 1)
  if kept then redis.pcall('XTRIM', stream, 'MINID', '~', kept, 'LIMIT', 100000) end
  first, length, begun = oldest(newest_number)
end
