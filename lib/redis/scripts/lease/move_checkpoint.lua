-- Moves a checkpoint of a durable subscription (save_checkpoint.lua) or a leader (lead.lua) for an operator.
--
-- KEYS   the key, the hash of witness.lua
-- ARGV   the pattern (a durable subscription has one checkpoint for any pattern), the position that the operator has
--        seen, the new position, its epoch
-- reply  "moved", "held" (call again), "changed" (the checkpoint is elsewhere) or "missing"
--
-- A holder renews after a third of its lease, so one with only a quarter left counts as dead. That moment comes before
-- a restarted process or a standby can take over. The script replaces the owner, so that a late renewal is refused.

--@include includes/clock.lua
--@include includes/oom.lua
--@include lease/includes/lease_fields.lua
local key, pattern, from, to, epoch = KEYS[1], ARGV[1], ARGV[2], ARGV[3], ARGV[4]
local witnesses = KEYS[2]
--@include lease/includes/lifetime.lua
--@include lease/includes/witness.lua
local known, refusal = read_fields(key)
if not known then return refusal end

-- 0 if an older holder has not recorded it.
local function lease_length(ends)
  if known.renewed then return ends - known.renewed end
  local length, its_end = string.match(known.length or '', '^(%d+) (%d+)$')
  return tonumber(its_end or '') == ends and tonumber(length) or 0
end

local function is_held()
  local ends = tonumber(known['until'] or '') or 0
  return ends > now and ends - now > lease_length(ends) / 4
end

-- A leader has a checkpoint for each subscription to the pattern. A call whose reply was lost finds it at `to`.
local fields, outcome = {}, 'missing'
for field, checkpoint in pairs(known) do
  if field == 'place' or pattern_of(field) == pattern then
    local position = string.match(checkpoint, '^%S*')
    if position == from then fields[#fields + 1] = field end
    if outcome ~= 'moved' then outcome = position == to and 'moved' or 'changed' end
  end
end
if #fields == 0 then return outcome end
if is_held() then return 'held' end

allow_oom(key)
for _, field in ipairs(fields) do
  redis.call('HDEL', key, (string.gsub(field, '^place', 'finished')))
  if field == 'place' then
    redis.call('HSET', key, field, to, 'epoch', epoch)
  else
    local checkpoint, inherited = to .. ' ' .. epoch, string.gsub(field, '^place', 'inherited')
    redis.call('HSET', key, field, checkpoint)
    -- Otherwise the next holder would replace it with the later checkpoint of a wider pattern (inherit.lua).
    if known[inherited] == checkpoint then redis.call('HSET', key, inherited, '') end
  end
end
if known.owner then redis.call('HSET', key, 'owner', 'operator') end

-- Barriers now spare all events until a service has imported the new position.
add_to_index(key, WEEK, true)
return 'moved'
