-- outlast_holds(keys): makes the history's keys live for as long as a hold lasts (holds.lua). That is less than a
-- service gives them, so that guests can tell the difference (guest.lua).
--
--@reads is_permitted

local function outlast_holds(keys)
  local LIFETIME = 7.25 * 86400000
  for _, key in ipairs(keys) do
    local left = is_permitted('PTTL', key) and tonumber(redis.pcall('PTTL', key))
    if left and left < LIFETIME then redis.pcall('PEXPIRE', key, string.format('%.0f', LIFETIME)) end
  end
end
