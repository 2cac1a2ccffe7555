-- shortage(part, registry): how many bytes must go so that this part of maxmemory is free, and maxmemory. Nil if there
-- is no known limit. A Redis that evicts keys is always nearly full, so it lacks memory only if it refuses writes.
-- A third result says whether less than that part is free, also on such a Redis.
--
-- Call it before the script's first write. `registry` is that of the groups, and must exist.
--
--@reads is_oom

--@include includes/memory_use.lua
local function shortage(part, registry)
  local used, most, evicts = memory_use()
  if not used then return nil end
  local lacking = math.max(0, used - most * (1 - part))
  local is_nearly_full = lacking > 0
  if is_nearly_full and evicts and not is_oom(redis.pcall('HSETNX', registry, '', '1')) then lacking = 0 end
  return lacking, most, is_nearly_full
end
