-- evicting_policy(): the maxmemory-policy if it lets Redis evict keys, or nil. Also nil without permission for INFO.
--
--@reads is_permitted

local function evicting_policy()
  local info = is_permitted('INFO', 'memory') and redis.pcall('INFO', 'memory')
  if type(info) ~= 'string' or not string.find(info, '\nmaxmemory:[1-9]') then return nil end
  local policy = string.match(info, '\nmaxmemory_policy:(%S+)')
  return policy ~= 'noeviction' and policy or nil
end
