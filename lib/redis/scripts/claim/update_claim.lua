-- Takes, completes or releases a claim: an expiring key that holds its owner or "done" (features/claim/key_lease.h).
--
-- KEYS   the key; or for an event's claim the key of its id, that key's note, with a digest the plain key and
--        its note, and the key of its id and type
-- ARGV   "take" (also renews for the full time), "done" or "release", owner, ms; and an event's type
-- reply  {1, owner or "" (the key was free before), 0}; or, where nothing was done,
--        {0, owner, ms left} (another owner's) or {2, "done", ms left}
--
-- For several events' claims, the keys, the arguments and the reply of each follow those of the previous one.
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

local key, id_key, note_key, plain_key, plain_note_key, verb, owner, ms, event_type -- of the current claim
local of_id, first_done -- the value of id_key, and the type in its note

-- Returns the key that decides who has the claim, and its value.
local function find_holder()
  local holder, there = key, redis.call('GET', key)
  local note = of_id and redis.call('GET', note_key)
  first_done = of_id == 'done' and note and string.match(note, '^done (.*)$')
  local is_foreign = of_id and not first_done and note ~= of_id and of_id ~= owner
  if of_id and first_done == event_type or is_foreign and there ~= 'done' then return id_key, of_id end
  if there or not plain_key then return holder, there end
  if first_done == string.match(event_type, '^%S+') then return id_key, of_id end
  return plain_key, not redis.call('GET', plain_note_key) and redis.call('GET', plain_key)
end

local function refuse(holder, there)
  local left = redis.call('PTTL', holder)
  local length = #there == 33 and string.match(there, '^%x+%-(%x%x%x%x%x%x)%x+$')
  length = length and tonumber(length, 16) or left
  if left > length then
    redis.pcall('PEXPIRE', holder, length) -- as in hold()
    redis.call('SET', holder, there, 'PX', length)
    left = length
  end
  return there == 'done' and 2 or 0, there, left
end

-- The note is written second, so that it does not expire first.
local function hold_id(value, note)
  local lifetime = first_done and string.format('%.0f', math.max(redis.call('PTTL', id_key), tonumber(ms))) or ms
  redis.call('SET', id_key, value, 'PX', lifetime)
  redis.call('SET', note_key, note, 'PX', lifetime)
end

local function hold()
  redis.pcall('PEXPIRE', key, ms) -- lets SET run at maxmemory (oom.lua)
  if plain_key then
    local lifetime = string.format('%.0f', math.max(redis.call('PTTL', plain_key), tonumber(ms)))
    redis.call('SET', plain_key, 'done', 'PX', lifetime)
    redis.call('SET', plain_note_key, '1', 'PX', lifetime)
  end
  if note_key and verb == 'done' and (first_done or '') == '' then
    hold_id('done', 'done ' .. event_type)
    redis.call('DEL', key)
    return
  end
  if note_key and verb == 'take' then
    if of_id and of_id ~= owner then hold_id('done', 'done ' .. (first_done or '')) else hold_id(owner, owner) end
  end
  redis.call('SET', key, verb == 'done' and 'done' or owner, 'PX', ms)
end

-- The usual event has no digest, and is the only one with its id: while id_key holds the caller's name, nobody else
-- has claimed any type. Returns the claim's previous owner or "", or nil if the general case applies, as it does when
-- SET fails at maxmemory.
local function update_sole()
  if verb == 'take' and not of_id and (redis.pcall('SET', key, owner, 'PX', ms, 'NX') or {}).ok then
    hold_id(owner, owner)
    return ''
  elseif verb == 'done' and of_id == owner then
    local was_held = redis.call('DEL', key) == 1 -- lets SET run at maxmemory
    hold_id('done', 'done ' .. event_type)
    return was_held and owner or ''
  end
end

local function update()
  of_id, first_done = id_key and redis.call('GET', id_key), nil
  local previous = id_key and not plain_key and update_sole()
  if previous then return 1, previous, 0 end
  local holder, there = find_holder()
  if there and there ~= owner then return refuse(holder, there) end
  if verb == 'release' then
    if of_id == owner then redis.call('DEL', id_key, note_key) end
    if there then redis.call('DEL', key) end
  else
    hold()
  end
  return 1, there or '', 0
end

local reply, key_at, reply_at = {}, 1, 1
for at = 1, #ARGV, 4 do
  verb, owner, ms, event_type = ARGV[at], ARGV[at + 1], ARGV[at + 2], ARGV[at + 3]
  if event_type then
    id_key, note_key, plain_key, key_at = KEYS[key_at], KEYS[key_at + 1], nil, key_at + 2
    if KEYS[key_at] ~= note_key .. event_type then
      plain_key, plain_note_key, key_at = KEYS[key_at], KEYS[key_at + 1], key_at + 2
    end
  end
  key = KEYS[key_at]
  reply[reply_at], reply[reply_at + 1], reply[reply_at + 2] = update()
  key_at, reply_at = key_at + 1, reply_at + 3
end
return reply
