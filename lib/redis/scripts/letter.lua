-- Settles a dead letter: puts its event back to the group that failed, or drops it.
--
-- KEYS   the letters that are settled, the history's stream, its state; and to put the event back
--        the group's stream, the registry of groups, and what waits for its key there (line.lua)
-- ARGV   the letter's id, a name for this call, time to live of the first key (ms); and to put the
--        event back its channel, the group, the event's id, its position or "", its envelope or ""
--        (the letter does not have all of it), and its key or "" (the last key of KEYS is not used)
-- reply  1 (done, by this call), 0 (settled before), -1 (there is no such group any more) or
--        -2 (the event is neither in the letter nor in the history)
--
-- The first key is a hash: the letter's id -> when it was settled (ms), and the name of the call that
-- did so. The field "" has a cursor for tidying up. Letters themselves stay in the history, because its readers
-- count what is missing there. The same call may come twice, if its answer was lost.

local settled, stream, state, note = KEYS[1], KEYS[2], KEYS[3], nil
-- with oldest, line, oom

local before = redis.call('HGET', settled, ARGV[1])
if before then return string.match(before, '%S+$') == ARGV[2] and 1 or 0 end

-- The history may still have the event as it was published.
local at, event = ARGV[7], ARGV[8]
if event then
  local channel, group, id = ARGV[4], ARGV[5], ARGV[6]
  local groups = ' ' .. (redis.call('HGET', KEYS[5], channel) or '')
  if not string.find(groups, ' ' .. group .. '=', 1, true) then return -1 end
  local kept = at ~= '' and redis.call('XRANGE', stream, at, at)[1]
  if kept and kept[2][2] == channel and string.find(kept[2][4], '"' .. id .. '"', 1, true) then
    event = kept[2][4]
  end
  if event == '' then return -2 end
end

-- If a right is missing, that shows here, before anything has happened.
allow_oom(settled)
redis.call('HSET', settled, '', redis.call('HGET', settled, '') or '0')
if event then
  give(KEYS[4], KEYS[6], ARGV[9], event, string.match(at, '%d+$') or 0)
  local left = redis.call('PTTL', KEYS[4])
  if ARGV[9] ~= '' and left > 0 then redis.call('PEXPIRE', KEYS[6], left) end
end

-- Positions go on from the newest one if the server's clock is set back.
local clock, known = redis.call('TIME'), redis.pcall('HMGET', state, 'last', 'oldest')
local last = known[1] or '0-0'
local now = math.max(clock[1] * 1000 + math.floor(clock[2] / 1000), time_of(last))
redis.call('HSET', settled, ARGV[1], string.format('%.0f ', now) .. ARGV[2])

-- When all that the history has is newer than a note, the letter is gone, and the note can go, too.
-- Other processes may have a longer history.ttl than this one: the notes live as long as the history.
note = known[2]
local first = oldest(number_of(last))
local since = first ~= '' and time_of(first) or now - ARGV[3]
local some = redis.pcall('HSCAN', settled, redis.call('HGET', settled, '') or '0', 'COUNT', 64)
for i = 1, #(some[2] or ''), 2 do
  local at = tonumber(string.match(some[2][i + 1], '^(%d+) '))
  if at and at < since then redis.pcall('HDEL', settled, some[2][i]) end
end
redis.pcall('HSET', settled, '', some[1] or '0')
local left = redis.pcall('PTTL', stream)
left = type(left) == 'number' and math.max(left, redis.call('PTTL', settled)) or 0
redis.pcall('PEXPIRE', settled, string.format('%.0f', math.max(left, ARGV[3])))
return 1
