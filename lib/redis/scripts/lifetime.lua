-- renew_key(key, ms): sets the expiry of a key with checkpoints. holder.lua derives from it how long the key has been
-- unused, so the field `lifetime` records any longer than a week, with its end.
--
-- Needs now.lua.

local function renew_key(key, ms)
  redis.call('PEXPIRE', key, ms)
  if tonumber(ms) > 7 * 86400000 then redis.call('HSET', key, 'lifetime', ms .. ' ' .. whole(now + ms)) end
end
