-- The part of append.lua for a bus with bus.role=guest.
--
-- guest_retention(): before the first write. Returns the lifetime of the mark, which is a day, the limits of
-- events and of bytes, and the function of guest.lua that extends the history's lifetime.
--
--@reads ARGV, latest, state, stream

--@include history/includes/guest.lua
local function guest_retention()
  local has_service, extend = as_guest(string.sub(ARGV[4], 2))
  local function limit(word) return tonumber(word) or has_service and 2 ^ 50 or '+' .. string.sub(word, 2) end
  return '86400000', limit(ARGV[5]), limit(ARGV[6]), extend
end
