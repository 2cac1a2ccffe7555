-- Reports whether other members could use a member's unstarted jobs.
--
-- KEYS   stream
-- ARGV   the member, how long another one may be silent and still count (ms)
-- reply  {the fewest entries that another member has in flight or -1: there is no other,
--        1 (the stream has entries that were not delivered yet) or 0}

local fewest, pending = -1, 0
for _, about in ipairs(redis.call('XINFO', 'CONSUMERS', KEYS[1], 'evbus')) do
  local one = {}
  for i = 1, #about, 2 do one[about[i]] = about[i + 1] end
  pending = pending + one.pending
  if one.name ~= ARGV[1] and string.sub(one.name, 1, 1) ~= '(' and one.idle < tonumber(ARGV[2]) and
      (fewest < 0 or one.pending < fewest) then
    fewest = one.pending
  end
end
return {fewest, redis.call('XLEN', KEYS[1]) > pending and 1 or 0}
