-- unpark(id): moves a job that awaits a retry back to waiting, and counts its failed attempt. Leaves its due time.
-- KEYS[1] is the stream, and KEYS[3] has the reasons.
--
--@reads KEYS, RETRY, anew, tried

local function take_reason(id)
  local reason = redis.pcall('HGET', KEYS[3], id)
  if type(reason) ~= 'string' then return '' end
  redis.pcall('HDEL', KEYS[3], id)
  return reason
end

-- Version 0.1.0 may have left the due time of a job that it took over or settled.
local function unpark(id)
  local held, reason = redis.call('XPENDING', KEYS[1], 'evbus', id, id, 1)[1], take_reason(id)
  if not held or held[2] ~= RETRY then return end
  local entry = redis.call('XRANGE', KEYS[1], id, id)[1]
  redis.call('XACK', KEYS[1], 'evbus', id)
  if entry then
    local all, doubt = tried(entry, held[4] - 1)
    anew(entry, all + 1, doubt, held[4] > 0 and reason or nil)
  end
end
