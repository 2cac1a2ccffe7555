-- A key that holds its owner for a time, or the word "done" (features/claim/key_lease.h).
--
-- KEYS   the key
-- ARGV   "take" (taken again, it has the whole time anew), "done" or "release", owner, ms
-- reply  {1, owner or "" (the key was free before), 0}; or, where nothing was done,
--        {0, owner, ms left} (another owner's) or {2, "done", ms left}
--
-- Redis itself keeps the end of the key, by the clock that may be set back (see clock.lua). The
-- owner of an event's claim ends with 16 digits; the first six are the length in milliseconds
-- (features/claim/claim_event.c).

local key, verb, owner, ms = KEYS[1], ARGV[1], ARGV[2], ARGV[3]
local there = redis.call('GET', key)
if there and there ~= owner then
  local left = redis.call('PTTL', key)
  local length = #there == 33 and string.match(there, '^%x+%-(%x%x%x%x%x%x)%x+$')
  length = length and tonumber(length, 16) or left
  if left > length then
    redis.pcall('PEXPIRE', key, length) -- as below
    redis.call('SET', key, there, 'PX', length)
    left = length
  end
  return {there == 'done' and 2 or 0, there, left}
end

if verb == 'release' then
  if there then redis.call('DEL', key) end
else
  redis.pcall('PEXPIRE', key, ms) -- lets SET run at maxmemory (oom.lua)
  redis.call('SET', key, verb == 'done' and 'done' or owner, 'PX', ms)
end
return {1, there or '', 0}
