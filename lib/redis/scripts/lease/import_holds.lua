-- Finds a key that the index (witness.lua) marks as unreported, or reads one of its checkpoints. The caller saves each
-- as a hold (holds.lua), in the partition of its pattern.
--
-- KEYS   the index; to read, also the key of a durable subscription or leader
-- ARGV   to find, a cursor; to read, the key's value in the index, and how many of its holds the caller has saved
-- reply  to find, the result of unreported.lua. To read, {the hold's name, position, time unused (ms), pattern or ""},
--        or 1 if the key has no more holds, and is now marked as reported.
--        {}: there is no such key

--@include includes/now.lua
--@include includes/oom.lua
--@include lease/includes/lease_fields.lua
--@include lease/includes/unreported.lua
local index, key = KEYS[1], KEYS[2]
if not key then return find_unreported(index, ARGV[1]) or {} end

local known, refusal = read_fields(key)
if not known then return refusal end
local entry, saved = ARGV[1], tonumber(ARGV[2])
local is_changed = string.sub(entry, 1, 1) == '2'

local fields = {}
for field, checkpoint in pairs(known) do
  if (field == 'place' or pattern_of(field)) and string.find(checkpoint, '^%d+%-%d+') then
    fields[#fields + 1] = field
  end
end
table.sort(fields)

local UNUSED_MS = 14 * 86400000 -- see holds.lua
local length, ends = string.match(known.lifetime or '', '^(%d+) (%d+)$') -- see lifetime.lua
local unused = not is_changed and ends and math.max(0, now - (ends - length)) or 0
local prefix = string.match(index, '^(.*)history:')
local kind, name = string.match(key, '^(%a+):{.-}:(.*)$', #prefix + 1)
local field = kind and unused <= UNUSED_MS and fields[saved + 1]
if field then
  local place = field == 'place' and '' or '\n' .. string.sub(field, #'place:' + 1)
  return {kind .. ' ' .. name .. place, string.match(known[field], '^%d+%-%d+'), unused, pattern_of(field) or ''}
end

allow_oom(index)
if redis.call('HGET', index, 'index ' .. key) == entry then
  redis.call('HSET', index, 'index ' .. key, '1' .. string.sub(entry, 2))
end
return 1
