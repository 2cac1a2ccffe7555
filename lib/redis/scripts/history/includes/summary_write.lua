-- The part of read.lua that writes summaries (summary_fields.lua).
--
-- summarize(entries, count): the first `count` entries are the next ones that the read has scanned.
-- restart_summary(entry): the read has skipped to this entry.
-- pause_summary(position): the entries from here to this position have a summary already.
-- finish_summary(has_more): saves the rest. `has_more`: another call will continue the read.
--
--@reads BLOCK_NUMBERS, DIGEST_DIGITS, PRUNED_MOST, back, block_of, digest_of, first_of, is_after, is_permitted
--@reads newest_large, number_of, oldest_number, parse_summary, prefix, read_only, spent, state, stream, summary_field
--@reads summary_range, till

local LARGEST_SHARE = 0.03 -- of the memory that the summarized entries take
local ENTRY_OVERHEAD, FIELD_OVERHEAD = 16, 96 -- bytes in Redis: at least, and at most
local COMPLETION_BYTES = 786432 -- a block with larger entries has room for types of 70 characters
local OVERSIZED_MOST = 3 -- summaries in a row

local may_write = not read_only and is_permitted('HSET', state, 'f', '1')
local oversized = 0 -- summaries in a row

-- The run of consecutive entries that is being summarized: its block, channels and bytes, and its first and last
-- position in the order of reading. The next entry continues it if it joins at the number `link`.
local block, channels, bytes, near, far, link, far_bytes
local paused_until

-- Most allocators have four sizes to each power of two.
local function memory_for(text_length)
  local size, step = text_length + 8, 16
  while 8 * step < size do step = 2 * step end
  return size + -size % step + FIELD_OVERHEAD
end

-- Returns the summary of the run, merged with the stored one if they overlap: its low, high, bytes and types.
-- Returns nothing if the run adds nothing, or has a type that does not fit the format.
local function merge_with(stored)
  local low, high, size, names, is_listed = back and far or near, back and near or far, bytes, {}, {}
  local old_low, old_high, old_size, has_digests = parse_summary(stored, prefix)
  local is_own = old_low and block_of(number_of(old_low)) == block
  if is_own and not is_after(low, old_high) and not is_after(old_low, high) then
    local starts_earlier, ends_later = is_after(old_low, low), is_after(high, old_high)
    if not starts_earlier and not ends_later then return end
    if not has_digests then
      size = (low == old_high or high == old_low) and size + old_size or math.max(size, old_size)
      low, high = starts_earlier and low or old_low, ends_later and high or old_high
      for name in string.gmatch(stored, '\n([^\n]+)') do names[#names + 1], is_listed[name] = name, true end
    end
  end
  local name_at = #prefix + 1
  for channel in pairs(channels) do
    local name = string.sub(channel, name_at)
    if name == '' or string.find(name, '\n', 1, true) then return end
    if not is_listed[name] then names[#names + 1] = name end
  end
  return low, high, size, names
end

local function ends_block(high) return block_of(number_of(high)) > block end

local function begins_block(low)
  local first_number = math.max(block * BLOCK_NUMBERS, oldest_number)
  if number_of(low) <= first_number then return true end
  local entry = redis.call(back and 'XREVRANGE' or 'XRANGE', stream, low, low, 'COUNT', 1)[1] -- it may be a bundle
  return entry and number_of(first_of(entry)) <= first_number
end

-- Returns the text to store, or nil if it needs too much room. Wildcards cannot use digests, and only a complete
-- summary shows that the block's types do not fit, so a part never has digests.
local function format_summary(low, high, size, names)
  local header, most = string.format('%s %s %.0f %d', low, high, size, #prefix), LARGEST_SHARE * size
  local text_length = #header + #names + 1
  for i = 1, #names do text_length = text_length + #names[i] end
  if memory_for(text_length) <= most then return header .. '\n' .. table.concat(names, '\n') .. '\n' end
  local digests_fit = memory_for(#header + #names * (DIGEST_DIGITS + 1) + 2) <= most
  if not (digests_fit and ends_block(high) and begins_block(low)) then return nil end
  for i = 1, #names do names[i] = digest_of(names[i]) end
  return header .. '#\n' .. table.concat(names, '\n') .. '\n'
end

-- The call stops writing if Redis refuses, if the heartbeats are behind with pruning, or if the types need too much
-- room, which would make each read pay for summaries that are never stored. Returns the low and high of a summary
-- that needs too much room.
local function save_run()
  if not may_write or near == far then return end
  local stored = redis.call('HMGET', state, summary_field(block), 'summaries')
  local low, high, size, names = merge_with(stored[1] or '')
  if not low then return end
  local text = format_summary(low, high, size, names)
  oversized = text and 0 or oversized + 1
  local lowest, highest = summary_range(stored[2])
  may_write = oversized < OVERSIZED_MOST and lowest >= block_of(oldest_number) - PRUNED_MOST
  if not may_write then return end
  if not text then return low, high end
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

-- Summarizes the rest of the run's block, until it has read `allowance` bytes. Returns whether the block has more.
local function read_on(allowance)
  local last_block, page = block, newest_large >= oldest_number and 1 or 16
  while may_write and link and link >= oldest_number and block == last_block do
    if allowance <= 0 then return true end
    local entries = redis.call(back and 'XREVRANGE' or 'XRANGE', stream, '(' .. far, till, 'COUNT', page)
    summarize(entries, #entries)
    if #entries < page then return false end
    for _, entry in ipairs(entries) do allowance = allowance - #(entry[2][HISTORY.event] or '') - 64 end
  end
  return false
end

-- A small part of a block would exceed its share of memory. So the call reads on to the end of the block, within a
-- quarter more bytes. It always reads the entry with which the next call begins, so that their summaries join.
-- If the part is still too large to store, no later call can complete it, so this one does.
local function finish_summary(has_more)
  local is_unfinished = has_more and read_on(spent / 4)
  local low, high = save_run()
  if is_unfinished and low and (back and ends_block(high) or not back and begins_block(low)) then
    read_on(COMPLETION_BYTES)
    save_run()
  end
end
