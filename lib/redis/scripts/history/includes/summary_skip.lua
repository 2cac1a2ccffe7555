-- The part of read.lua that finds how far summaries (summary_fields.lua) let it skip.
--
-- find_skip(start, room): the entry at `start` was the last one read, and the call has `room` bytes left. Returns the
-- entry up to which none is wanted, or nil; the room that is then left; and, if the search has ended at a summary that
-- may have a wanted entry, that summary's far end.
--
--@reads back, block_of, is_after, is_permitted, known_patterns, length, match_summary, number_of, oldest_number
--@reads parse_summary, prefix, state, stream, summary_field, till, total

local LOOKUP_BYTES = 512 -- what fetching a summary counts for in `room`, besides its length

local may_skip, examined = true, nil -- the last block whose summary was examined

local sought = {} -- the blocks with a position that the patterns list
for pattern in pairs(back and {} or known_patterns) do
  if string.find(pattern, '^%d+%-%d+$') then sought[block_of(number_of(pattern))] = true end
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

-- Returns what examining the block's summary has cost. If the summary continues from this position, also returns its
-- far end, and whether the read needs its entries. Unless the position was just read, it must begin exactly there.
local function examine(block, position, was_read)
  local text = redis.call('HMGET', state, summary_field(block))[1] or ''
  local low, high, _, has_digests = parse_summary(text, prefix)
  local cost = #text + LOOKUP_BYTES
  if not low or block_of(number_of(low)) ~= block then return cost end
  local is_inside = was_read and not is_after(low, position) and not is_after(position, high)
  if not is_inside and position ~= (back and high or low) then return cost end
  if back and (number_of(low) < oldest_number or till ~= '-' and is_after(till, low)) then return cost end
  if not back and (sought[block] or known_patterns[high]) then return cost, high, true end
  local is_needed, match_cost = match_summary(text, has_digests)
  return cost + match_cost, back and low or high, is_needed
end

-- Returns the last position that the read can skip, the room that is left, and the far end of a needed summary.
local function follow_summaries(start, room)
  local position, was_read = start, true
  repeat
    local cost, far_end, is_needed = examine(examined, position, was_read)
    room = room - cost
    if is_needed or not far_end then return position, room, far_end end
    position, was_read, examined = far_end, false, examined + (back and -1 or 1)
  until room <= 0
  return position, room
end

local function find_skip(start, room)
  local start_block = block_of(number_of(start))
  if not may_skip or start_block == examined then return nil, room end
  examined = start_block
  if not is_intact_after(start) then return nil, room end
  local position, room_left, needed_until = follow_summaries(start, room)
  if position == start then return nil, room, needed_until end

  -- If the stream lacks the entry to skip to, the summaries may be those of a stream that has been replaced.
  local entry = redis.call(back and 'XREVRANGE' or 'XRANGE', stream, position, position, 'COUNT', 1)[1]
  may_skip = entry ~= nil
  return entry, entry and room_left - #(entry[2][HISTORY.event] or '') or room, needed_until
end
