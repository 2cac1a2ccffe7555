-- Saves and reads the checkpoint of a durable subscription, and takes, renews or releases its lease.
--
-- KEYS   the subscription's hash, the hash of witness.lua; the history's stream, state and latest
-- ARGV   owner, checkpoint or "" (unchanged), its epoch, "stay", "follow", "leave" or "abandon", lease (ms), how long
--        the key is listed (ms), the pattern, the caller's bus.name, "inherit" or "", the name of its hold, and
--        "extend" or "" (write_hold.lua)
-- reply  {1, checkpoint or the result of witness.lua, epoch or "", for a new owner the result of eviction.lua or "",
--        the id of an event to skip (skip_event.lua) or "", for a new owner after a crash the count of crashes.lua};
--        or {0, owner, ms left, the recorded pattern or ""} if another owner has the lease;
--        or {2, the recorded bus.name, "", the recorded pattern} if both differ from the caller's. If the patterns are
--        related, the caller repeats the call with "inherit";
--        or {3, "", "", ""} for "follow" if the name has neither an owner nor a checkpoint.
--
-- A standby passes "follow", so that it leaves a name that Redis has lost to the holder.
-- "abandon" leaves an expired lease behind, so that the next owner counts a crash.
-- The field `length` includes the `until` that it belongs to, because older processes renew without updating it.

--@include includes/clock.lua
--@include includes/oom.lua
--@include lease/includes/lifetime.lua
--@include includes/permitted.lua
--@include includes/eviction.lua
local key, witnesses, owner, place, epoch = KEYS[1], KEYS[2], ARGV[1], ARGV[2], ARGV[3]
local pattern, service, inherits = ARGV[7] or '', ARGV[8] or '', ARGV[9] == 'inherit'
--@include lease/includes/witness.lua
local function lease(holder, length)
  local ends = whole(now + length)
  redis.call('HSET', key, 'owner', holder, 'until', ends, 'length', length .. ' ' .. ends)
end

allow_oom(key)
local known = redis.call('HMGET', key, 'owner', 'until', 'length', 'place', 'epoch', 'skip', 'pattern', 'service')
if known[8] and known[8] ~= service and known[7] ~= pattern and not inherits then
  return {2, known[8], '', known[7] or ''}
end
if ARGV[4] == 'follow' and not (known[1] or known[4]) then return {3, '', '', ''} end
local left = tonumber(known[2] or '0') - now
if known[1] and known[1] ~= owner and left > 0 then
  local length, ends = string.match(known[3] or '', '^(%d+) (%d+)$')
  if ends == known[2] and left > tonumber(length) then
    left = tonumber(length)
    lease(known[1], length)
  end
  return {0, known[1], whole(left), known[7] or ''}
end

if place ~= '' then
  redis.call('HSET', key, 'place', place, 'epoch', epoch, 'pattern', pattern, 'service', service)
else
  place, epoch = known[4] or '', known[5] or ''
  -- The holder may crash before it saves a checkpoint, and the preview of a move needs its pattern.
  if known[4] and ARGV[4] ~= 'leave' then redis.call('HSET', key, 'pattern', pattern, 'service', service) end
end
if ARGV[4] == 'leave' then
  redis.call('HDEL', key, 'owner', 'until', 'length')
elseif ARGV[4] == 'abandon' then
  lease(owner, 0)
else
  lease(owner, ARGV[5])
end
renew_key(key, ARGV[6])
if KEYS[3] and place ~= '' then
  --@include history/includes/write_hold.lua
  write_hold({unpack(KEYS, 3)}, ARGV[10], place, now, ARGV[11] == 'extend')
end
local is_new_owner, policy = known[1] ~= owner, nil
if is_new_owner or ARGV[4] ~= 'stay' or place ~= '' and not known[4] then
  add_to_index(key, ARGV[6])
  policy = evicting_policy()
  if place ~= '' then add_witness(key, place, ARGV[6], policy) end
end
if place == '' then place = missing_checkpoint(key) end
local skip = ''
if known[6] and not is_new_owner then
  --@include lease/includes/skip_request.lua
  local state, id = read_skip_request(known[6])
  if state == 'asked' then skip = id end
end
local reply = {1, place, epoch, is_new_owner and policy or '', skip}
if is_new_owner or ARGV[4] == 'leave' then
  --@include lease/includes/crashes.lua
  if ARGV[4] ~= 'leave' and is_crash(known[1]) then
    reply[#reply + 1] = count_crash(key, 'crashed', place, owner)
  else
    forget_crashes(key, 'crashed')
  end
end
return reply
