-- The expiry of a key with checkpoints. A subscription cannot tell an expired checkpoint from a new name, and would
-- skip events silently. So the key stays for GRACE after it is no longer listed, to outlast downtime and clock steps.
--
--@reads now, whole

local WEEK, GRACE = 7 * 86400000, 365 * 86400000

local function renew_key(key, listed_ms)
  local length = listed_ms + GRACE
  redis.call('HSET', key, 'lifetime', whole(length) .. ' ' .. whole(now + length))
  redis.call('PEXPIRE', key, whole(length))
end

-- Returns how long the key has been unused (ms), and whether it is still listed. `lifetime` is that field or nil.
-- Older processes renew for a week and leave the field, so the field counts only if its end is the key's.
local function time_unused(key, lifetime)
  local left, length, ends = redis.call('PTTL', key), string.match(lifetime or '', '^(%d+) (%d+)$')
  if left < 0 then return 0, true end
  if not ends or math.abs(now + left - ends) > 60000 then return math.max(0, WEEK - left), true end
  return math.max(0, length - left), left > GRACE
end
