-- Gives a group with a pattern the events that match it, each once and in order. One bus at a time brings
-- them.
--
-- KEYS   the group's stream, its state, what waits for its key (line.lua), the state of the history
-- ARGV   the bus's own channel, for how long it brings them from now on (ms; 0: no more), time to live of the
--        keys (ms), "" or a position up to which it has brought all that there are,
--        {position, key or "", event}...
-- reply  {1 (it brings them) or 0 (another bus does), up to which position the group was given events, how
--        many wait for their key, how long the other bus may be silent from now on (ms)}, and a fifth item, 1,
--        if the bus must send no events until a later call replies without it
--
-- The state is a hash: at (that position), by (the bus: its channel), till (when another one may do it, in ms),
-- heard (1: Redis knew then that the bus listens), and next (the channels of up to eight others, the latest
-- first: one of them hears of it when the bus ends). It has orphans while keys of a deleted stream are still
-- to be freed.

-- with budget, clock, line, listens, oom
local stream, state, line = KEYS[1], KEYS[2], KEYS[3]
local known = redis.call('HMGET', state, 'at', 'by', 'till', 'heard', 'next', 'orphans')
local lease = tonumber(ARGV[2])
local at, till = known[1] or redis.call('HGET', KEYS[4], 'last') or '0-0', tonumber(known[3] or 0)
local left = till - now
local full = is_oom(redis.pcall('HSETNX', state, 'at', at))
if full then allow_oom(state) end

local function parts(position)
  local ms, n = string.match(position, '^(%d+)%-(%d+)$')
  return tonumber(ms), tonumber(n)
end
local function is_behind(position)
  local ms, n = parts(position)
  local at_ms, at_n = parts(at)
  return ms > at_ms or ms == at_ms and n > at_n
end

local mine = known[2] == ARGV[1] or left <= 0 or left > 600000 or
    known[4] == '1' and listens(known[2]) == false
if mine then
  for i = 5, #ARGV, 3 do
    if is_behind(ARGV[i]) then
      local _, number = parts(ARGV[i])
      give(stream, line, ARGV[i + 1], ARGV[i + 2], number)
      at = ARGV[i]
    end
  end
  if ARGV[4] ~= '' and is_behind(ARGV[4]) then at = ARGV[4] end
  redis.call('HSET', state, 'at', at, 'by', ARGV[1], 'till', text(now + lease))
  if #ARGV == 4 then redis.call('HSET', state, 'heard', listens(ARGV[1]) and 1 or 0) end
end

local others, count, there = '', 0, false
for channel in string.gmatch(known[5] or '', '%S+') do
  there = there or channel == ARGV[1]
  if channel ~= ARGV[1] and count < 7 then others, count = others .. channel .. ' ', count + 1 end
end
if there ~= (not mine and lease > 0) then
  redis.call('HSET', state, 'next', there and others or ARGV[1] .. ' ' .. others)
end
for channel in string.gmatch(mine and lease == 0 and others or '', '%S+') do
  local heard = redis.pcall(publish, channel, 'feed ' .. stream)
  if type(heard) == 'number' and heard > 0 then break end
end

-- The stream was deleted: no event is in flight that others wait for. If the budget does not cover all keys, the
-- rest are freed when the stream is empty again.
local orphans = known[6]
if #ARGV == 4 and redis.call('XLEN', stream) == 0 then
  local from = '-'
  repeat
    local one = redis.call('ZRANGE', line, from, '+', 'BYLEX', 'LIMIT', 0, 1)[1]
    orphans = one and budget <= 0
    if one and not orphans then
      budget = budget - 1024 - free(stream, line, string.sub(one, 1, 16))
      from = '(' .. string.sub(one, 1, 16) .. ':'
    end
  until not one or orphans
  if orphans then
    redis.call('HSET', state, 'orphans', 1)
  elseif known[6] then
    redis.call('HDEL', state, 'orphans')
  end
end

redis.call('PEXPIRE', state, ARGV[3])
redis.call('PEXPIRE', line, ARGV[3])
local waiting = redis.pcall('ZCARD', line)
waiting = type(waiting) == 'number' and waiting or 0
if waiting > 0 then waiting = math.max(0, waiting - redis.call('XLEN', stream)) end

-- These events are copies of those in the history. A full Redis gets more only when the members have taken all
-- that they can. Events that wait for their key are soon taken, unless no key has advanced for a second: such
-- keys are blocked, by a retry for example, and up to 8 MiB may wait for them while the other keys go on.
local pause = orphans
if full and not pause then
  local held = redis.pcall('XPENDING', stream, 'evbus')
  pause = redis.call('XLEN', stream) > (held[1] or 0)
  if not pause and waiting > 0 then
    local age = now - string.match(held[3] or '0', '^%d+')
    pause = age >= 0 and age < 1000 or
        (tonumber(redis.pcall('MEMORY', 'USAGE', line, 'SAMPLES', 1000)) or math.huge) >= 8388608
  end
end
return {mine and lease > 0 and 1 or 0, at, waiting, mine and 0 or left, pause and 1 or nil}
