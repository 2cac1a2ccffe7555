-- The part of settle_letter.lua that lets a retried event overtake a newer one with its key.
--
-- overtake(stream, line, key, position): the retried event, which has this position, waits in the line. If the
-- key's entry in the stream is newer and has never been attempted, it moves to the line, and the first event of
-- the line takes its place.
--
-- A stream cannot replace an entry, and deleting an unread one corrupts the group's counters (purge.lua). So all
-- undelivered entries are read and added again in their order. Nothing happens if they are too many for one call,
-- or if the user lacks a member's permissions.
--
--@reads free, give, is_after, number_of
--@assigns budget

--@include group/includes/delivered.lua
local MOST_ENTRIES, READER = 1000, '(overtake)'

local function position_of(entry)
  return string.match(string.sub(entry[2][JOB.event], -64), '"position":"(%d+%-%d+)"}$')
end

-- Returns the number of undelivered entries and the one with this key, or nothing.
local function find_undelivered(stream, key)
  local id, found = last_delivered(stream), nil
  if not id then return end
  for count = 0, MOST_ENTRIES do
    local entry = redis.call('XRANGE', stream, '(' .. id, '+', 'COUNT', 1)[1]
    if not entry then return count, found end
    id, found, budget = entry[1], entry[2][JOB.key] == key and entry or found, budget - #entry[2][JOB.event]
    if budget <= 0 then return end
  end
end

-- None of these commands changes anything.
local function may_move_entries(stream, line)
  local function may(...)
    local reply = redis.pcall(...)
    return type(reply) ~= 'table' or not reply.err
  end
  return may('XACK', stream, 'evbus', '0-1') and may('XDEL', stream, '0-1') and may('ZRANGE', line, 0, 0) and
      may('ZREMRANGEBYSCORE', line, -1, -1) and may('XGROUP', 'DELCONSUMER', stream, 'evbus', READER)
end

local function overtake(stream, line, key, position)
  local count, newer = find_undelivered(stream, key)
  local newer_position = newer and newer[2][JOB.deliveries] == '0' and position_of(newer)
  if not (newer_position and is_after(newer_position, position) and may_move_entries(stream, line)) then return end
  local read = redis.pcall('XREADGROUP', 'GROUP', 'evbus', READER, 'COUNT', count, 'STREAMS', stream, '>')
  if not read or not read[1] then return end
  local unpack = table.unpack or unpack -- Lua 5.4, which some servers have, or 5.1
  for _, entry in ipairs(read[1][2]) do
    if entry[1] == newer[1] then
      give(stream, line, key, entry[2][JOB.event], number_of(newer_position))
      free(stream, line, key)
    else
      redis.call('XADD', stream, '*', unpack(entry[2]))
    end
    redis.call('XACK', stream, 'evbus', entry[1])
    redis.call('XDEL', stream, entry[1])
  end
  redis.call('XGROUP', 'DELCONSUMER', stream, 'evbus', READER)
end
