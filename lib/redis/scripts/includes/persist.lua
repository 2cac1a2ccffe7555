-- persist(key): removes the expiry of a key with jobs or dead letters, because Redis would delete them silently after a
-- long downtime or under a volatile-* eviction policy.
--
-- A user without permission for PERSIST replaces the expiry by DISTANT, ten years.
--
--@reads is_permitted

local DISTANT = '315360000000'
local function persist(key)
  local left = is_permitted('PTTL', key) and tonumber((redis.pcall('PTTL', key)))
  if left and left < 0 then return end
  if not (is_permitted('PERSIST', key) and tonumber((redis.pcall('PERSIST', key)))) then
    redis.call('PEXPIRE', key, DISTANT)
  end
end
