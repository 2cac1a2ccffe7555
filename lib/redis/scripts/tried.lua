-- tried(entry, times): how often an entry was given out, and how many of these times are in doubt.
-- anew(entry, all, doubt): replaces the entry by one that the next reader gets, at the cost of `budget`.
--
-- Redis counts how often an entry was given out. A member that died with the entry among others may
-- never have begun it: that is in doubt and counts as no attempt. Afterwards the entry is given out
-- alone. If a member dies then, the entry is the cause, and nothing is in doubt any more.

-- with budget
local function tried(entry, times)
  local all, doubt = entry[2][4] or 0, entry[2][6] or 0
  if times == 1 then doubt = doubt + 1 elseif times > 1 then doubt = 0 end
  return all + times, doubt
end
local function anew(entry, all, doubt)
  local key = entry[2][8] -- line.lua
  if key then
    redis.call('XADD', KEYS[1], '*', 'e', entry[2][2], 'a', all, 'd', doubt, 'k', key)
  else
    redis.call('XADD', KEYS[1], '*', 'e', entry[2][2], 'a', all, 'd', doubt)
  end
  redis.call('XDEL', KEYS[1], entry[1])
  budget = budget - #entry[2][2]
end
