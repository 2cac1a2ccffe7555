-- The parts of a position, which is the id of an entry in the history: "ms-number".

local function time_of(position) return tonumber(string.match(position, '^%d+')) end
local function number_of(position)
  local dash = string.find(position, '-', 1, true)
  return dash and string.sub(position, dash + 1) + 0
end
local function split(position)
  local ms, n = string.match(position, '(%d+)%-(%d+)')
  return ms + 0, n + 0
end
local function is_after(position, other)
  local ms, n = split(position)
  local other_ms, other_n = split(other)
  return ms > other_ms or ms == other_ms and n > other_n
end
