-- Summaries let a filtered read skip entries that an earlier read has scanned. They are a cache: any may be missing,
-- and none changes a result. They are fields of the state, so they expire and are rolled back with it, and need no
-- further key in an ACL.
--
--   types:N    "low high bytes length\nTYPE\nTYPE\n": the entries from the position `low` to `high` have consecutive
--              numbers, and only these types after a channel prefix of this length. `bytes` is the least size of those
--              after `low`. A complete summary reaches from the first entry of block N to the first of block N + 1.
--   summaries  the lowest and the highest N

local BLOCK_NUMBERS = 256 -- no bundle has more events, so no block is without an entry
local PRUNED_MOST = 1024 -- blocks, by one heartbeat

local function block_of(number) return math.floor(number / BLOCK_NUMBERS) end
local function summary_field(block) return string.format('types:%.0f', block) end

-- Without summaries, the lowest is above the highest.
local function summary_range(text)
  local lowest, highest = string.match(text or '', '^(%d+) (%d+)$')
  if not lowest then return math.huge, -1 end
  return tonumber(lowest), tonumber(highest)
end

-- Returns low, high and bytes, or nothing if the text is no summary for this prefix.
local function parse_summary(text, prefix)
  local low, high, bytes, length = string.match(text, '^(%d+%-%d+) (%d+%-%d+) (%d+) (%d+)\n.')
  if low and tonumber(length) == #prefix and string.sub(text, -1) == '\n' then return low, high, tonumber(bytes) end
end
