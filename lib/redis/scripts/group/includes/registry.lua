-- The registry of groups is a hash: channel -> "group=until group=until" (ms of the server's time), and "" -> "1".
-- The values of its other fields have no "=", so that no reader takes them for groups.

--@include group/includes/registry_row.lua

-- The fields for a group's pause and backlog limit (control.lua), the events that it missed (backfill.lua), the
-- time of its last loss (join.lua), the newest entry that was removed before its delivery (skip_undelivered.lua), and
-- its group.ttl and the time at which it began (join.lua).
local function fields_of_group(name, channel)
  local suffix = name .. ':' .. channel
  return '(paused) ' .. suffix, '(limit) ' .. suffix, '(missed) ' .. suffix, '(lost) ' .. suffix,
         '(removed) ' .. suffix, '(ttl) ' .. suffix, '(begun) ' .. suffix
end

-- The field (ttl) is "TTL" or "TTL.LEAD": a group may be removed LEAD ms before its end (forget.lua). Returns both.
local function split_ttl(text)
  local ttl, lead = string.match(text or '', '^(%d+)%.?(%d*)$')
  return tonumber(ttl or ''), tonumber(lead or '') or 0
end

-- The field with the time at which a group was removed. It lasts for as long as a new group looks back (look_back.lua).
local function ended_field(name, channel) return '(ended) ' .. name .. ':' .. channel end

-- Returns "group=until" of each other group of the channel, and this group's end, or false if it is not registered.
local function other_groups(registry, name, channel)
  local others, own_end = {}, false
  for other, till in groups_in(redis.call('HGET', registry, channel) or '') do
    if other == name then own_end = till else others[#others + 1] = other .. '=' .. till end
  end
  return others, own_end
end

-- Returns the channel's row before this group's end, that end or false, and the rest. A registered group is found
-- without parsing the others.
local function split_row(registry, name, channel)
  local row = redis.call('HGET', registry, channel) or ''
  local _, at = string.find(' ' .. row, ' ' .. name .. '=', 1, true)
  local till = at and string.match(row, '^%d+', at)
  if till then return string.sub(row, 1, at - 1), till, string.sub(row, at + #till) end
  local groups, own_end = other_groups(registry, name, channel)
  groups[#groups + 1] = name .. '='
  return table.concat(groups, ' '), own_end, ''
end
