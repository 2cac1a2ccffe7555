-- memory_use(): the bytes that count against this node's maxmemory, and that limit; false without maxmemory; nil if
-- INFO is denied or does not show the limit.

--@include includes/permitted.lua
local function memory_use()
  local info = is_permitted('INFO', 'memory') and redis.pcall('INFO', 'memory')
  if type(info) ~= 'string' then return nil end
  local function figure(name) return tonumber(string.match(info, '\n' .. name .. ':(%d+)') or '') end
  local most = figure('maxmemory')
  if most == 0 then return false end
  local used = most and figure('used_memory')
  return used and used - (figure('mem_not_counted_for_evict') or 0), most
end
