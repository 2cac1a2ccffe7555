-- The pattern groups that publishers serve. feed.lua lists them in the registry's field
-- "(patterns)", one a line: the name, the text that all matching channels begin with, the channel
-- prefix and the pattern, separated by tabs. Byte 1 stands for "=", which version 0.1.0 would take
-- for a group. Besides what position.lua describes, a group's state has its `key` option and the
-- time to live of its keys (`ttl`).
--
-- Needs line.lua.

-- with position, envelope, unfold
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

-- The next three functions agree with event/match.c. This one returns the index behind the glob's
-- piece at `at` if that piece takes the byte.
local function piece_takes(glob, at, byte)
  local first, second = string.byte(glob, at, at + 1)
  if first == 63 then return at + 1 end
  if first == 92 and second then return second == byte and at + 2 end
  if first ~= 91 then return first == byte and at + 1 end
  local negated, found = second == 94, false
  at = at + (negated and 2 or 1)
  while at <= #glob and string.byte(glob, at) ~= 93 do
    local low, middle, high = string.byte(glob, at, at + 2)
    if low == 92 and middle then low, high, at = middle, middle, at + 2
    elseif middle == 45 and high then at = at + 3
    else high, at = low, at + 1 end
    found = found or byte >= math.min(low, high) and byte <= math.max(low, high)
  end
  return found ~= negated and at + 1
end

local function glob_matches(glob, text)
  local at, i, star, star_i = 1, 1, nil, nil
  while i <= #text do
    if string.byte(glob, at) == 42 then
      at, star, star_i = at + 1, at + 1, i
    else
      at, i = piece_takes(glob, at, string.byte(text, i)), i + 1
      if not at and not star then return false end
      if not at then at, i, star_i = star, star_i + 1, star_i + 1 end
    end
  end
  return not string.find(glob, '[^*]', at)
end

local wildcards = {['*'] = '[^.]+', ['>'] = '.+', ['.'] = '%.', ['-'] = '%-'}
local function matches(prefix, pattern, channel)
  local event_type = string.sub(channel, #prefix + 1)
  if string.sub(channel, 1, #prefix) ~= prefix or
      string.sub(event_type, -5) == '.dead' and string.sub(pattern, -5) ~= '.dead' then
    return false
  end
  if string.sub(pattern, 1, 5) == 'glob:' then return glob_matches(string.sub(pattern, 6), event_type) end
  return string.find(event_type, '^' .. string.gsub(pattern, '[*>.-]', wildcards) .. '$') ~= nil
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
