-- Settles a dead letter: puts its event back to the group that failed, or drops it.
--
-- KEYS   the seven of unread.lua; and to put the event back the group's stream, the registry of groups, and what
--        waits for its key there (line.lua)
-- ARGV   the letter's id, a name for this call, time to live of the notes (ms), the letter's time (ms) if it was
--        stored when it was published or 0; and to put the event back its channel, the group, the event's id, its
--        position or "", its envelope or "" (the letter does not have all of it), and its key or "" (the last key of
--        KEYS is not used)
-- reply  1 (done, by this call), 0 (settled before), -1 (there is no such group any more) or
--        -2 (the event is not in the letter, the store or the history)
--
-- The letter leaves the store but stays in the history, whose readers count what is missing there. A note hides it
-- from older tools, and recognizes a call that is repeated because its reply was lost. A letter that retention has
-- removed can still be settled by a subscriber that has kept it.

local note
-- with store, oldest, line
local id = ARGV[1]

local before = redis.call('HGET', notes, id)
if before then return string.match(before, '%S+$') == ARGV[2] and 1 or 0 end
if tonumber(ARGV[4]) > (total('floor') or math.huge) and not redis.call('HGET', letters, 'i ' .. id) then return 0 end

-- The history may still have the event as it was published.
local at, event = ARGV[8], ARGV[9]
if event then
  local channel, group = ARGV[5], ARGV[6]
  local groups = ' ' .. (redis.call('HGET', KEYS[9], channel) or '')
  if not string.find(groups, ' ' .. group .. '=', 1, true) then return -1 end
  local kept = at ~= '' and redis.call('XRANGE', stream, at, at)[1]
  if kept and kept[2][2] == channel and string.find(kept[2][4], '"' .. ARGV[7] .. '"', 1, true) then
    event = kept[2][4]
  else
    event = redis.call('HGET', letters, 'o ' .. id) or event
  end
  if event == '' then return -2 end
end

-- If a permission is missing, that shows here, before anything has happened.
allow_oom(notes)
notice_notes()
redis.call('HSET', notes, '', redis.call('HGET', notes, '') or '00')
if event then
  give(KEYS[8], KEYS[10], ARGV[10], event, tonumber(string.match(at, '%d+$') or 0))
  local left = redis.call('PTTL', KEYS[8])
  if ARGV[10] ~= '' and left > 0 then redis.call('PEXPIRE', KEYS[10], left) end
end

-- Positions go on from the newest one if the server's clock is set back.
local known = redis.pcall('HMGET', state, 'last', 'oldest')
local last = known[1] or '0-0'
local time = math.max(now, time_of(last))
redis.call('HSET', notes, id, whole(time) .. ' ' .. ARGV[2])

-- A user without +hdel cannot change the store. Members then remove the letter, as they do for an older tool.
local may_remove = type(redis.pcall('HDEL', letters, '\n')) == 'number'
if may_remove then remove_settled(id, ARGV[2]) end

-- When all that the history has is newer than a note, the letter is gone from it, and the note can go, too.
-- Other processes may have a longer history.ttl than this one: the notes live as long as the history.
note = known[2]
local first = oldest(number_of(last))
local since = first ~= '' and time_of(first) or time - ARGV[3]
local cursor = string.sub(redis.call('HGET', notes, ''), 2)
local some = may_remove and redis.pcall('HSCAN', notes, cursor, 'COUNT', 64) or {}
for i = 1, #(some[2] or ''), 2 do
  local other, text = some[2][i], some[2][i + 1]
  if tonumber(string.match(text, '^(%d+) ') or since) < since and not remove_settled(other, text) then
    redis.call('HDEL', notes, other)
  end
end
redis.pcall('HSET', notes, '', may_remove and '0' .. (some[1] or '0') or '0')
local left = redis.pcall('PTTL', stream)
left = type(left) == 'number' and math.max(left, redis.call('PTTL', notes)) or 0
redis.pcall('PEXPIRE', notes, whole(math.max(left, ARGV[3])))
return 1
