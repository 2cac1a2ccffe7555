-- evicting_policy(): the maxmemory-policy if it lets Redis evict keys, or false; nil without permission for INFO.
-- has_evicted_any(policy): whether that policy can evict keys without an expiry, and Redis has evicted some keys.
--
--@reads is_permitted

local function evicting_policy()
  local info = is_permitted('INFO', 'memory') and redis.pcall('INFO', 'memory')
  if type(info) ~= 'string' then return nil end
  if string.find(info, '\nmaxmemory:0') then return false end
  local policy = string.match(info, '\nmaxmemory_policy:(%S+)')
  return policy ~= 'noeviction' and policy
end

local function has_evicted_any(policy)
  local info = policy and string.find(policy, '^allkeys') and redis.pcall('INFO', 'stats')
  return type(info) == 'string' and string.find(info, '\nevicted_keys:[1-9]') ~= nil
end
