-- Reads the key of a durable subscription (save_checkpoint.lua) or a leader (lead.lua), or deletes it.
--
-- KEYS   the key; for "delete" also the hash of witness.lua, and the history's state
-- ARGV   "read", "list" or "delete"; for "delete", the name of the key's holds (holds.lua) without their patterns
-- reply  {} if there is no such key; or {now (ms), time unused (ms), owner or "" (its lease has ended),
--        fencing token or 0, {pattern or "", "position epoch" or "", the count of crashes.lua}...}
--
-- "delete" replies as "read" does, and deletes the key unless the reply names an owner. "list" replies {} for a
-- key that is no longer listed (lifetime.lua) and holds no events. Of a deleted leader, the fencing token stays in an
-- unlisted key.

--@include includes/clock.lua
--@include lease/includes/lifetime.lua
--@include lease/includes/lease_fields.lua
--@include lease/includes/crashes.lua
local key = KEYS[1]
local known, refusal = read_fields(key)
if not known then return refusal end

-- With sharding, a leader has holds in partitions that lack its key.
local function delete_holds(state, name)
  for field in pairs(read_fields(state) or {}) do
    if string.match(field, '^hold ([^\n]*)') == name then redis.pcall('HDEL', state, field, 'held') end
  end
end

local owner = (tonumber(known['until'] or '') or 0) > now and known.owner or ''
if ARGV[1] == 'delete' and owner == '' then
  redis.pcall('HDEL', KEYS[2], key, 'index ' .. key)
  delete_holds(KEYS[3], ARGV[2])
end
local fields = {}
for field in pairs(known) do
  if field ~= 'fence' and field ~= 'lifetime' then fields[#fields + 1] = field end
end
if #fields == 0 and (known.fence or not known.lifetime) then return {} end

local unused, is_listed = time_unused(key, known.lifetime)
local HOLDS_MS = 14 * 86400000 -- see holds.lua
if ARGV[1] == 'list' and not is_listed and unused > HOLDS_MS then return {} end
local reply = {now, unused, owner, tonumber(known.fence or '') or 0}
for field, place in pairs(known) do
  local pattern = pattern_of(field)
  if pattern then
    reply[#reply + 1] = {pattern, place, crashes_at(known[string.gsub(field, '^place', 'crashed')], place)}
  end
end
if #reply == 4 then
  local place = known.place and known.place .. ' ' .. (known.epoch or '') or ''
  reply[5] = {known.pattern or '', place, crashes_at(known.crashed, place)}
end
if ARGV[1] ~= 'delete' or owner ~= '' then return reply end
if known.fence then
  renew_key(key, 0)
  for _, field in ipairs(fields) do redis.call('HDEL', key, field) end
else
  redis.call('DEL', key)
end
return reply
