-- Reads a row of the group registry (registry.lua): "group=until group=until".

-- Iterates over the name and the end of each group.
local function groups_in(row)
  return string.gmatch(row, '([^ =]+)=(%d+)')
end

local function has_group(row, name)
  return string.find(' ' .. row, ' ' .. name .. '=', 1, true) ~= nil
end
