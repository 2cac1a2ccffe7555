-- The part of read.lua that uses summaries (summary_fields.lua).
--
-- skip_summarized(position): the entry at this position was the last one read. Leaves out the entries after it, as far
-- as summaries show that none is wanted, and moves `from` past them.
--
--@reads at, back, block_of, first_of, is_after, is_permitted, known_patterns, length, number_of, oldest_number
--@reads parse_summary, pause_summary, prefix, restart_summary, state, stream, summary_field, till, total
--@reads wants_channel
--@assigns from, reply, room, run_end

local LOOKUP_BYTES, TYPE_BYTES = 512, 128 -- what these count for in `room`, which bounds the time of a call
local SEARCHES_MOST = 16 -- more searches in a summary take longer than checking each of its types

local may_skip, examined = true, nil -- the last block whose summary was examined

-- A summary with a wanted type contains one of the needles. The blocks `sought` have a position that the patterns list.
local needles, sought = {}, {}
for pattern in pairs(known_patterns) do
  local is_glob = string.sub(pattern, 1, 5) == 'glob:'
  needles[#needles + 1] = is_glob and '\n' or string.match('\n' .. pattern .. '\n', '^[^*>]*')
  if not back and string.find(pattern, '^%d+%-%d+$') then sought[block_of(number_of(pattern))] = true end
end

-- Returns where the first line begins that may be a wanted type, or nil.
local function find_needle(text)
  if #needles > SEARCHES_MOST then return 1 end
  local earliest
  for _, needle in ipairs(needles) do
    local found = string.find(text, needle, 1, true)
    if found then earliest = math.min(found, earliest or found) end
  end
  return earliest
end

local function has_wanted_type(text)
  local found = find_needle(text)
  for name in string.gmatch(found and string.sub(text, found) or '', '\n([^\n]+)') do
    room = room - TYPE_BYTES
    if wants_channel(prefix .. name) then return true end
  end
  return false
end

-- A forward read must show an entry that was deleted after it was summarized as a gap. No entry was deleted if the
-- stream has one for each number. Otherwise only Redis 7.0 and later can tell.
local newest_deleted = (back or length == total - oldest_number + 1) and '0-0' or nil
local function is_intact_after(position)
  if newest_deleted == nil then
    --@include includes/xinfo.lua
    newest_deleted = is_permitted('XINFO', 'STREAM', stream) and
        by_name(redis.pcall('XINFO', 'STREAM', stream))['max-deleted-entry-id'] or false
  end
  return newest_deleted and not is_after(newest_deleted, position)
end

-- Returns the far end of the summary of the block `examined`, if the read can skip there from this position. Unless
-- the position was just read, the summary must begin exactly there.
local function far_end(position, was_read)
  local text = redis.call('HMGET', state, summary_field(examined))[1] or ''
  local low, high = parse_summary(text, prefix)
  room = room - #text - LOOKUP_BYTES
  if not low or block_of(number_of(low)) ~= examined then return nil end
  local is_inside = was_read and not is_after(low, position) and not is_after(position, high)
  if not is_inside and position ~= (back and high or low) then return nil end
  if back and (number_of(low) < oldest_number or till ~= '-' and is_after(till, low)) then return nil end
  local is_needed = not back and (sought[examined] or known_patterns[high]) or has_wanted_type(text)
  if not is_needed then return back and low or high end
  pause_summary(back and low or high)
end

local function skip_summarized(start)
  local start_block = block_of(number_of(start))
  if not may_skip or start_block == examined or not (back or run_end) then return end
  examined = start_block
  local position, room_before = start, room
  local target = is_intact_after(start) and far_end(start, true)
  while target do
    position, examined = target, examined + (back and -1 or 1)
    target = room > 0 and far_end(position, false)
  end

  -- If the stream lacks the entry to skip to, the summaries may be those of a stream that has been replaced.
  local entry = position ~= start and
      redis.call(back and 'XREVRANGE' or 'XRANGE', stream, position, position, 'COUNT', 1)[1]
  if not entry then
    room, may_skip = room_before, position == start
    return
  end
  if back then reply[3] = first_of(entry) else reply[at - 2], run_end = position, number_of(position) end
  from, room = '(' .. position, room - #(entry[2][HISTORY.event] or '')
  restart_summary(entry)
end
