-- A member has handled entries of a group with a pattern. The next events of their keys come.
--
-- KEYS   stream, what waits for its key (line.lua)
-- ARGV   the member, entry...
-- reply  how many it has settled: another member may have taken the others over. Or -k: the byte budget was
--        spent after the first k entries, and the rest have to be sent again

-- with budget, line
local stream, line = KEYS[1], KEYS[2]

-- Without ordering keys it does not matter who has an entry, as in a group of an exact type.
if not redis.call('ZRANGE', line, '0', '0')[1] then
  table.remove(ARGV, 1)
  -- with settle
end

local n = 0
for i = 2, #ARGV do
  if budget <= 0 then return 2 - i end
  local id = ARGV[i]
  if redis.call('XPENDING', stream, 'evbus', id, id, '1', ARGV[1])[1] then
    local entry = redis.call('XRANGE', stream, id, id)[1]
    redis.call('XACK', stream, 'evbus', id)
    redis.call('XDEL', stream, id)
    if entry then budget = budget - #entry[2][2] end
    if entry and entry[2][8] then budget = budget - free(stream, line, entry[2][8]) end
    n = n + 1
  end
end
return n
