-- Summaries let a filtered read skip entries that an earlier read has scanned. They are a cache: any may be missing,
-- and none changes a result. They are fields of the state, so they expire and are rolled back with it, and need no
-- further key in an ACL.
--
--   types:N    "low high bytes length\nTYPE\nTYPE\n": the entries from the position `low` to `high` have consecutive
--              numbers, and only these types after a channel prefix of this length. `bytes` is the least size of those
--              after `low`. A complete summary reaches from the first entry of block N to the first of block N + 1.
--              If its types need too much room, "#" follows the length, and each line is a type's digest. Version
--              0.13.0 treats such a summary as missing.
--   summaries  the lowest and the highest N

local BLOCK_NUMBERS = 256 -- no bundle has more events, so no block is without an entry
local PRUNED_MOST = 1024 -- blocks, by one heartbeat
local DIGEST_DIGITS = 5 -- a read for one type scans one block in 4,000 in vain

local function block_of(number) return math.floor(number / BLOCK_NUMBERS) end
local function summary_field(block) return string.format('types:%.0f', block) end
local function digest_of(name) return string.sub(redis.sha1hex(name), 1, DIGEST_DIGITS) end

-- Without summaries, the lowest is above the highest.
local function summary_range(text)
  local lowest, highest = string.match(text or '', '^(%d+) (%d+)$')
  if not lowest then return math.huge, -1 end
  return tonumber(lowest), tonumber(highest)
end

-- Returns low, high, bytes and whether it has digests, or nothing if the text is no summary for this prefix.
local function parse_summary(text, prefix)
  local low, high, bytes, length, mark = string.match(text, '^(%d+%-%d+) (%d+%-%d+) (%d+) (%d+)(#?)\n.')
  if not low or tonumber(length) ~= #prefix or string.sub(text, -1) ~= '\n' then return end
  return low, high, tonumber(bytes), mark == '#'
end
