-- Takes events whose time has come, for the bus that asks: it publishes them as its own, and settles them
-- by append.lua, so that each is published once. What a bus has taken and not settled, another one takes: when
-- that bus has died, or after a time.
--
-- KEYS   the events that wait by their time (a sorted set: id -> ms), the same by their ids (a hash:
--        id -> channel, line feed, envelope), a stream of those that are taken
-- ARGV   the bus's own channel, how many at most, after how many ms another bus may take what it has taken,
--        1 (or at once, if Redis says that it has died) or 0
-- reply  {in how many ms to ask again, or -1: nothing waits; 1 (this bus is the deputy) or 0; id in the stream,
--        channel, envelope...}
--
-- The hash has a field "" while there may be something: those who ask in vain need no more rights than
-- the history does. It names the deputy, one of those who ask in vain, or is 1. All but the deputy may ask
-- seldom: it notices when the bus that is always the first has died.

local waiting, events, taken = KEYS[1], KEYS[2], KEYS[3]
local deputy = redis.call('HGET', events, '')
if not deputy then return {-1, 0} end

local clock = redis.call('TIME')
local now = clock[1] * 1000 + math.floor(clock[2] / 1000)
local reply, most, lease = {-1, 0}, tonumber(ARGV[2]), tonumber(ARGV[3])

-- with budget, listens, oom
allow_oom(events)

local function give(entries)
  for _, entry in ipairs(entries) do
    if entry and entry[2] then
      reply[#reply + 1] = entry[1]
      reply[#reply + 1] = entry[2][2]
      reply[#reply + 1] = entry[2][4]
      budget = budget - #entry[2][4]
    end
  end
end

local function has_room() return budget > 0 and #reply < 2 + 3 * most end

local function claim(pending, idle)
  for _, row in ipairs(pending) do
    if not has_room() then return end
    give(redis.call('XCLAIM', taken, 'evbus', ARGV[1], idle, row[1]))
  end
end

-- The sum of what waits in the stream is small: it is there for a moment.
local held = ARGV[4] == '1' and redis.pcall('XPENDING', taken, 'evbus') or {}
for _, bus in ipairs(held[4] or {}) do
  if bus[1] ~= ARGV[1] and listens(bus[1]) == false then
    claim(redis.call('XPENDING', taken, 'evbus', '-', '+', most, bus[1]), 0)
  end
end
claim(redis.pcall('XPENDING', taken, 'evbus', 'IDLE', lease, '-', '+', most), lease)

local due = has_room() and redis.call('ZRANGE', waiting, '-inf', now, 'BYSCORE', 'LIMIT', 0, most) or {}
local moved = 0
-- A denied command ends the script, and the next call must find each event once: HDEL is tried
-- before anything is copied, and the ids stay in the sorted set until their events were read.
if #due > 0 then
  redis.call('HDEL', events, '\n')
  redis.pcall('XGROUP', 'CREATE', taken, 'evbus', '0', 'MKSTREAM')
end
for _, id in ipairs(due) do
  if budget <= 0 then break end
  local channel, event = string.match(redis.call('HGET', events, id) or '', '^([^\n]*)\n(.*)$')
  if channel then redis.call('XADD', taken, '*', 'c', channel, 'e', event) end
  redis.call('HDEL', events, id)
  redis.call('ZADD', waiting, 0, id)
  moved, budget = moved + 1, budget - #(event or '')
end
if #due > 0 then
  local read = redis.call('XREADGROUP', 'GROUP', 'evbus', ARGV[1], 'COUNT', moved, 'STREAMS', taken, '>')
  redis.call('ZREMRANGEBYSCORE', waiting, 0, 0)
  if read then give(read[1][2]) end
end

local next_one = redis.call('ZRANGE', waiting, 0, 0, 'WITHSCORES')[2]
local rest = redis.pcall('XLEN', taken)
rest = type(rest) == 'number' and rest > 0
if not rest then redis.call('PEXPIRE', taken, 0) end -- with the names of all who ever took some
if next_one then reply[1] = math.max(0, next_one - now) end
local look = math.min(lease, 1000)
if rest and (reply[1] < 0 or reply[1] > look) then reply[1] = look end
if not has_room() then reply[1] = 0 end
if not next_one and not rest then
  redis.call('HDEL', events, '')
elseif #reply > 2 then
  if deputy == ARGV[1] then redis.call('HSET', events, '', 1) end
elseif deputy == ARGV[1] or deputy == '1' or listens(deputy) == false then
  if deputy ~= ARGV[1] then redis.call('HSET', events, '', ARGV[1]) end
  reply[2] = 1
end
return reply
