-- fanned_from(registry, fanned, last): the position after which all calls have served the pattern groups
-- (position.lua). `fanned` and `last` are from the history's state. Redis can evict that, so the registry has a copy.

local function fanned_from(registry, fanned, last)
  fanned = fanned or last ~= '0-0' and redis.call('HGET', registry, '(fanned)')
  local space = fanned and string.find(fanned, ' ', 1, true)
  return space and string.sub(fanned, space + 1) == last and string.sub(fanned, 1, space - 1) or last
end
