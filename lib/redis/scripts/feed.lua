-- Gives a group with a pattern the events that match it, each once and in order. One bus at a time brings
-- them. It also lists the group for publishers (patterns.lua), which are then usually first.
--
-- KEYS   the group's stream, its state, what waits for its key (line.lua), the state of the history,
--        the registry, the history's stream
-- ARGV   the bus's own channel, for how long it brings them from now on (ms; 0: no more), time to live of the
--        keys (ms), "" or a position up to which it has brought all that there are,
--        the group's name, the channel prefix, the pattern, its option key, the channel that notifies publishers,
--        {position, key or "", event}...
-- reply  {1 (it brings them) or 0 (another bus does), up to which position the group was given events, how
--        many wait for their key, how long the other bus may be silent from now on (ms)}, and a fifth item, 1,
--        if the bus must send no events until a later call replies without it. A sixth has losses to report: the
--        two times of `lost` (refill.lua) or "0 0", and perhaps the two of `unstored` (fence.lua)
--
-- The state is a hash: at (that position), by (the bus: its channel), till (when another one may do it, in ms),
-- heard (1: Redis knew then that the bus listens), and next (the channels of up to eight others, the latest
-- first: one of them hears of it when the bus ends). It has orphans while keys of a deleted stream are still
-- to be freed.

-- with budget, clock, line, listens, oom, position
local stream, state, line = KEYS[1], KEYS[2], KEYS[3]
local known = redis.call('HMGET', state, 'at', 'by', 'till', 'heard', 'next', 'orphans', 'skipped', 'base',
                         'key', 'lost', 'unstored')
local lease = tonumber(ARGV[2])
local history = redis.call('HMGET', KEYS[4], 'last', 'fanned', 'unstored')
local last, has_events = history[1] or '0-0', #ARGV > 9
local group = {at = known[1] or last, skipped = known[7], base = tonumber(known[8] or 0)}
local left = (known[3] or 0) - now
local full = is_oom(redis.pcall('HSETNX', state, 'at', group.at))
if full then allow_oom(state) end

-- Returns false if the list has no room for the group. Publishers declare three keys for each.
local function list_group()
  local prefix, pattern = ARGV[6], ARGV[7]
  local head = string.match(pattern, '^glob:([^*?[\\]*)') or string.match(pattern, '^[^*>]*')
  local row = string.gsub(table.concat({ARGV[5], prefix .. head, prefix, pattern}, '\t'), '=', '\1') .. '\n'
  local list = redis.call('HGET', KEYS[5], '(patterns)') or ''
  if not string.find('\n' .. list, '\n' .. row, 1, true) then
    if select(2, string.gsub(list, '\n', '')) >= 256 or string.find(prefix, '%c') then return false end
    redis.call('HSET', KEYS[5], '(patterns)', list .. row)
    redis.pcall(publish, ARGV[9], '')
  elseif known[9] then
    return true
  end
  group.skipped = last
  redis.call('HSET', state, 'skipped', last)
  return true
end

-- Databases share their channels, so the bus also hears events that another history has stored. An event is this
-- history's if its entry is from the same node. If retention may have removed the entry, its number has to be one of
-- those that the group has missed.
local entry, first, asked
local function is_stored_here(position, event)
  if not entry or is_after(position, entry[1]) or is_after(asked, position) then
    local found = redis.pcall('XRANGE', KEYS[6], position, '+', 'COUNT', 1)
    if found.err then return not is_after(position, last) end
    entry, asked = found[1], position
  end
  local ms, n = split(position)
  local next_number = number_of(last) + 1
  if entry then
    local entry_ms, entry_n = split(entry[1])
    next_number = entry_n - (entry[2][6] or 1) + 1
    if ms == entry_ms and n >= next_number then
      return not event or string.sub(event, 1, 25) == string.sub(entry[2][4] or '', 1, 25)
    end
    first = first or redis.call('XRANGE', KEYS[6], '-', '+', 'COUNT', 1)[1][1]
  end
  local is_trimmed = entry and entry[1] == first or not entry and not is_after(position, last)
  return is_trimmed and n < next_number and (n > number_of(group.at) or next_number <= number_of(group.at))
end

local mine = known[2] == ARGV[1] or left <= 0 or left > 600000 or
    known[4] == '1' and listens(known[2]) == false
local is_listed = not has_events and list_group()
if is_listed and (mine or not known[9]) then
  local option = string.gsub(ARGV[8], '^%a+', string.lower)
  redis.call('HSET', state, 'key', option, 'ttl', ARGV[3])
end
local lost = mine and lease > 0 and known[10]
if lost then redis.call('HDEL', state, 'lost') end
if mine then
  for i = 10, #ARGV, 3 do
    if is_after(ARGV[i], group.at) and is_stored_here(ARGV[i], ARGV[i + 2]) then
      give(stream, line, ARGV[i + 1], ARGV[i + 2], move(group, ARGV[i]))
    end
  end
  if ARGV[4] ~= '' and is_after(ARGV[4], group.at) and (ARGV[4] == last or is_stored_here(ARGV[4])) then
    move(group, ARGV[4])
  end
  if is_listed and is_current(group, fanned_from(history[2], last)) and is_after(last, group.at) then
    move(group, last)
  end
  redis.call('HSET', state, 'at', group.at, 'base', text(group.base), 'by', ARGV[1], 'till', text(now + lease))
  if not has_events then redis.call('HSET', state, 'heard', listens(ARGV[1]) and 1 or 0) end
end

-- A feeder reports unstored events by itself, unless the group has passed them before it began.
local times, position = string.match(history[3] or '', '^(%d+ %d+) (%S+)$')
if times and times ~= known[11] and mine and (lease > 0 or known[2] == ARGV[1]) then
  redis.call('HSET', state, 'unstored', times)
  if known[1] and known[2] ~= ARGV[1] and is_after(group.at, position) then
    lost = (lost or '0 0') .. ' ' .. times
  end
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
if not has_events and redis.call('XLEN', stream) == 0 then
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
return {mine and lease > 0 and 1 or 0, group.at, waiting, mine and 0 or left,
        pause and 1 or lost and 0 or nil, lost or nil}
