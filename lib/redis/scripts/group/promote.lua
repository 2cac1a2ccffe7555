-- Moves jobs whose retry is due back to waiting, and counts their failed attempt.
--
-- KEYS   stream, due times and reasons (parked.lua)
-- reply  milliseconds until the next call: 0 if more jobs are due, -1 if no job awaits a retry

--@include group/includes/tried.lua
--@include group/includes/parked.lua
--@include group/includes/unpark.lua
local stream, set, most = KEYS[1], KEYS[2], 128

local function oldest(count, idle)
  return redis.call('XPENDING', stream, 'evbus', 'IDLE', whole(idle), '-', '+', count, RETRY)
end

local function may_use_set()
  local function may(...) return type(redis.pcall(...)) == 'number' end
  return first_due(set) and may('ZREMRANGEBYSCORE', set, -1, -1) and may('ZADD', set, 'XX', 0, '')
end

-- Jobs whose due time is only in the sorted set are retried early rather than never. Returns the reply.
local function promote_by_idle_time(first)
  if not first then return -1 end
  local due = first[3] < FAR / 2 and {first} or oldest(most, FAR)
  for _, one in ipairs(due) do
    if budget > 0 then unpark(one[1]) end
  end
  return #due > 0 and 0 or 200
end

-- Jobs without a due time, because the set was evicted for example, get one when they are the oldest.
local function adopt_oldest(first)
  local function adopt(one)
    return redis.call('ZADD', set, 'NX', whole(now + (one[3] < FAR / 2 and 0 or FAR - one[3])), one[1])
  end
  if not first or adopt(first) == 0 then return false end
  for _, one in ipairs(oldest(most, 0)) do adopt(one) end
  return true
end

-- Restarts the delays on this page that the clock has prolonged. They move only to lower ranks.
local function restart_delays(rank, count)
  local rows, any = redis.call('ZRANGE', set, rank, rank + count - 1, 'WITHSCORES'), false
  for i = 1, #rows, 2 do
    local score = tonumber(rows[i + 1])
    local code = math.floor(score % 1 * 1000 + 0.5)
    local latest = now + math.ceil(GROWTH ^ code)
    if code > 0 and code < 999 and score > latest then
      redis.call('ZADD', set, score_of(latest, code), rows[i])
      any = true
    end
  end
  return any, #rows == 2 * count
end

-- The first and last jobs reveal a clock step. Jobs parked since the step sort before those that it delays.
local function undo_step_back()
  local stepped, has_more = restart_delays(0, 32)
  if has_more and not stepped then stepped = restart_delays(-32, 32) end
  local rank = 0
  while stepped and has_more do
    has_more = select(2, restart_delays(rank, 1024))
    rank = rank + 1024
  end
end

local function promote_due()
  for _, id in ipairs(redis.call('ZRANGE', set, 0, whole(now), 'BYSCORE', 'LIMIT', 0, most)) do
    if budget <= 0 then break end
    unpark(id)
    redis.call('ZADD', set, -1, id)
  end
  redis.call('ZREMRANGEBYSCORE', set, -1, -1)
end

redis.call('XDEL', stream, '0-1') -- lets the rest run at maxmemory (oom.lua)
local first = oldest(1, 0)[1]
if not may_use_set() then return promote_by_idle_time(first) end
local adopted = adopt_oldest(first)
undo_step_back()
promote_due()
renew_expiry(set)

local wait = first_due(set) - now
if adopted or wait <= 0 then return 0 end
return wait == math.huge and -1 or wait
