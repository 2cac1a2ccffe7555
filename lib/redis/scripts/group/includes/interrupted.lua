-- A job is interrupted if its subscription or bus ends while it runs. The job may be the cause, so one that is
-- interrupted repeatedly is delayed, and other jobs run meanwhile.
--
-- count_interruption(stream, counts, id, first_delay): returns the job's count, its delay (ms) or nil, and whether
-- this uses an attempt. `counts` is a hash by the digest of the event, because a requeued job gets a new entry id.

local function count_interruption(stream, counts, id, first_delay)
  local FREE, WITHOUT_ATTEMPT, LONGEST_DELAY, LIFETIME = 2, 20, 3600000, 2 * 86400000
  local entry = redis.call('XRANGE', stream, id, id)[1]
  if not entry then return 0 end
  local digest = string.sub(redis.sha1hex(entry[2][JOB.event]), 1, 16)
  local count = (tonumber(redis.pcall('HGET', counts, digest)) or 0) + 1

  redis.call('XDEL', stream, '0-1') -- lets the rest run at maxmemory (oom.lua)
  -- Completed jobs leave their fields, so the expiry is never renewed.
  if redis.pcall('HSETNX', counts, '', '') == 1 then redis.pcall('PEXPIRE', counts, LIFETIME) end
  redis.pcall('HSET', counts, digest, count)
  if count <= FREE then return count end

  -- Jobs that ran together get different delays, or they would always be interrupted together.
  local spread = 1 + tonumber(string.sub(redis.sha1hex(digest .. count), 1, 2), 16) / 512
  local delay = math.min(first_delay * 2 ^ math.min(count - FREE - 1, 32), LONGEST_DELAY) * spread
  return count, math.ceil(delay), count > WITHOUT_ATTEMPT
end
