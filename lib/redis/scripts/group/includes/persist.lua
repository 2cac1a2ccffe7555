-- persist(key): a group's key gets no expiry, because Redis would delete its jobs silently after a long downtime or
-- under a volatile-* eviction policy. Only forget.lua and control.lua remove a group.
--
-- An older member may have set an expiry. A user without permission for PERSIST replaces it by DISTANT, ten years.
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
