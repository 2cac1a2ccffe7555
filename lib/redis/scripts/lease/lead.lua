-- The lease on a leader's name, and the checkpoints that belong to its holder.
--
-- KEYS   the lease, the channels of the candidates that wait for its end, optionally the hash of witness.lua
-- ARGV   the caller, "stay" (it holds the lease, as far as it knows), "take", "careful" (takes a lease that was there
--        before, no new one), "look" (takes none) or "leave", lease (ms), how long the key is listed
--        (ms), the highest token that the caller has seen, its channel, what candidates receive when the holder leaves,
--        {name of a checkpoint, its new value or "" (unchanged), the times of its polls or "" (unchanged)}...
-- reply  {1 (STILL_HOLDER) or 2 (NEW_HOLDER), fencing token, how long ago the previous holder renewed it
--        (ms; 0: unknown), for a new holder the result of eviction.lua or "", the id of an event to skip
--        (skip_event.lua) or "", checkpoints (if missing, see witness.lua)..., if the leader's name has
--        polls, their times for each checkpoint (polls.lua)..., the highest new count of crashes.lua if it exceeds 1};
--        or {0, the holder or "", its token, ms to wait}
--
-- "abandon" is "leave" after a crash. It leaves an expired lease behind, so that the next holder counts the crash.
--
-- The token outlives the lease, so that it keeps increasing. After a flush, it is rebuilt from the clock and the
-- caller's token, and the previous holder continues. Candidates that have seen a holder wait ("careful"), because its
-- lease may still be valid.

--@include includes/clock.lua
--@include includes/oom.lua
--@include lease/includes/lifetime.lua
--@include includes/permitted.lua
--@include includes/eviction.lua
local lease, candidates, witnesses = KEYS[1], KEYS[2], KEYS[3]
--@include lease/includes/witness.lua
local me, mode, length, key_ttl = ARGV[1], ARGV[2], tonumber(ARGV[3]), ARGV[4]
local seen_token, my_channel, farewell = tonumber(ARGV[5]), ARGV[6], ARGV[7]
local abandons = mode == 'abandon'
if abandons then mode = 'leave' end
allow_oom(lease)
local row = redis.call('HMGET', lease, 'owner', 'until', 'fence', 'renewed', 'skip', 'polls', 'successor')
local holder, left, stored_token = row[1], tonumber(row[2] or '0') - now, row[3]
local existed, token, renewed_ago = stored_token, tonumber(stored_token or '0'), now - tonumber(row[4] or now)
local skip_request, poll_series, successor = row[5], row[6], row[7]
local OUTCOME, POLICY, SKIP = 1, 4, 5 -- in the reply to a holder
local STILL_HOLDER, NEW_HOLDER = 1, 2 -- its outcomes

local function next_token() return math.max(token + 1, now, seen_token + 1) end

-- The lease's length is the time from `renewed` to `until`. After the clock was set back, the holder may already have
-- been gone for that long, so `renewed` is backdated by the length.
local function correct_for_clock_step()
  left = left + renewed_ago
  redis.call('HSET', lease, 'until', whole(now + left), 'renewed', whole(now - left))
  for _, channel in ipairs(redis.call('ZRANGE', candidates, 0, -1)) do
    redis.call('ZADD', candidates, now + left + length, channel)
  end
end

-- A failover can roll the key back to an earlier term. A caller that has seen a later token raises the stored one,
-- and the holder reads it with its next renewal.
local function correct_for_rollback()
  token = next_token()
  redis.call('HSET', lease, 'fence', whole(token))
  if holder == me and (mode == 'look' or mode == 'careful') then -- it knows of a later holder
    redis.call('HDEL', lease, 'owner', 'until')
    holder = nil
  end
end

-- The caller is notified if a holder leaves within `wait_ms`, also one that has yet to return.
local function wait_as_candidate(known_holder, wait_ms)
  redis.call('ZREMRANGEBYSCORE', candidates, '-inf', now)
  redis.call('ZADD', candidates, now + wait_ms + length, my_channel)
  redis.call('PEXPIRE', candidates, wait_ms + length)
  return {0, known_holder, token, wait_ms}
end

