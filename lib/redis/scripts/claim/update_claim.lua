-- Takes, completes or releases a claim: an expiring key that holds its owner or "done" (features/claim/key_lease.h).
--
-- KEYS   the key; or for an event's claim the key of its id, that key's note, with a digest the plain key and
--        its note, and the key of its id and type
-- ARGV   "take" (also renews for the full time), "done" or "release", owner, ms; and an event's type
--        Without an event also "claim", which only takes, and "renew", which only renews.
-- reply  {1, owner or "" (the key was free before), 0}; or, where nothing was done,
--        {0, owner, ms left} (another owner's), {0, "", 0} (nothing to renew) or {2, "done", ms left}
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

local function refuse(holder, there)
  local left = redis.call('PTTL', holder)
  local length = #there == 33 and string.match(there, '^%x+%-(%x%x%x%x%x%x)%x+$')
  length = length and tonumber(length, 16) or left
  if left > length then
    redis.pcall('PEXPIRE', holder, length) -- as below
    redis.call('SET', holder, there, 'PX', length)
    left = length
  end
  return there == 'done' and 2 or 0, there, left
end

-- The note is written second, so that it does not expire first. `keeps`: a longer time to live stays.
local function set_with_note(key, value, note_key, note, ms, keeps)
  local lifetime = keeps and string.format('%.0f', math.max(redis.call('PTTL', key), tonumber(ms))) or ms
  redis.call('SET', key, value, 'PX', lifetime)
  redis.call('SET', note_key, note, 'PX', lifetime)
end

-- One function with parameters, because closures would add a fifth to the cost of a lost claim.
local function update(key, verb, owner, ms, event_type, id_key, note_key, plain_key, plain_note_key)
  local of_id = id_key and redis.call('GET', id_key)

  -- The usual event has no digest, and is the only one with its id: while id_key holds the caller's name, nobody else
  -- has claimed any type. At maxmemory SET fails, and the general case applies.
  local is_usual = id_key and not plain_key
  if is_usual and verb == 'take' and not of_id and (redis.pcall('SET', key, owner, 'PX', ms, 'NX') or {}).ok then
    set_with_note(id_key, owner, note_key, owner, ms)
    return 1, '', 0
  elseif is_usual and verb == 'done' and of_id == owner then
    local was_held = redis.call('DEL', key) == 1 -- lets SET run at maxmemory (oom.lua)
    set_with_note(id_key, 'done', note_key, 'done ' .. event_type, ms)
    return 1, was_held and owner or '', 0
  end

  local note = of_id and redis.call('GET', note_key)
  local first_done = of_id == 'done' and note and string.match(note, '^done (.*)$')
  if of_id and first_done == event_type then return refuse(id_key, of_id) end
  local holder, there = key, redis.call('GET', key)
  local is_foreign = of_id and not first_done and note ~= of_id and of_id ~= owner
  if is_foreign and there ~= 'done' or plain_key and not there and first_done == string.match(event_type, '^%S+') then
    holder, there = id_key, of_id
  elseif plain_key and not there and not redis.call('GET', plain_note_key) then
    holder, there = plain_key, redis.call('GET', plain_key)
  end
  if there and there ~= owner then return refuse(holder, there) end
  if verb == 'claim' and there then return 1, there, 0 end
  if verb == 'renew' and not there then return 0, '', 0 end

  if verb == 'release' then
    if of_id == owner then redis.call('DEL', id_key, note_key) end
    if there then redis.call('DEL', key) end
    return 1, there or '', 0
  end
  redis.pcall('PEXPIRE', key, ms) -- lets SET run at maxmemory
  if plain_key then set_with_note(plain_key, 'done', plain_note_key, '1', ms, true) end
  if id_key and verb == 'done' and (first_done or '') == '' then
    set_with_note(id_key, 'done', note_key, 'done ' .. event_type, ms, first_done)
    redis.call('DEL', key)
    return 1, there or '', 0
  elseif id_key and verb == 'take' and of_id and of_id ~= owner then
    set_with_note(id_key, 'done', note_key, 'done ' .. (first_done or ''), ms, first_done)
  elseif id_key and verb == 'take' then
    set_with_note(id_key, owner, note_key, owner, ms)
  end
  redis.call('SET', key, verb == 'done' and 'done' or owner, 'PX', ms)
  return 1, there or '', 0
end

local reply, key_at, reply_at = {false, false, false}, 1, 1
for at = 1, #ARGV, 4 do
  local event_type, id_key, note_key, plain_key, plain_note_key = ARGV[at + 3], nil, nil, nil, nil
  if event_type then id_key, note_key, key_at = KEYS[key_at], KEYS[key_at + 1], key_at + 2 end
  if event_type and #KEYS[key_at] < #note_key + #event_type then -- it lacks the digest
    plain_key, plain_note_key, key_at = KEYS[key_at], KEYS[key_at + 1], key_at + 2
  end
  local verb, owner, ms = ARGV[at], ARGV[at + 1], ARGV[at + 2]
  reply[reply_at], reply[reply_at + 1], reply[reply_at + 2] =
      update(KEYS[key_at], verb, owner, ms, event_type, id_key, note_key, plain_key, plain_note_key)
  key_at, reply_at = key_at + 1, reply_at + 3
end
return reply
