-- The part of leader.lua that lets a subscription with a changed pattern continue from the old one's checkpoint.
--
-- inherit(name): saves and returns a checkpoint for a name that has none, or returns nil. It is the earliest of
-- those that the caller does not use and whose pattern is wider or narrower. `inherited:NAME` records what was
-- passed on, so that a checkpoint which has not moved since then yields to that of its successor.
-- Needs `lease`, and the caller's names in ARGV.

-- with ids, match
local function split_name(name)
  local pattern, number = string.match(name, '^(.-) (%d+)$')
  return pattern or name, number
end

-- A pattern matches the text of a narrower one.
local function covers(wide, narrow) return type_matches(wide, (string.gsub(narrow, '^glob:', ''))) end

local function is_related(name, other)
  local pattern, number = split_name(name)
  local other_pattern, other_number = split_name(other)
  return number == other_number and (covers(pattern, other_pattern) or covers(other_pattern, pattern))
end

local function read_unused()
  local fields, cursor = {}, '0'
  repeat
    local page = redis.pcall('HSCAN', lease, cursor, 'COUNT', 512)
    if page.err then return {} end
    for i = 1, #page[2], 2 do fields[page[2][i]] = page[2][i + 1] end
    cursor = page[1]
  until cursor == '0'
  for i = 8, #ARGV, 2 do fields['place:' .. ARGV[i]] = nil end
  return fields
end

local function is_better(one, other)
  if one.is_stale ~= other.is_stale then return other.is_stale end
  if one.is_stale then return is_after(one.checkpoint, other.checkpoint) end
  return is_after(other.checkpoint, one.checkpoint)
end

local function inherit(name)
  local fields, related, best = read_unused(), {}, nil
  for field, checkpoint in pairs(fields) do
    local other = string.match(field, '^place:(.*)$')
    if other and string.find(checkpoint, '^%d+%-%d+ ') and is_related(name, other) then
      local one = {checkpoint = checkpoint, is_stale = fields['inherited:' .. other] == checkpoint}
      related[other], best = checkpoint, (not best or is_better(one, best)) and one or best
    end
  end
  if not best then return nil end
  redis.call('HSET', lease, 'place:' .. name, best.checkpoint)
  for other, checkpoint in pairs(related) do redis.call('HSET', lease, 'inherited:' .. other, checkpoint) end
  return best.checkpoint
end
