-- The part of append.lua that gives stored events to pattern groups.
--
-- fan_out(registry, list, channels, declared): before the first write. Returns nil if the keys of
-- a matching group are not declared, or a table with
--   groups                         channel -> the groups that match it (patterns.lua)
--   start(from, last, now, full)   after the first write; `from` is the result of fanned_from()
--   give(channel, event, at, number, size)
--                                  for each message that gets a position, `at`, with this number
--   save()                         saves the groups' positions, and returns whether all were saved
-- A group that is not current, or that Redis refuses an event for, is left to refill.lua.
-- One with a backlog limit catches up here first, because the limit counts only what the group has.
--
--@reads give, has_group, limit_of, state, stream, unfold

--@include group/includes/patterns.lua
local function fan_out(registry, list, channels, declared)
  local fan, all = {groups = {}}, {}
  for channel in pairs(channels) do fan.groups[channel] = {} end
  for name, head, prefix, pattern in listed_groups(list) do
    local group, exists
    for channel, groups in pairs(fan.groups) do
      if string.sub(channel, 1, #head) == head and matches(prefix, pattern, channel) then
        if not group then
          group = new_group(registry, name, prefix, pattern)
          if not declared[group.state] then return nil end
          exists = load_group(registry, group)
          if exists then all[#all + 1] = group end
        end
        if exists then groups[#groups + 1] = group end
      end
    end
  end

  function fan.start(from, last, now, full)
    local large
    --@include group/includes/catch_up.lua
    for _, group in ipairs(all) do
      if not full and not is_current(group, from) and limit_of(group.stream) then
        large = large or tonumber(redis.call('HGET', state, 'large') or 0)
        catch_up(group)
      end
      group.is_current = is_current(group, from)
    end
  end

  function fan.give(channel, event, at, number, size)
    local groups = fan.groups[channel]
    local events = size > 1 and groups[1] and unfold(at, event, 0, math.huge)
    for i = 1, #groups do
      local group = groups[i]
      local is_given = group.is_current
      if events then
        is_given = is_given and pcall(deliver_all, group, channel, events)
      else
        is_given = is_given and pcall(deliver, group, channel, at, event, number)
      end
      group.is_current, group.changed, group.skipped = is_given, true, is_given and '0-0' or at
    end
  end

  function fan.save()
    local is_saved = true
    for _, group in ipairs(all) do
      if group.changed and not pcall(save_group, group) then is_saved = false end
    end
    return is_saved
  end
  return fan
end
