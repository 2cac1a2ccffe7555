-- A member has handled entries of a group with a pattern. The next events of their keys come.
--
-- KEYS   stream, what waits for its key (line.lua)
-- ARGV   the member, entry...
-- reply  how many it had in flight: another member may have taken the others over. Or -k: the byte budget was
--        spent after the first k entries, and the rest have to be sent again

-- with budget, line
local n = 0
for i = 2, #ARGV do
  if budget <= 0 then return 2 - i end
  local id = ARGV[i]
  local held = redis.call('XPENDING', KEYS[1], 'evbus', id, id, 1)[1]
  if held and held[2] == ARGV[1] then
    local entry = redis.call('XRANGE', KEYS[1], id, id)[1]
    redis.call('XACK', KEYS[1], 'evbus', id)
    redis.call('XDEL', KEYS[1], id)
    if entry then budget = budget - #entry[2][2] end
    if entry and entry[2][8] then budget = budget - free(KEYS[1], KEYS[2], entry[2][8]) end
    n = n + 1
  end
end
return n
