-- fanned_from(fanned, last): the position after which all calls have served the pattern groups (position.lua). The
-- arguments are those fields of the history's state.

local function fanned_from(fanned, last)
  local space = fanned and string.find(fanned, ' ', 1, true)
  return space and string.sub(fanned, space + 1) == last and string.sub(fanned, 1, space - 1) or last
end
