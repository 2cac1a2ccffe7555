-- The part of lead.lua that lets a subscription with a changed pattern continue from the old one's checkpoint.
--
-- inherit(name, own): saves and returns a checkpoint for a name, or returns nil. It is the earliest of those that the
-- caller does not use and whose pattern is wider or narrower. `inherited:NAME` records what was passed on, so that a
-- checkpoint which has not moved since then yields to that of its successor. If the name has such a checkpoint, `own`,
-- only a later one of a wider pattern replaces it: a narrower pattern has left some of its events unhandled.
-- ARGV has the caller's names.
--
--@reads ARGV, lease

--@include includes/ids.lua
--@include includes/match.lua
--@include lease/includes/lease_fields.lua
local function split_name(name)
  local pattern, number = string.match(name, '^(.-) (%d+)$')
  return pattern or name, number
end

-- A pattern matches the text of a narrower one.
local function covers(wide, narrow) return type_matches(wide, (string.gsub(narrow, '^glob:', ''))) end

-- Stricter than covers(), for which `*` also matches a final `>`, and `?` a `*`.
local function includes(wide, narrow)
  if string.find(narrow, '^glob:') or not covers(wide, narrow) then return false end
  if string.find(wide, '^glob:') then return not string.find(wide, '[?[\\]') end
  return string.sub(wide, -1) == '>' or string.sub(narrow, -1) ~= '>'
end

local function may_inherit(name, own, other, checkpoint)
  local pattern, number = split_name(name)
  local other_pattern, other_number = split_name(other)
  if number ~= other_number or not string.find(checkpoint, '^%d+%-%d+ ') then return false end
  if own then return includes(other_pattern, pattern) and is_after(checkpoint, own) end
  return covers(pattern, other_pattern) or covers(other_pattern, pattern)
end

local function read_unused()
  local fields = read_fields(lease) or {}
  for i = 8, #ARGV, 3 do fields['place:' .. ARGV[i]] = nil end
  return fields
end

local function is_better(one, other)
  if one.is_stale ~= other.is_stale then return other.is_stale end
  if one.is_stale then return is_after(one.checkpoint, other.checkpoint) end
  return is_after(other.checkpoint, one.checkpoint)
end

local function inherit(name, own)
  local fields, related, best = read_unused(), {}, nil
  for field, checkpoint in pairs(fields) do
    local other = string.match(field, '^place:(.*)$')
    if other and may_inherit(name, own, other, checkpoint) then
      local one = {checkpoint = checkpoint, is_stale = fields['inherited:' .. other] == checkpoint}
      related[other], best = checkpoint, (not best or is_better(one, best)) and one or best
    end
  end
  if not best then return nil end
  redis.call('HSET', lease, 'place:' .. name, best.checkpoint)
  for other, checkpoint in pairs(related) do redis.call('HSET', lease, 'inherited:' .. other, checkpoint) end
  return best.checkpoint
end
