-- Acknowledges entries of a pattern group, and moves the next event of each ordering key into the stream.
--
-- KEYS   stream, line (line.lua)
-- ARGV   the member, {entry (same_job.lua), its field k or ""}...
-- reply  how many it has settled: another member may have taken the others over. Or -k: the call ended after the
--        first k entries, because the byte budget was spent or a key was repeated; the rest have to be sent again

--@include includes/budget.lua
--@include group/includes/line.lua
--@include group/includes/same_job.lua
check_entries(KEYS[1], ARGV, 2, #ARGV, 2)
local ARGV, call, stream, line = ARGV, redis.call, KEYS[1], KEYS[2]
local unpack = table.unpack or unpack -- Lua 5.4, which some servers have, or 5.1

-- Entries usually finish in order, so one range covers most of them. The others are looked up singly.
local is_held = {}
local range = call('XPENDING', stream, 'evbus', ARGV[2], ARGV[#ARGV - 1], math.floor(#ARGV / 2), ARGV[1])
for i = 1, #range do is_held[range[i][1]] = true end

-- Find the member's entries and the next event of each key.
local ids, keys, next_of, count, has_next, partial = {}, {}, {}, 0, false, nil
for i = 2, #ARGV, 2 do
  local id, key = ARGV[i], ARGV[i + 1]
  if is_held[id] or is_held[id] == nil and call('XPENDING', stream, 'evbus', id, id, '1', ARGV[1])[1] then
    if budget <= 0 or next_of[key] ~= nil then
      partial = 1 - math.floor(i / 2)
      break
    end
    count = count + 1
    ids[count], keys[count], is_held[id] = id, key, false
    if key ~= '' then
      local waiting = first_waiting(line, key) or false
      next_of[key] = waiting
      if waiting then budget, has_next = budget - #waiting, true end
    end
  end
end
if count == 0 then return 0 end

-- A command that is refused halfway would lose the events that are being moved.
if has_next then
  --@include includes/acl.lua
  local denied = check_permissions(line, {{'ZADD', line, '-1', ''}, {'ZREMRANGEBYSCORE', line, '-1', '-1'}}) or
      check_permissions(stream, {{'XADD', stream, '*', 'e', ''}})
  if denied then return denied end
end

-- Only the call that deletes an entry frees its key. Backwards, because Redis searches for the stream's new first
-- entry whenever the first one is deleted.
local leaving, words = {}, 0
for i = count, 1, -1 do
  local key = keys[i]
  if call('XDEL', stream, ids[i]) == 1 and key ~= '' then
    leaving[words + 1], leaving[words + 2], words = '-1', next_of[key] or key, words + 2
  else
    next_of[key] = nil
  end
end
if words > 0 then leave_line(line, unpack(leaving)) end
for i = 1, count do
  local waiting = next_of[keys[i]]
  if waiting then add_waiting(stream, keys[i], waiting) end
end
local settled = call('XACK', stream, 'evbus', unpack(ids))
return partial or settled
