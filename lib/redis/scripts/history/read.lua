-- Reads entries from a position on, or back from it.
--
-- KEYS   stream, state
-- ARGV   start position, -1 (back) or 1, end position, maximum entries, maximum bytes, optionally bus.role and the
--        arguments of filter.lua, and after them the size of the longest envelope to return (0: any) and the
--        maximum bytes to return
--        Reading forward, the start "#ms-number" is the event with that number, stored at that time or later. Events
--        that are left out then count as entries too, so the caller knows where the page ends before it arrives. If
--        the event cannot be found cheaply, the page is empty.
-- reply  {"more" or "end", epoch, last position, entries before this stream was made (only if the first entry is not
--        the next), position, channel, envelope, position, ...}
--        If the start is only a time, that count is -1 if the entry before the page is still stored, or minus that
--        entry's time if it has expired.
--        Reading back: {"more" or "end", "", the oldest position left out or "0-0", 0, ...}
--        Reading forward, only the filter's patterns apply. Consecutive events that it leaves out share one row, so
--        that the caller still notices a gap: last position, "", first position. If the position to begin with is
--        inclusive, the first entry is never left out. Nor is an entry whose position is listed among the patterns.
--        A longer envelope ends the page, which then begins with "large" and has the size in place of that envelope.
--
-- It returns at least one entry, however large. A bundle's events are returned one by one; reading back, a call never
-- ends inside a bundle. Events that are left out count towards the bytes, which bounds the time of a call.
-- A read whose patterns match few entries skips blocks that earlier reads have summarized (summary_fields.lua).

local stream, state, note = KEYS[1], KEYS[2], nil
local from, back, till = ARGV[1], tonumber(ARGV[2]) < 0, ARGV[3]
local most, room, read_only, filter_at = tonumber(ARGV[4]), tonumber(ARGV[5]), ARGV[6] == 'observer', 7
local longest, has_withheld = tonumber(ARGV[filter_at + 6] or 0), false
local reply_room, by_number = tonumber(ARGV[filter_at + 7] or room), string.sub(from, 1, 1) == '#'
--@include includes/ids.lua
--@include history/includes/oldest.lua
--@include includes/unfold.lua
--@include includes/filter.lua

local row = (back and redis.pcall or redis.call)('HMGET', state, 'epoch', 'last', 'oldest', 'large', 'bundled', 'gone')
local epoch, last, newest_large, bundled = row[1] or '', row[2] or '0-0', tonumber(row[4] or 0), row[5] or ''
local total, before = number_of(last), tonumber(string.match(from, '%d+$') or '0')
if string.sub(from, 1, 1) ~= '(' then before = math.max(0, before - 1) end
note = row[3]
local first = back and not row.err and oldest(total, read_only) or ''
local reply = back and {'end', '', '0-0', 0} or {'end', epoch, last, 0}
local at, spent, seen, returned = 4, 0, 0, 0 -- the reply's length, bytes read, entries read, events in the reply

-- Reading back, a range before the first entry is never requested: Redis would look through the whole stream. That
-- still happens for users who may only read back, because they may not be able to find the first entry.
local function is_before_all()
  local ms, n = string.match(from, '(%d+)%-?(%d*)')
  if first == '' or not ms then return from == '-' end
  ms, n = ms - time_of(first), (tonumber(n) or math.huge) - number_of(first)
  return ms < 0 or ms == 0 and (n < 0 or n == 0 and string.sub(from, 1, 1) == '(')
end

-- The events of a bundle that lie between the positions, at most as many as are asked for; and whether
-- there are more. All events of a bundle have the time of its entry.
local function events_in(entry)
  local id, event = entry[1], entry[2][HISTORY.event] or ''
  local low, high = number_of(id) - entry[2][HISTORY.count] + 1, number_of(id)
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

local function spend(channel, event)
  local size = #channel + #event + 64
  room, spent = room - size, spent + size
  return size
end

local function is_wanted(entry)
  if not back and (known_patterns[entry[1]] or seen == 0 and string.sub(from, 1, 1) ~= '(') then return true end
  return (entry[2][HISTORY.channel] or '') ~= '' and wants_channel(entry[2][HISTORY.channel]) and
      wants_text(entry[2][HISTORY.event] or '')
