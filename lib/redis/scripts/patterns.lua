-- The pattern groups that publishers serve. feed.lua lists them in the registry's field
-- "(patterns)", one a line: the name, the text that all matching channels begin with, the channel
-- prefix and the pattern, separated by tabs. Byte 1 stands for "=", which version 0.1.0 would take
-- for a group. Besides what position.lua describes, a group's state has its `key` option and the
-- time to live of its keys (`ttl`).
--
-- Needs line.lua.

-- with position, envelope, unfold, match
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
  local row = ' ' .. (redis.call('HGET', registry, group.channel) or '')
  local known = redis.pcall('HMGET', group.state, 'at', 'skipped', 'base', 'key', 'ttl', 'till')
  group.at, group.skipped, group.base = known[1], known[2], tonumber(known[3] or 0)
  group.key, group.ttl, group.till = known[4], known[5], tonumber(known[6] or 0)
  return group.at and group.key and string.find(row, ' ' .. group.name .. '=', 1, true) or false
end

local function save_group(group)
  redis.call('HSET', group.state, 'at', group.at, 'skipped', group.skipped or '0-0',
             'base', string.format('%.0f', group.base))
  if group.has_line then redis.call('PEXPIRE', group.line, group.ttl) end
end

local function matches(prefix, pattern, channel)
  local event_type = string.sub(channel, #prefix + 1)
  if string.sub(channel, 1, #prefix) ~= prefix or
      string.sub(event_type, -5) == '.dead' and string.sub(pattern, -5) ~= '.dead' then
    return false
  end
  return type_matches(pattern, event_type)
end

-- Gives the group one event of a matching channel. Raises an error if Redis refuses it. Returns the
-- length of its key's text.
local function deliver(group, channel, event, position)
  local event_type = string.sub(channel, #group.prefix + 1)
  event = with_type(event, event_type)
  local key, hashed = ordering_key(group.key, event, event_type)
  local moved = {at = group.at, base = group.base}
  give(group.stream, group.line, key, event, move(moved, position))
  group.at, group.base, group.has_line = position, moved.base, group.has_line or key ~= ''
  return hashed
end
