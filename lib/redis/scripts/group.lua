-- What a group has.
--
-- KEYS   its stream; of a group with a pattern, too, what waits for its key (line.lua)
-- ARGV   for how long a member may be silent before it counts as gone (ms)
-- reply  {entries that wait, entries in the hand of members, entries that were given out before,
--        entries among those that wait that await a retry,
--        member, its entries, for how long it has been silent (ms), member, ...}
--
-- Only a look at an entry tells whether it was given out before, so that number is of the first
-- 1000 entries, or of those in the first MiB.

-- with budget, consumers
local key, length = KEYS[1], redis.call('XLEN', KEYS[1])
local reply, in_hand, again, times = {length, 0, 0, 0}, 0, 0, {}
local all = consumers(key)
if not all then return reply end
if all.err then return all end

for _, one in ipairs(all) do
  if one.name == '(retry)' then reply[4] = one.pending end
  if one.is_member and (one.pending > 0 or one.idle < tonumber(ARGV[1])) then
    local n = #reply
    reply[n + 1], reply[n + 2], reply[n + 3] = one.name, one.pending, one.idle
    in_hand = in_hand + one.pending
  end
end

for _, one in ipairs(redis.call('XPENDING', key, 'evbus', '-', '+', 1000)) do
  times[one[1]] = one[4]
end
local from = '-'
for _ = 1, 1000 do
  local entry = budget > 0 and redis.call('XRANGE', key, from, '+', 'COUNT', 1)[1]
  if not entry then break end
  local id, fields = entry[1], entry[2]
  if tonumber(fields[4] or 0) > 0 or (times[id] or 0) > 1 then again = again + 1 end
  from, budget = '(' .. id, budget - #fields[2]
end

-- Beside each event that waits for its key, `line` has one row for each key of the stream's entries.
local waits = KEYS[2] and redis.pcall('ZCARD', KEYS[2])
waits = type(waits) == 'number' and math.max(0, waits - length) or 0
reply[1], reply[2], reply[3] = math.max(0, length - in_hand) + waits, in_hand, again
return reply
