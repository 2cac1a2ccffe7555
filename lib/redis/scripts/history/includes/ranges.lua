-- The history's ranges: consecutive entries of a known size, which a bus can read with a plain XRANGE.
--
-- The end of a range is " position:bytes". The bytes are the memory of the entries after the previous end, or 0 if that
-- is unknown or they include a bundle. So that a write stays short, the ends are stored in numbered blocks, each of
-- which repeats the last end of the previous one. The state has
--   ranges    the numbers of the oldest block and of the open one, `bytes` (append_memory.lua) at the newest end, and
--             the ends of the open block
--   ranges:N  the ends of the full block N
--
-- read_ranges(field): the four values of the field `ranges`.
-- last_end(ends): the number of the last position, or nil.
--
--@reads number_of, state

local function read_ranges(field)
  local oldest_block, open_block, bytes_at_end, ends = string.match(field or '', '^(%d+) (%d+) (%d+)(.*)')
  return tonumber(oldest_block or 0), tonumber(open_block or 0), tonumber(bytes_at_end or 0), ends or ''
end

local function block_field(block) return string.format('ranges:%d', block) end

local function read_block(block)
  local ends = redis.pcall('HGET', state, block_field(block))
  return type(ends) == 'string' and ends or ''
end

local function last_end(ends)
  local position = string.match(string.sub(ends, -64), ' (%d+%-%d+):%d+$')
  return position and number_of(position)
end
