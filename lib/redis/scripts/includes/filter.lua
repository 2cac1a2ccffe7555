-- Leaves out events that the caller would discard. It may let others through, so the caller checks again.
--
-- Six arguments from ARGV[filter_at] on, each of which may be "" or absent: the channel prefix, patterns (one
-- per line), two texts that the envelope must contain, and the earliest and latest timestamp.
--
--@reads ARGV, filter_at

--@include includes/match.lua
local filter = {}
for i, name in ipairs({'prefix', 'patterns', 'id', 'correlation', 'earliest', 'latest'}) do
  filter[name] = ARGV[filter_at + i - 1] ~= '' and ARGV[filter_at + i - 1]
end

-- Lua patterns that a matching type contains in this order. Interpreting a glob byte by byte would take many
-- times as long as reading an event, so a class stands for any byte, and an unusual one for any rest.
local function parts_of(pattern)
  local glob, parts = string.match(pattern, '^glob:(.*)'), {}
  if not glob then return {words_pattern(pattern)} end
  if string.find(glob, '\\') or string.find(glob, '%-%]') then glob = string.match(glob, '^[^[\\]*') .. '*' end
  glob = string.gsub(string.gsub(glob, '%[[^%]]*%]?', '?'), '[^%w*?]', '%%%0')
  for part in string.gmatch('^' .. string.gsub(glob, '%?', '.') .. '$', '[^*]+') do parts[#parts + 1] = part end
  return parts
end

-- The patterns with wildcards are listed by the words before the first wildcard, and globs under "".
local known_patterns, by_prefix = {}, {}
for pattern in string.gmatch(filter.patterns or '', '[^\n]+') do
  local is_glob = string.sub(pattern, 1, 5) == 'glob:'
  if not known_patterns[pattern] and (is_glob or string.find(pattern, '[*>]')) then
    local prefix = is_glob and '' or string.match(pattern, '^[^*>]*')
    by_prefix[prefix] = by_prefix[prefix] or {}
    table.insert(by_prefix[prefix], parts_of(pattern))
  end
  known_patterns[pattern] = true
end

-- Trying more than eight patterns would cost Redis more than sending the event.
local function may_match(list, event_type)
  if not list or #list > 8 then return list ~= nil end
  for _, parts in ipairs(list) do
    local at = 0
    for i = 1, #parts do at = at and select(2, string.find(event_type, parts[i], at + 1)) end
    if at then return true end
  end
  return false
end

local function may_match_wildcards(event_type)
  local length = next(by_prefix) and 0
  while length do
    if may_match(by_prefix[string.sub(event_type, 1, length)], event_type) then return true end
    length = string.find(event_type, '.', length + 1, true)
  end
  return false
end

local verdicts = {}
local function wants_channel(channel)
  if verdicts[channel] == nil then
    local event_type = string.sub(channel, #(filter.prefix or '') + 1)
    verdicts[channel] = not filter.patterns or known_patterns[event_type] or may_match_wildcards(event_type)
  end
  return verdicts[channel]
end

-- Also for a coalesced message, which has the texts of all its events.
local function wants_text(text)
  return (not filter.id or string.find(text, filter.id, 1, true)) and
      (not filter.correlation or string.find(text, filter.correlation, 1, true))
end

-- It knows the timestamp of the default wire format only.
local function wants_time(event)
  if not filter.earliest and not filter.latest then return true end
  local id = string.match(event, '^{"node":"%x+","local":%a+,"seq": *%d+[,":%w]-,"eventId":"()') -- with or without sig
  local after = id and string.find(event, '","type":', id, true)
  local time = after and string.match(event, '^","type":"[^"]*","version":"[^"]*","timestamp":"([^"]*)"', after)
  return not time or time >= (filter.earliest or time) and time <= (filter.latest or time)
end

local function wants(channel, event) return wants_channel(channel) and wants_text(event) and wants_time(event) end
