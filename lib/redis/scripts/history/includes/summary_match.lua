-- The part of read.lua that compares a summary (summary_fields.lua) with the filter's patterns.
--
-- match_summary(text, has_digests): returns whether the summary may have a wanted type, and what the comparison counts
-- for in the bytes that bound the time of a call.
--
--@reads by_prefix, digest_of, known_patterns, prefix, wants_channel

local TYPE_BYTES, DIGEST_BYTES = 128, 32 -- for each line that is checked
local SEARCHES_MOST = 16 -- more searches in a summary take longer than checking each of its lines

-- A summary with a wanted type contains one of the needles.
local type_needles = {}
for pattern in pairs(known_patterns) do
  local is_glob = string.sub(pattern, 1, 5) == 'glob:'
  type_needles[#type_needles + 1] = is_glob and '\n' or string.match('\n' .. pattern .. '\n', '^[^*>]*')
end

-- Returns the lines from the first one on that may be wanted, as an iterator.
local function candidates_in(text, needles)
  if #needles <= SEARCHES_MOST then
    local earliest = #text + 1
    for _, needle in ipairs(needles) do
      earliest = math.min(earliest, string.find(text, needle, 1, true) or earliest)
    end
    text = string.sub(text, earliest)
  end
  return string.gmatch(text, '\n([^\n]+)')
end

local function match_types(text)
  local cost = 0
  for name in candidates_in(text, type_needles) do
    cost = cost + TYPE_BYTES
    if wants_channel(prefix .. name) then return true, cost end
  end
  return false, cost
end

local digest_needles, is_wanted_digest
local function hash_patterns()
  digest_needles, is_wanted_digest = {}, {}
  for pattern in pairs(known_patterns) do
    local digest = digest_of(pattern)
    digest_needles[#digest_needles + 1], is_wanted_digest[digest] = '\n' .. digest, true
  end
end

local function match_digests(text)
  if next(by_prefix) then return true, 0 end -- digests cannot rule out a wildcard
  if not digest_needles then hash_patterns() end
  local cost = 0
  for digest in candidates_in(text, digest_needles) do
    cost = cost + DIGEST_BYTES
    if is_wanted_digest[digest] then return true, cost end
  end
  return false, cost
end

local function match_summary(text, has_digests) return (has_digests and match_digests or match_types)(text) end
