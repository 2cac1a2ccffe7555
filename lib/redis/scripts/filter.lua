-- Leaves out events that the caller would discard. It may let others through, so the caller checks again.
--
-- Six arguments from ARGV[filter_at] on, each of which may be "" or absent: the channel prefix, patterns (one
-- per line), two texts that the envelope must contain, and the earliest and latest timestamp.

-- with match
local filter = {cost = 0} -- of matching so far, as bytes of events that take as long to read
for i, name in ipairs({'prefix', 'patterns', 'id', 'correlation', 'earliest', 'latest'}) do
  filter[name] = ARGV[filter_at + i - 1] ~= '' and ARGV[filter_at + i - 1]
end

local function any_matches(event_type)
  for pattern in string.gmatch(filter.patterns, '[^\n]+') do
    if pattern == event_type or string.find(pattern, '[*>:]') and type_matches(pattern, event_type) then return true end
  end
  return false
end

local verdicts = {}
local function wants_channel(channel)
  if not filter.patterns then return true end
  if verdicts[channel] == nil then
    verdicts[channel] = any_matches(string.sub(channel, #(filter.prefix or '') + 1))
    filter.cost = filter.cost + #filter.patterns * 8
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
  local id = string.match(event, '^{"node":"%x+","local":%a+,"seq": *%d+,"eventId":"()')
  local after = id and string.find(event, '","type":', id, true)
  local time = after and string.match(event, '^","type":"[^"]*","version":"[^"]*","timestamp":"([^"]*)"', after)
  return not time or time >= (filter.earliest or time) and time <= (filter.latest or time)
end

local function wants(channel, event) return wants_channel(channel) and wants_text(event) and wants_time(event) end
