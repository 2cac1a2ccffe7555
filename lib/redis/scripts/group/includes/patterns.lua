-- The pattern groups that publishers serve. feed.lua lists them in the registry's field
-- "(patterns)", one a line: the name, the text that all matching channels begin with, the channel
-- prefix and the pattern, separated by tabs. Byte 1 stands for "=", which version 0.1.0 would take
-- for a group. Besides what position.lua describes, a group's state has its `key` option, and
-- `ttl`, the expiry that older publishers give its line.
--
--@reads give, has_group

--@include group/includes/position.lua
--@include includes/envelope.lua
--@include includes/match.lua
local function listed_groups(list)
  return string.gmatch((string.gsub(list, '\1', '=')), '([^\t]*)\t([^\t]*)\t([^\t]*)\t([^\n]*)\n')
end

local function new_group(registry, name, prefix, pattern)
  local before, tag = string.match(registry, '^(.*)group(:{.*)$')
  local tail = tag .. ':' .. name .. ':' .. prefix .. pattern
  return {name = name, prefix = prefix, pattern = pattern, channel = prefix .. pattern,
          stream = before .. 'group' .. tail, state = before .. 'feed' .. tail,
          line = before .. 'line' .. tail}
end

-- Returns false if the group has been removed.
local function load_group(registry, group)
  local row = redis.call('HGET', registry, group.channel) or ''
  local known = redis.pcall('HMGET', group.state, 'at', 'skipped', 'base', 'key', 'till')
  group.at, group.skipped, group.base = known[1], known[2], tonumber(known[3] or 0)
  group.key, group.till = known[4], tonumber(known[5] or 0)
  return group.at and group.key and has_group(row, group.name) or false
end

local function save_group(group)
  redis.call('HSET', group.state, 'at', group.at, 'skipped', group.skipped or '0-0',
             'base', string.format('%.0f', group.base))
end

local function matches(prefix, pattern, channel)
  return string.sub(channel, 1, #prefix) == prefix and type_matches(pattern, string.sub(channel, #prefix + 1))
end

-- The same rule as wants_letter() in features/group/group_feed.c.
local function wants(group, event, event_type)
  local name, pattern = letter_of(event, event_type)
  return not name or string.sub(group.pattern, -5) == '.dead' and
      string.sub(event_type, -15) ~= '.dead.dead.dead' and (name ~= group.name or pattern ~= group.pattern)
end

-- Gives the group the events of one message of a matching channel, {position, envelope} each. Raises
-- an error if Redis refuses one. Returns the length of their keys' texts.
local function deliver(group, channel, events)
  local event_type, moved = string.sub(channel, #group.prefix + 1), {at = group.at, base = group.base}
  local before, hashed = move(moved, events[1][1]) - 1, 0
  local has_type = with_type(events[1][2], event_type) == events[1][2] -- a bundle has only one
  for i = 1, #events do
    local event = has_type and events[i][2] or with_type(events[i][2], event_type)
    if wants(group, event, event_type) then
      local key, length = ordering_key(group.key, event, event_type)
      give(group.stream, group.line, key, event, before + i)
      hashed = hashed + length
    end
    group.at, group.base = events[i][1], moved.base
  end
  return hashed
end
