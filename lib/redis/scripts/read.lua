-- Reads entries from a position on, or back from it.
--
-- KEYS   stream, state
-- ARGV   position to begin with, -1 (back) or 1, position to end with, most entries, most bytes,
--        optionally bus.role and the arguments of filter.lua
-- reply  {"more" or "end", epoch, last position, entries before this stream was made (only where
--        the first entry is not the next), position, channel, envelope, position, ...}
--        Reading back: {"more" or "end", "", the oldest position left out or "0-0", 0, ...}
--        Reading forward, only the filter's patterns apply. Consecutive events that it leaves out
--        share one row, so that the caller still notices a gap: last position, "", first position.
--        If the position to begin with is inclusive, the first entry is never left out.
--
-- It stops at the bytes, too, for events may be large, but tells one entry at least. A bundle is told
-- event by event, those that lie between the positions; reading back, in one piece. Events that are
-- left out count towards the bytes, which bounds the time of a call.

local stream, state, note = KEYS[1], KEYS[2], nil
local from, back, till = ARGV[1], tonumber(ARGV[2]) < 0, ARGV[3]
local read_only, filter_at = ARGV[6] == 'observer', 7
-- with oldest, unfold, filter

local most, room = tonumber(ARGV[4]), tonumber(ARGV[5])
local get = back and redis.pcall or redis.call
local known = get('HMGET', state, 'epoch', 'last', 'oldest', 'large', 'bundled')
local epoch, last = known[1] or '', known[2] or '0-0'
local total, before = number_of(last), tonumber(string.match(from, '%d+$') or '0')
if string.sub(from, 1, 1) ~= '(' then before = math.max(0, before - 1) end
local reply = back and {'end', '', '0-0', 0} or {'end', epoch, last, 0}
note = known[3]
local first = back and not known.err and oldest(total, read_only) or ''

-- Reading back, nothing is asked for that lies before the first entry: Redis would look through the
-- whole stream. It does so for users who may only read back, for they may not know the first entry.
local function is_before_all()
  local ms, n = string.match(from, '(%d+)%-?(%d*)')
  if first == '' or not ms then return from == '-' end
  ms, n = ms - time_of(first), (tonumber(n) or math.huge) - number_of(first)
  return ms < 0 or ms == 0 and (n < 0 or n == 0 and string.sub(from, 1, 1) == '(')
end

-- The events of an entry that lie between the positions, at most as many as are asked for; and whether
-- there are more. All events of a bundle have the time of its entry.
local function events_in(entry)
  local id, event = entry[1], entry[2][4] or ''
  if not entry[2][6] then return {{id, event}} end
  local low, high = number_of(id) - entry[2][6] + 1, number_of(id)
  local function number_in(edge, inside)
    local open, ms, n = string.match(edge, '^(%(?)(%d+)%-(%d+)$')
    local later = ms and inside * (time_of(id) - ms)
    return later == 0 and n + (open == '' and 0 or inside) or
        later and later < 0 and inside * math.huge
  end
  low = math.max(low, number_in(back and till or from, 1) or low)
  high = math.min(high, number_in(back and from or till, -1) or high)
  local some = back and high or math.min(high, low + most - 1)
  return unfold(id, event, low, some), some < high
end

-- As many entries at once as are likely to fit; two where large events may come.
local large = tonumber(known[4] or 0) > (first == '' and before or number_of(first) - 1)
local at, page, spent, seen, told, entries = 4, 1, 0, 0, 0

local function spend(channel, event)
  local size = #channel + #event + 64
  room, spent = room - size, spent + size
end

local function is_wanted(entry)
  if not back and seen == 0 and string.sub(from, 1, 1) ~= '(' then return true end
  return (entry[2][2] or '') ~= '' and wants_channel(entry[2][2]) and wants_text(entry[2][4] or '')
end

local run_end -- the last row's number, if that row is of events left out
local function leave_out(entry)
  spend(entry[2][2] or '', entry[2][4] or '')
  if back then
    reply[3] = first_of(entry)
    return true
  end
  local number = string.match(entry[1], '-(%d+)') + 0
  if run_end ~= number - (entry[2][6] or 1) then
    reply[at + 2], reply[at + 3], at = '', first_of(entry), at + 3
  end
  reply[at - 2], run_end = entry[1], number
  return true
end

-- False: there is no room for more.
local function tell(entry)
  local channel, events, more = entry[2][2] or '', events_in(entry)
  run_end = nil
  for i = back and #events or 1, back and 1 or #events, back and -1 or 1 do
    local position, event = events[i][1], events[i][2]
    if room <= 0 and not back then return false end
    if not back or wants(channel, event) then
      reply[at + 1], reply[at + 2], reply[at + 3] = position, channel, event
      at, most, told = at + 3, most - 1, told + 1
    else
      reply[3] = position
    end
    spend(channel, event)
  end
  return not more
end

-- The position to read back from may be inside a bundle, whose entry is behind it.
if back and string.find(known[5] or '', ' ') and string.find(from, '%d') then
  local after = '(' .. string.gsub(from, '%(', '')
  local behind = redis.pcall('XRANGE', stream, after, '+', 'COUNT', 1)[1]
  if behind and behind[2][6] and is_wanted(behind) then tell(behind) end
  if most <= 0 then reply[1] = 'more' end
end
repeat
  if reply[1] == 'more' or back and is_before_all() then break end
  entries = redis.call(back and 'XREVRANGE' or 'XRANGE', stream, from, till, 'COUNT', page)
  for _, entry in ipairs(entries) do
    if room <= 0 or most <= 0 or not (is_wanted(entry) and tell or leave_out)(entry) then
      reply[1] = 'more'
      break
    end
    seen = seen + 1
  end
  if #entries == page and (most <= 0 or room <= 0) then reply[1] = 'more' end
  if #entries < page then break end
  from = '(' .. entries[page][1]
  page = math.max(1, math.min(large and 2 or 16, math.floor(room * seen / spent),
                              math.ceil(most * seen / math.max(1, told))))
until false

local follows = reply[5] and number_of(reply[reply[6] == '' and 7 or 5]) or total + 1
if not back and follows ~= before + 1 then
  local _, _, begun = oldest(total, read_only)
  reply[4] = begun
end
return reply