end

local run_end -- the last row's number, if that row is of events left out
local function leave_out(entry)
  spend(entry[2][HISTORY.channel] or '', entry[2][HISTORY.event] or '')
  if back then
    reply[3] = first_of(entry)
    return true
  end
  local number = number_of(entry[1])
  if run_end ~= number - (entry[2][HISTORY.count] or 1) then
    reply[at + 2], reply[at + 3], at = '', first_of(entry), at + 3
  end
  reply[at - 2], run_end = entry[1], number
  if by_number then most = most - (entry[2][HISTORY.count] or 1) end
  return true
end

local function add_event(position, channel, event)
  if not back or wants(channel, event) then
    reply[at + 1], reply[at + 2], reply[at + 3] = position, channel, event
    at, most, returned = at + 3, most - 1, returned + 1
    if longest > 0 and #event > longest then reply[at], has_withheld, room = tostring(#event), true, 0 end
  else
    reply[3] = position
  end
  reply_room = reply_room - spend(channel, event)
  if reply_room <= 0 then room = 0 end
end

-- Returns false if there is no room for more.
local function add_events(entry)
  local fields = entry[2]
  run_end = nil
  if not fields[HISTORY.count] then
    add_event(entry[1], fields[HISTORY.channel] or '', fields[HISTORY.event] or '')
    return true
  end
  local events, more = events_in(entry)
  for i = back and #events or 1, back and 1 or #events, back and -1 or 1 do
    if room <= 0 and not back then return false end
    add_event(events[i][1], fields[HISTORY.channel] or '', events[i][2])
  end
  return not more
end

-- The position to read back from may be inside a bundle, whose entry follows it. Returns whether the reply is full.
local function read_enclosing_bundle()
  if not (string.find(bundled, ' ') and string.find(from, '%d')) then return false end
  local entry = redis.pcall('XRANGE', stream, '(' .. string.gsub(from, '%(', ''), '+', 'COUNT', 1)[1]
  if entry and entry[2][HISTORY.count] and is_wanted(entry) then add_events(entry) end
  return most <= 0
end

--@include history/includes/summary_start.lua

-- Reads as many entries at once as are likely to fit, or two if some may be large. Returns whether more may follow.
local function read_pages()
  local page, largest_page = 1, newest_large > (first == '' and before or number_of(first) - 1) and 2 or 16
  while not (back and is_before_all()) do
    local entries = redis.call(back and 'XREVRANGE' or 'XRANGE', stream, from, till, 'COUNT', page)
    for i = 1, #entries do
      local entry = entries[i]
      if room <= 0 or most <= 0 or not (is_wanted(entry) and add_events or leave_out)(entry) then
        if early_pages then use_summaries(entries, i - 1) end
        return true
      end
      seen = seen + 1
    end
    if early_pages then use_summaries(entries, #entries) end
    if #entries < page then return false end
    from = '(' .. entries[page][1]
    if summaries and most > 0 and room > 0 then summaries.skip(entries[page][1]) end
    if most <= 0 or room <= 0 then return true end
    page = math.max(1, math.min(largest_page, math.floor(room * seen / spent),
                                math.ceil(most * seen / math.max(1, returned))))
  end
end

if by_number then
  --@include history/includes/find_number.lua
  from = newest_large <= before and find_number(split(from))
  if not from then return {'more', epoch, last, 0} end
end
if back and read_enclosing_bundle() or read_pages() then reply[1] = 'more' end
if summaries then summaries.finish(reply[1] == 'more') end
if has_withheld then reply[1] = 'large' end
local next_number = reply[5] and number_of(reply[reply[6] == '' and 7 or 5]) or total + 1
if not back and next_number ~= before + 1 then
  local top, _, begun = oldest(total, read_only)
  local expired_ms = row[6] and number_of(row[6]) == next_number - 1 and time_of(row[6])
  local older_ms = top ~= '' and number_of(top) < next_number and 1 or expired_ms
  reply[4] = before == 0 and older_ms and -older_ms or begun
end
return reply
