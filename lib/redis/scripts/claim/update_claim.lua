-- Takes, completes or releases a claim: an expiring key that holds its owner or "done" (features/claim/key_lease.h).
--
-- KEYS   the key; or for an event's claim the key of its id, that key's note, with a digest the plain key and
--        its note, and the key of its id and type
-- ARGV   "take" (also renews for the full time), "done" or "release", owner, ms; and an event's type
-- reply  {1, owner or "" (the key was free before), 0}; or, where nothing was done,
--        {0, owner, ms left} (another owner's) or {2, "done", ms left}
--
-- Redis expires the key by its own clock, which may be set back (see clock.lua). The owner of an event's claim
-- ends with 16 hex digits; the first six are the lease's length in milliseconds (features/claim/claim_event.c).
--
-- An event's lease is the key of its id and type. Earlier versions know only the key of the id, so
-- that one is held too, and says "done" as soon as a second type is claimed. The note shows that
-- this version wrote it, by repeating its value; otherwise it stands for all types. After "done "
-- the note has the first type that was handled, which then needs no key of its own.
--
-- The type of an event with a bare id ends with a space and the message's digest. Release 0.3.0 claims such an event
-- by the plain key, which has no digest, so that key is set to "done". Without its note, it stands for all digests.

local key, verb, owner, ms = KEYS[#KEYS], ARGV[1], ARGV[2], ARGV[3]
local id_key, note_key, event_type = KEYS[1], KEYS[2], ARGV[4]
local plain_key, plain_note_key = KEYS[5] and KEYS[3], KEYS[4]
local of_id = note_key and redis.call('GET', id_key)

-- The usual event has no digest, and is the only one with its id. While the key of the id has the caller's name,
-- nobody else has claimed any type. At maxmemory SET fails, and the general case applies.
if note_key and not plain_key then
  if verb == 'take' and not of_id and (redis.pcall('SET', key, owner, 'PX', ms, 'NX') or {}).ok then
    redis.call('SET', id_key, owner, 'PX', ms)
    redis.call('SET', note_key, owner, 'PX', ms)
    return {1, '', 0}
  elseif verb == 'done' and of_id == owner then
    local was_held = redis.call('DEL', key) == 1 -- lets SET run at maxmemory (oom.lua)
    redis.call('SET', id_key, 'done', 'PX', ms)
    redis.call('SET', note_key, 'done ' .. event_type, 'PX', ms)
    return {1, was_held and owner or '', 0}
  end
end

local holder, there = key, redis.call('GET', key)
local first_done
if of_id then
  local note = redis.call('GET', note_key)
  first_done = of_id == 'done' and note and string.match(note, '^done (.*)$')
  local is_foreign = not first_done and note ~= of_id and of_id ~= owner
  if first_done == event_type or is_foreign and there ~= 'done' then holder, there = id_key, of_id end
end

if plain_key and not there then
  if first_done == string.match(event_type, '^%S+') then
    holder, there = id_key, of_id
  elseif not redis.call('GET', plain_note_key) then
    holder, there = plain_key, redis.call('GET', plain_key)
  end
end

if there and there ~= owner then
  local left = redis.call('PTTL', holder)
  local length = #there == 33 and string.match(there, '^%x+%-(%x%x%x%x%x%x)%x+$')
  length = length and tonumber(length, 16) or left
  if left > length then
    redis.pcall('PEXPIRE', holder, length) -- as below
    redis.call('SET', holder, there, 'PX', length)
    left = length
  end
  return {there == 'done' and 2 or 0, there, left}
end

-- The note is written second, so that it does not expire first.
local function hold_id(value, note)
  local left = first_done and redis.call('PTTL', id_key) or 0
  local lifetime = string.format('%.0f', math.max(left, tonumber(ms)))
  redis.call('SET', id_key, value, 'PX', lifetime)
  redis.call('SET', note_key, note, 'PX', lifetime)
end

if verb == 'release' then
  if of_id == owner then redis.call('DEL', id_key, note_key) end
  if there then redis.call('DEL', key) end
  return {1, there or '', 0}
end

redis.pcall('PEXPIRE', key, ms) -- lets SET run at maxmemory (oom.lua)
if plain_key then
  local lifetime = string.format('%.0f', math.max(redis.call('PTTL', plain_key), tonumber(ms)))
  redis.call('SET', plain_key, 'done', 'PX', lifetime)
  redis.call('SET', plain_note_key, '1', 'PX', lifetime)
end
if note_key and verb == 'done' and (first_done or '') == '' then
  hold_id('done', 'done ' .. event_type)
  redis.call('DEL', key)
  return {1, there or '', 0}
end
if note_key and verb == 'take' then
  if of_id and of_id ~= owner then hold_id('done', 'done ' .. (first_done or '')) else hold_id(owner, owner) end
end
redis.call('SET', key, verb == 'done' and 'done' or owner, 'PX', ms)
return {1, there or '', 0}
