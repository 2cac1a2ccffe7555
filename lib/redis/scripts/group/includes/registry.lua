-- The registry of groups is a hash: channel -> "group=until group=until" (ms of the server's time), and "" -> "1".
-- The values of its other fields have no "=", so that no reader takes them for groups.

-- The fields for a group's pause and backlog limit (control.lua), the events that it missed (backfill.lua), the
-- time of its last loss (join.lua), the newest entry that was removed before its delivery (control_job.lua), and its
-- group.ttl (join.lua).
local function fields_of_group(name, channel)
  local suffix = name .. ':' .. channel
  return '(paused) ' .. suffix, '(limit) ' .. suffix, '(missed) ' .. suffix, '(lost) ' .. suffix,
         '(removed) ' .. suffix, '(ttl) ' .. suffix
end

-- Returns "group=until" of each other group of the channel, and whether this group is registered.
local function other_groups(registry, name, channel)
  local others, exists = {}, false
  for row, other in string.gmatch(redis.call('HGET', registry, channel) or '', '(([^ =]+)=%d+)') do
    if other == name then exists = true else others[#others + 1] = row end
  end
  return others, exists
end
