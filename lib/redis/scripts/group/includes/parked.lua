-- Jobs that await a retry are pending for the consumer `(retry)`. Their due times are in a sorted set, and the
-- reasons for their failures, if any were given, in a hash.
--
-- A user without permission for sorted sets records the delay in the entry's idle time instead: the job is due
-- when that reaches FAR. Finding such jobs takes a scan.

--@include includes/now.lua
local RETRY, FAR = '(retry)', 1e12

-- The score is the due time less a fraction of a millisecond, whose three digits encode an upper bound of the delay.
-- A job that would wait longer than that was parked before the server's clock was set back.
local GROWTH = 1.025
local function code_of(delay) return math.min(999, math.ceil(math.log(delay + 2) / math.log(GROWTH))) end
local function score_of(due, code) return string.format('%.0f.%03d', due - 1, code) end

-- The earliest due time (math.huge: none), or nil if the set cannot be read.
local function first_due(set)
  local first = redis.pcall('ZRANGE', set, 0, 0, 'WITHSCORES')
  if not first.err then return first[2] and math.ceil(tonumber(first[2])) or math.huge end
end

-- Jobs without a due time are retried at once (promote.lua), so the set is not needed after its last one.
local function renew_expiry(set, reasons)
  local last = redis.pcall('ZRANGE', set, -1, -1, 'WITHSCORES')[2]
  if not last then return end
  local ttl = whole(math.max(0, tonumber(last) - now) + 7 * 86400000)
  redis.call('PEXPIRE', set, ttl)
  if reasons then redis.pcall('PEXPIRE', reasons, ttl) end
end
