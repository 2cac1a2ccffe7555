-- Resets the idle time of a member's entries in flight, so that no other member takes them over.
--
-- KEYS   stream
-- ARGV   the member, entry...
-- reply  the entries that the member still has; another member may have taken the others over

local reply = {}
for i = 2, #ARGV do
  local held = redis.call('XPENDING', KEYS[1], 'evbus', ARGV[i], ARGV[i], 1)[1]
  if held and held[2] == ARGV[1] then
    redis.call('XCLAIM', KEYS[1], 'evbus', ARGV[1], 0, ARGV[i], 'JUSTID')
    reply[#reply + 1] = ARGV[i]
  end
end
return reply
