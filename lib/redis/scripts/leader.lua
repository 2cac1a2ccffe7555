-- The lease on a leader's name, and the places that belong to its holder.
--
-- KEYS   the lease, the channels of those who wait for its end
-- ARGV   owner,
--        "stay" (it holds the lease, as far as it knows), "take", "careful" (takes a lease that was
--        there before, no new one), "look" (takes none) or "leave",
--        lease (ms), time to live of the key (ms), the highest token that the caller has seen,
--        own channel, what is published there when the holder leaves,
--        {name of a place, what is to be kept there or "" (leaves it as it is)}...
-- reply  {1 (goes on) or 2 (is the holder now), fencing number, how long ago the last holder before
--        renewed it (ms; 0: not known), places...}; or {0, owner or "", its number, ms to wait}
--
-- The number outlives the lease, so that it rises. Where it was flushed, the clock and what the
-- caller knows replace it. The previous holder goes on then. Others that have heard of a holder
-- wait (careful), for the holder's lease may still last.
--
-- A failover can roll the key back to an earlier term. A caller that has seen a later token raises
-- the stored one, and the holder reads it with its next renewal. Nobody may have seen the later
-- term, so a holder keeps its token only if it renews the lease before that expires.

-- with clock, oom
local lease, waiting, owner, mode = KEYS[1], KEYS[2], ARGV[1], ARGV[2]
local ttl = tonumber(ARGV[3])
allow_oom(lease)
local known = redis.call('HMGET', lease, 'owner', 'until', 'fence', 'renewed')
local holder, left = known[1], tonumber(known[2] or '0') - now
local fence, ago = tonumber(known[3] or '0'), now - tonumber(known[4] or now)

-- The length of the lease is what lies between `renewed` and `until`. If the clock was set back,
-- the holder may have been gone for as long already, which `renewed` says from then on.
if left > 0 and ago < 0 then
  left = left + ago
  redis.call('HSET', lease, 'until', text(now + left), 'renewed', text(now - left))
  for _, channel in ipairs(redis.call('ZRANGE', waiting, 0, -1)) do
    redis.call('ZADD', waiting, now + left + ttl, channel)
  end
end

local seen = tonumber(ARGV[5])
local function next_token() return math.max(fence + 1, now, seen + 1) end
local rolled_back = known[3] and (fence < seen or fence == seen and mode == 'stay' and holder ~= owner)
if rolled_back then
  fence = next_token()
  redis.call('HSET', lease, 'fence', text(fence))
  if holder == owner and (mode == 'look' or mode == 'careful') then -- it knows of a later holder
    redis.call('HDEL', lease, 'owner', 'until')
    holder = nil
  end
end

if holder and holder ~= owner and left > 0 then
  redis.call('ZREMRANGEBYSCORE', waiting, '-inf', now)
  redis.call('ZADD', waiting, now + left + ttl, ARGV[6])
  redis.call('PEXPIRE', waiting, left + ttl)
  -- After an outage the holder gets a whole lease to return, however little is left of this one.
  return {0, holder, fence, mode == 'look' and math.max(left, ttl) or left}
end
if mode == 'leave' and holder ~= owner and known[3] then return {0, '', fence, 0} end
if mode == 'look' and holder ~= owner then return {0, '', fence, ttl} end
if mode == 'careful' and (rolled_back or not known[3]) then return {0, '', fence, ttl} end

local goes_on = holder == owner or (mode == 'stay' or mode == 'leave') and not known[3]
local keeps_token = holder == owner and (mode == 'leave' or mode == 'stay' and left > 0)
if not keeps_token then fence = next_token() end
local reply = {goes_on and 1 or 2, fence, goes_on and 0 or ago}
if mode == 'leave' then
  redis.call('HDEL', lease, 'owner', 'until')
else
  redis.call('HSET', lease, 'owner', owner, 'until', text(now + ttl), 'fence', text(fence),
             'renewed', text(now))
end

for i = 8, #ARGV, 2 do
  local field, place = 'place:' .. ARGV[i], ARGV[i + 1]
  if goes_on and place ~= '' then
    redis.call('HSET', lease, field, place)
  else
    place = redis.call('HGET', lease, field) or ''
  end
  reply[#reply + 1] = place
end

redis.call('PEXPIRE', lease, ARGV[4])
if mode == 'leave' then
  for _, channel in ipairs(redis.call('ZRANGE', waiting, 0, -1)) do
    redis.pcall(publish, channel, ARGV[7])
  end
  redis.call('DEL', waiting)
end
return reply
