-- The step of append_save.lua that ends a range (ranges.lua) at the newest entry. It runs in place, before the history
-- is trimmed.
--
-- A range's size is the growth of `bytes` (append_memory.lua). A writer that records no ranges may have ended a part
-- meanwhile, which resets that count. The size is then unknown.
--
--@reads bundles, bytes, fields, is_counted, last, number_before_first, state

--@include includes/ids.lua
--@include history/includes/ranges.lua
local BLOCK_RANGES, BLOCKS_MOST = 64, 1024
local row = redis.call('HMGET', state, 'ranges', 'parts')
local oldest_block, open_block, bytes_at_end, ends = read_ranges(row[1])
local previous, size = last_end(ends), 0
local part_end = tonumber(string.match(string.sub(row[2] or '', -64), '(%d+):[%d:]+$') or '')
if is_counted and previous and part_end and part_end <= previous then
  local newest_bundle = tonumber(string.match(fields[STATE.bundled] or '', '^(%d+) ') or 0)
  if newest_bundle <= previous and not (bundles and bundles.added > 0) then
    size = math.max(1, part_end == previous and bytes or bytes - bytes_at_end)
  end
end
local newest_end = string.format(' %s:%.0f', last, size)
ends = ends .. newest_end

if select(2, string.gsub(ends, ' ', ' ')) > BLOCK_RANGES then
  redis.pcall('HSET', state, block_field(open_block), ends)
  open_block, ends = open_block + 1, newest_end
  local trimmed = number_before_first()
  while oldest_block < open_block and
      (open_block - oldest_block > BLOCKS_MOST or (last_end(read_block(oldest_block)) or 0) <= trimmed) do
    redis.pcall('HDEL', state, block_field(oldest_block))
    oldest_block = oldest_block + 1
  end
end
redis.pcall('HSET', state, 'ranges', string.format('%d %d %.0f%s', oldest_block, open_block, bytes, ends))
