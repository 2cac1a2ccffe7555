-- Reports whether other members could use a member's unstarted jobs.
--
-- KEYS   stream
-- ARGV   the member, how long another one may be silent and still count (ms)
-- reply  {the fewest entries that another member has in flight or -1: there is no other,
--        1 (the stream has entries that were not delivered yet) or 0}

--@include group/includes/consumers.lua
local fewest, pending = -1, 0
for _, one in ipairs(consumers(KEYS[1], redis.call)) do
  pending = pending + one.pending
  if one.name ~= ARGV[1] and one.is_member and one.idle < tonumber(ARGV[2]) and
      (fewest < 0 or one.pending < fewest) then
    fewest = one.pending
  end
end
return {fewest, redis.call('XLEN', KEYS[1]) > pending and 1 or 0}
