-- Records in the history's state that a publisher has dropped events, so that subscribers can report a gap.
--
-- KEYS   state
-- ARGV   retention (ms), {age of the first event (ms), age of the last drop (ms), node or "-", type or pattern}...
-- reply  1, or 0 if the history does not exist yet
--
-- The field `dropped` has a line "STAMP FROM TO NODE PATTERN" for each, newest first. STAMP is the time of this call,
-- and always increases. NODE is the publisher if its own subscribers have received the events. A line that does not
-- fit is merged into a newer one, so the field never covers less. send_barrier.lua removes the field.

--@include includes/now.lua
--@include includes/oom.lua
local LINES, DELAY = 32, 1000 -- DELAY allows for the time that this call took to arrive
local state, retention = KEYS[1], tonumber(ARGV[1])
local epoch, old = unpack(redis.call('HMGET', state, 'epoch', 'dropped'))
if not epoch then return 0 end

-- A stopped subscription needs the lines since its checkpoint.
--@include includes/ids.lua
--@include history/includes/holds.lua
allow_oom(state)
local hold = oldest_hold(now)
if hold then retention = math.max(retention, math.min(HOLD_MS, now - time_of(hold))) end

local function common_pattern(a, b)
  if a == b then return a end
  local head = ''
  for word in string.gmatch(a, '[^.]+%.') do
    if string.sub(b, #head + 1, #head + #word) ~= word then break end
    head = head .. word
  end
  return head .. '>'
end

-- Prefers two lines with the same pattern, and otherwise takes the two oldest.
local function choose_pair(lines)
  local older = {}
  for i = #lines, 1, -1 do
    if older[lines[i].pattern] then return i, older[lines[i].pattern] end
    older[lines[i].pattern] = i
  end
  return #lines - 1, #lines
end

local function merge_pair(lines)
  local newer, older = choose_pair(lines)
  local line, other = lines[newer], table.remove(lines, older)
  line.from, line.to = math.min(line.from, other.from), math.max(line.to, other.to)
  line.node, line.pattern = line.node == other.node and line.node or '-', common_pattern(line.pattern, other.pattern)
end

local newest = tonumber(string.match(old or '', '^%d+') or 0)
local stamp, lines = newest < 1e14 and math.max(now, newest + 1) or now, {}
for i = 2, #ARGV, 4 do
  lines[#lines + 1] = {stamp = stamp, from = math.max(0, now - ARGV[i] - DELAY), to = now - ARGV[i + 1] + 1,
                       node = ARGV[i + 2], pattern = ARGV[i + 3]}
end
for at, from, to, node, pattern in string.gmatch(old or '', '(%d+) (%d+) (%d+) (%S+) (%S+)\n') do
  if #lines < 2 * LINES and at + 0 >= now - retention and at + 0 < stamp then
    lines[#lines + 1] = {stamp = at + 0, from = from + 0, to = to + 0, node = node, pattern = pattern}
  end
end
while #lines > LINES do merge_pair(lines) end
for i, line in ipairs(lines) do
  lines[i] = table.concat({whole(line.stamp), whole(line.from), whole(line.to), line.node, line.pattern}, ' ') .. '\n'
end
redis.call('HSET', state, 'dropped', table.concat(lines))
return 1
