-- tried(entry, times): the entry's total number of deliveries, and how many of these are in doubt.
-- anew(entry, all, doubt, reason): replaces the entry by a new one for the next reader, and charges `budget`. `reason`
-- says why the last attempt failed; "" if none was given, nil to keep the entry's. Readers of every version find the
-- fields by their position, so the reason is part of the name of the field d.
--
-- Redis counts an entry's deliveries. A member that died with several entries may never have started this one, so
-- that delivery is in doubt and does not count as an attempt. An entry is replaced only by a process that has survived
-- it. An entry that causes crashes stays pending instead, where its delivery count reveals it (take_over.lua).
--
--@reads KEYS

--@include includes/budget.lua
local function tried(entry, times)
  local all, doubt = entry[2][JOB.deliveries] or 0, entry[2][JOB.in_doubt] or 0
  return all + times, doubt + math.max(times, 0)
end
local function anew(entry, all, doubt, reason)
  local key = entry[2][JOB.key] -- line.lua
  local d = reason == '' and 'd' or reason and 'd ' .. reason or entry[2][JOB.reason] or 'd'
  if key then
    redis.call('XADD', KEYS[1], '*', 'e', entry[2][JOB.event], 'a', all, d, doubt, 'k', key)
  else
    redis.call('XADD', KEYS[1], '*', 'e', entry[2][JOB.event], 'a', all, d, doubt)
  end
  redis.call('XDEL', KEYS[1], entry[1])
  budget = budget - #entry[2][JOB.event]
end
