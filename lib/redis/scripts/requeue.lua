-- Gives entries back.
--
-- KEYS   stream
-- ARGV   {entry, how, times, idle}...
--          how    enum evb_group_back; or a name that says what there was no room for: "(>1048576)"
--          times  how often it was given out, this time included
--          idle   for how long it is to have been idle (ms) if it stays in hand
-- reply  how many were pending, and not given to another member since. Or -k: the byte budget was
--        spent after the first k entries, and the rest have to be sent again
--
-- An entry goes to the next reader as a new entry. One that was given out alone, or that its member
-- has no room for, stays in the list of those in hand, for a member that looks for such. It stands
-- there under a name in parentheses, which is no member's and says how much was too little.

-- with tried
local n = 0

for i = 1, #ARGV, 4 do
  if budget <= 0 then return (1 - i) / 4 end
  local id, how, times = ARGV[i], ARGV[i + 1], tonumber(ARGV[i + 2])
  local held = redis.call('XPENDING', KEYS[1], 'evbus', id, id, 1)[1]
  if held and held[4] == times then
    n = n + 1
    if how == '1' or (how == '0' and times == 1) then
      local entry = redis.call('XRANGE', KEYS[1], id, id)[1]
      redis.call('XACK', KEYS[1], 'evbus', id)
      if entry then
        local all, doubt = tried(entry, times - 1)
        anew(entry, all + how, doubt)
      end
    else
      local above = string.sub(how, 1, 1) == '(' and how
      redis.call('XCLAIM', KEYS[1], 'evbus', above or '(gone)', 0, id, 'IDLE',
          ARGV[i + 3], 'RETRYCOUNT', how == '3' and times or times - 1, 'JUSTID')
    end
  end
end
return n
