-- Reads many waiting entries of a group. Unlike XREADGROUP, it stops when the byte budget is spent.
--
-- KEYS   stream
-- ARGV   the member, maximum entries, maximum entries beyond the budget
-- reply  as XREADGROUP's, with its errors

--@include includes/budget.lua
local left, step, entries, count = tonumber(ARGV[2]), tonumber(ARGV[3]), {}, 0
while left > 0 and budget > 0 do
  local asked = math.min(left, step)
  local reply = redis.pcall('XREADGROUP', 'GROUP', 'evbus', ARGV[1], 'COUNT', asked, 'STREAMS', KEYS[1], '>')
  if not reply then break end
  if reply.err then return reply end
  local page = reply[1][2]
  for i = 1, #page do
    entries[count + i] = page[i]
    budget = budget - #(page[i][2][JOB.event] or '')
  end
  count, left = count + #page, left - asked
end
return {{KEYS[1], entries}}
