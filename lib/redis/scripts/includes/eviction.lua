-- evicting_policy(): the maxmemory-policy if it lets Redis evict keys, or false; nil without permission for INFO.
--
--@reads is_permitted

local function evicting_policy()
  local info = is_permitted('INFO', 'memory') and redis.pcall('INFO', 'memory')
  if type(info) ~= 'string' then return nil end
  if string.find(info, '\nmaxmemory:0') then return false end
  local policy = string.match(info, '\nmaxmemory_policy:(%S+)')
  return policy ~= 'noeviction' and policy
end
