-- The step of send_barrier.lua that applies fit_memory.lua, because memory also runs short while nobody publishes. It
-- runs in place.
--
--@reads aged, first_after, hold, is_full, last, now, number_of, oldest, partitions, row, settings, state, stream
--@reads time_of
--@assigns begun, first, length

--@include history/includes/append_memory.lua
--@include history/includes/parts.lua
--@include history/includes/fit_memory.lua
if aged then note_spared(aged) end
local from, newest_number = number_of(first) - 1, number_of(last)
local count, parts = row[13], row[14]
local is_counted, bytes = read_memory(count, string.match(last, '%d+$'))
local upto = cut_for_memory(read_parts(parts, from, newest_number, is_counted and bytes, '', false), {
  time = now, share = 1 / partitions, shrinks = string.find(settings, '[?]%d+$'), is_full = is_full,
  read = function() return hold and first_after(hold) or newest_number end})
if upto > from then
  --@include history/includes/find_number.lua
  local kept = find_number(time_of(first), upto + 1)
  if kept then redis.pcall('XTRIM', stream, 'MINID', '~', kept, 'LIMIT', 100000) end
  first, length, begun = oldest(newest_number)
end