-- A term lost in a rollback may have gone unnoticed, so a holder keeps its token only if it renews in time.
local function hold_or_release()
  local continues = holder == me or (mode == 'stay' or mode == 'leave') and not existed
  local keeps_token = holder == me and (mode == 'leave' or mode == 'stay' and left > 0)
  if not keeps_token then token = next_token() end
  if mode == 'leave' then
    redis.call('HDEL', lease, 'owner', 'until')
  else
    redis.call('HSET', lease, 'owner', me, 'until', whole(now + length), 'fence', whole(token), 'renewed', whole(now))
  end
  local reply = {continues and STILL_HOLDER or NEW_HOLDER, token, continues and 0 or renewed_ago, '', ''}
  local has_new_checkpoint, oldest, has_polls = false, nil, poll_series
  for i = 8, #ARGV, 3 do
    local field, checkpoint = 'place:' .. ARGV[i], continues and ARGV[i + 1] ~= '' and ARGV[i + 1]
    if checkpoint and redis.call('HSET', lease, field, checkpoint) == 1 then has_new_checkpoint = true end
    checkpoint = checkpoint or redis.call('HGET', lease, field)
    local was_passed_on = not continues and checkpoint == redis.call('HGET', lease, 'inherited:' .. ARGV[i])
    if (not checkpoint or was_passed_on) and existed and mode ~= 'leave' then
      --@include lease/includes/inherit.lua
      checkpoint = inherit(ARGV[i], checkpoint) or checkpoint
    end
    if checkpoint and (not oldest or checkpoint < oldest) then oldest = checkpoint end
    reply[#reply + 1] = checkpoint or not existed and missing_checkpoint(lease) or ''
    has_polls = has_polls or ARGV[i + 2] ~= ''
  end
  if has_polls then
    --@include lease/includes/polls.lua
    exchange_poll_times(poll_series, stored_token, continues)
  end
  renew_key(lease, key_ttl)
  if has_new_checkpoint or not continues or mode == 'leave' then
    add_to_index(lease, key_ttl, has_new_checkpoint and mode == 'leave') -- only a holder that stays saves holds
    local policy = evicting_policy()
    if oldest then add_witness(lease, oldest, key_ttl, policy) end
    if not continues then reply[POLICY] = policy or '' end
  end
  return reply
end

if left > 0 and renewed_ago < 0 then correct_for_clock_step() end
local rolled_back = existed and (token < seen_token or token == seen_token and mode == 'stay' and holder ~= me)
if rolled_back then correct_for_rollback() end
if holder and holder ~= me and left > 0 then
  -- After an outage the holder gets a whole lease to return, however little is left of this one.
  return wait_as_candidate(holder, mode == 'look' and math.max(left, length) or left)
end
if mode == 'leave' and holder ~= me and existed then return {0, '', token, 0} end
-- Even a released lease may have a later holder, whose election a rollback has removed.
if mode == 'look' and holder ~= me then return wait_as_candidate('', length) end
if mode == 'careful' and (rolled_back or not existed) then return wait_as_candidate('', length) end
local reply = hold_or_release()
if abandons then
  redis.call('HSET', lease, 'owner', me, 'until', 0)
elseif reply[OUTCOME] == NEW_HOLDER or mode == 'leave' or successor == me then
  --@include lease/includes/crashes.lua
  -- `successor` has taken over after a crash. It also counts for subscriptions that join after its election.
  local follows_crash = mode ~= 'leave' and (reply[OUTCOME] == STILL_HOLDER or is_crash(holder))
  local most = 0
  for i = 8, #ARGV, 3 do
    local field = 'crashed:' .. ARGV[i]
    if follows_crash then
      most = math.max(most, count_crash(lease, field, redis.call('HGET', lease, 'place:' .. ARGV[i]), me))
    else
      forget_crashes(lease, field)
    end
  end
  if not follows_crash then
    forget_crashes(lease, 'successor')
  elseif successor ~= me then
    redis.call('HSET', lease, 'successor', me)
  end
  if most > 1 then reply[#reply + 1] = most end
end
if skip_request and reply[OUTCOME] == STILL_HOLDER then
  --@include lease/includes/skip_request.lua
  local state, id = read_skip_request(skip_request)
  if state == 'asked' then reply[SKIP] = id end
end
if mode == 'leave' then
  for _, channel in ipairs(redis.call('ZRANGE', candidates, 0, -1)) do redis.pcall(publish, channel, farewell) end
  redis.call('DEL', candidates)
end
return reply
