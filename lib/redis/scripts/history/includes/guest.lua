-- as_guest(lifetime): for a bus with bus.role=guest, before its first write. Returns whether a
-- service uses this history, and a function to call after the last write, which makes the history's
-- keys live for at least `lifetime` ms and never shortens an expiry.
--
-- At each heartbeat a service of any version gives the keys twice its history.ttl, and at least a
-- day. So if half a day or less is left, no service has been connected within its own retention.
-- While there are holds (holds.lua), a service with the default gives them eight days, so that
-- half a day has passed at seven and a half.
-- Without permission for PTTL nothing is known, and a service is assumed.
--
--@reads latest, state, stream

local function as_guest(lifetime)
  local left = redis.pcall('PTTL', state)
  if left == -2 then left = redis.pcall('PTTL', stream) end
  local known, least = type(left) == 'number', tonumber(lifetime)
  local function extend(key)
    if not known then -- these options exist since Redis 7.0
      redis.pcall('PEXPIRE', key, lifetime, 'NX')
      redis.pcall('PEXPIRE', key, lifetime, 'GT')
    elseif left ~= -1 and (tonumber(redis.pcall('PTTL', key)) or math.huge) < least then
      redis.pcall('PEXPIRE', key, string.format('%.0f', math.max(left, least)))
    end
  end
  local is_only_held = known and left > 86400000 and left < 648000000 and not redis.call('HGET', state, 'limits')
  return not known or left == -1 or left > 43200000 and not is_only_held, function()
    for _, key in ipairs({stream, state, latest}) do extend(key) end
  end
end
