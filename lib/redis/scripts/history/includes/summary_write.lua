-- The part of read.lua that writes summaries (summary_fields.lua).
--
-- summarize(entries, count): the first `count` entries are the next ones that the read has scanned.
-- restart_summary(entry): the read has skipped to this entry.
-- pause_summary(position): the entries from here to this position have a summary already.
-- finish_summary(has_more): saves the rest. `has_more`: another call will continue the read.
--
--@reads BLOCK_NUMBERS, PRUNED_MOST, back, block_of, is_after, is_permitted, newest_large, number_of, oldest_number
--@reads parse_summary, prefix, read_only, spent, state, stream, summary_field, summary_range, till

local LARGEST_SHARE = 0.03 -- of the memory that the summarized entries take
local ENTRY_OVERHEAD, FIELD_OVERHEAD = 16, 96 -- bytes in Redis: at least, and at most

local may_write = not read_only and is_permitted('HSET', state, 'f', '1')
local oversized = 0 -- summaries in a row

-- The run of consecutive entries that is being summarized: its block, channels and bytes, and its first and last
-- position in the order of reading. The next entry continues it if it joins at the number `link`.
local block, channels, bytes, near, far, link, far_bytes
local paused_until

-- Most allocators have four sizes to each power of two.
local function memory_for(text)
  local size, step = #text + 8, 16
  while 8 * step < size do step = 2 * step end
  return size + -size % step + FIELD_OVERHEAD
end

-- Returns the summary of the run, merged with the stored one if they overlap, and the bytes that it describes.
-- Returns nothing if the run adds nothing, or has a type that does not fit the format.
local function merge_with(stored)
  local low, high, size, names, is_listed = back and far or near, back and near or far, bytes, {}, {}
  local old_low, old_high, old_size = parse_summary(stored, prefix)
  local is_own = old_low and block_of(number_of(old_low)) == block
  if is_own and not is_after(low, old_high) and not is_after(old_low, high) then
    local starts_earlier, ends_later = is_after(old_low, low), is_after(high, old_high)
    if not starts_earlier and not ends_later then return end
    size = (low == old_high or high == old_low) and size + old_size or math.max(size, old_size)
    low, high = starts_earlier and low or old_low, ends_later and high or old_high
    for name in string.gmatch(stored, '\n([^\n]+)') do names[#names + 1], is_listed[name] = name, true end
  end
  local name_at = #prefix + 1
  for channel in pairs(channels) do
    local name = string.sub(channel, name_at)
    if name == '' or string.find(name, '\n', 1, true) then return end
    if not is_listed[name] then names[#names + 1] = name end
  end
  return string.format('%s %s %.0f %d\n', low, high, size, #prefix) .. table.concat(names, '\n') .. '\n', size
end

-- The call stops writing if Redis refuses, if the heartbeats are behind with pruning, or if the types need too much
-- room, which would make each read pay for summaries that are never stored.
local function save_run()
  if not may_write or near == far then return end
  local stored = redis.call('HMGET', state, summary_field(block), 'summaries')
  local text, size = merge_with(stored[1] or '')
  if not text then return end
  oversized = memory_for(text) > LARGEST_SHARE * size and oversized + 1 or 0
  local lowest, highest = summary_range(stored[2])
  may_write = oversized < 3 and lowest >= block_of(oldest_number) - PRUNED_MOST
  if not may_write or oversized > 0 then return end
  local range = string.format('%.0f %.0f', math.min(lowest, block), math.max(highest, block))
  may_write = type(redis.pcall('HSET', state, summary_field(block), text, 'summaries', range)) == 'number'
end

local function is_paused_at(position)
  if back then return is_after(position, paused_until) end
  return is_after(paused_until, position)
end

local function summarize(entries, count)
  if paused_until and count > 0 and is_paused_at(entries[count][1]) then
    link = nil
    return
  end
  for i = 1, may_write and count or 0 do
    local position, fields = entries[i][1], entries[i][2]
    local channel, number = fields[HISTORY.channel] or '', number_of(position)
    local size = #channel + #(fields[HISTORY.event] or '') + ENTRY_OVERHEAD
    local joint, next_link = number - (fields[HISTORY.count] or 1), number
    if back then joint, next_link = next_link, joint end
    if joint == link then channels[channel], far, bytes = true, position, bytes + (back and far_bytes or size) end
    if joint ~= link or next_link - next_link % BLOCK_NUMBERS ~= block * BLOCK_NUMBERS then
      save_run()
      block, channels, bytes, near, far = block_of(next_link), {[channel] = true}, 0, position, position
    end
    link, far_bytes = next_link, size
  end
end

local function restart_summary(entry)
  link = nil
  summarize({entry}, 1)
end

local function pause_summary(position) paused_until = position end

-- A small part of a block would exceed its share of memory. So the call reads on to the end of the block, within a
-- quarter more bytes. It always reads the entry with which the next call begins, so that their summaries join.
local function finish_summary(has_more)
  local last_block, allowance = block, spent / 4
  local page = newest_large >= oldest_number and 1 or 16
  while has_more and may_write and link and link >= oldest_number and block == last_block and allowance > 0 do
    local entries = redis.call(back and 'XREVRANGE' or 'XRANGE', stream, '(' .. far, till, 'COUNT', page)
    summarize(entries, #entries)
    for _, entry in ipairs(entries) do allowance = allowance - #(entry[2][HISTORY.event] or '') - 64 end
    has_more = #entries == page
  end
  save_run()
end
