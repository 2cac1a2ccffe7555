-- The part of append.lua that enforces backlog limits (control.lua).
--
-- limit_of(key): the limit of the group with this stream, or false. `has_limits` says whether it has found any.
-- over_limit(keys, patterns, events): why a group cannot take `events` more events, or nil. `keys` are the streams of
-- groups, and `patterns` is a list of pattern groups or nil.
--
--@reads KEYS

local limits, has_limits = {}, false
local function limit_of(key)
  local most = limits[key]
  if most == nil then
    most = tonumber((redis.pcall('HGET', KEYS[5], '(limit) ' .. string.sub(key, #KEYS[5] + 2)))) or false
    limits[key], has_limits = most, has_limits or most
  end
  return most
end
local function over_limit_of(key, line, events)
  local most = limit_of(key)
  if not most then return nil end
  local length, waiting = redis.pcall('XLEN', key), line and redis.pcall('ZCARD', line) or 0
  if type(length) == 'table' then return length.err end
  if type(waiting) == 'table' then return waiting.err end
  if math.max(length, waiting) + events <= most then return nil end
  return string.format('FULL the group %s of %s has reached its backlog limit of %.0f events',
      string.match(key, '^([^:]*):', #KEYS[5] + 2), string.match(key, '[^:]*$'), most)
end
local function over_limit(keys, patterns, events)
  local why
  for i = 1, #keys do why = why or over_limit_of(keys[i], nil, events) end
  for i = 1, patterns and #patterns or 0 do
    why = why or over_limit_of(patterns[i].stream, patterns[i].line, events)
  end
  return why
end
