-- The step of append_trim.lua for a size or count that is only the default. It runs in place. `upto` is the number up
-- to which the plain size limit would trim, and becomes the one that applies.
--
--@reads bytes_upto, cut_for, from, is_default, is_full, max_bytes, max_events, most_events, n, now, parts
--@reads state, stream
--@assigns upto

--@include includes/ids.lua
--@include history/includes/holds.lua
--@include history/includes/first_after.lua
--@include history/includes/fit_memory.lua
local DEFAULT_EVENTS, DEFAULT_BYTES = 1000000, 268435456 -- a partition gets its share of them
local function read_upto()
  local hold = oldest_hold(now + 0)
  return hold and first_after(hold) or n
end

local plain = math.max(upto, n - max_events)
if is_default(max_bytes) then upto = cut_for(parts, parts.total - max_bytes * (4 - 1 / 32) + 4096) end
upto = math.max(upto, n - most_events)
if plain > math.max(upto, from) then
  upto = math.max(upto, math.min(plain, read_upto()))
  if upto < plain then note_spared(plain) end
end
upto = math.max(upto, cut_for_memory(parts, {
  time = now + 0, share = is_default(max_bytes) and max_bytes / DEFAULT_BYTES or max_events / DEFAULT_EVENTS,
  shrinks = is_default(max_bytes), is_full = is_full, read = read_upto}))
