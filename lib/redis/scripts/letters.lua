-- Reads back from a position the dead letters that were not settled yet.
--
-- KEYS   the history's stream, the letters that are settled (see letter.lua)
-- ARGV   position to begin with, position to end with, most entries to look at, most bytes,
--        a group or "" (all), "whole" or "brief"
-- reply  {"more" or "end", "", position of the last entry that it looked at or "0-0", 0,
--        position, channel, envelope, position, ...}. Brief: the group instead of the envelope.
--
-- A letter is known by its channel and by its attribute dead.group. In a CloudEvent, attributes are
-- JSON within a text, so there are backslashes before the quotes. The letter's id is near the
-- beginning of the envelope, in front of all that its publisher chose.

local from, till, most, room = ARGV[1], ARGV[2], tonumber(ARGV[3]), tonumber(ARGV[4])
local reply, page, seen, spent = {'end', '', '0-0', 0}, 1, 0, 0

local function take(at, channel, event)
  if string.sub(channel, -5) ~= '.dead' then return end
  local group = string.match(event, '"dead%.group\\*":\\*"([%w._-]+)')
  if not group or ARGV[5] ~= '' and group ~= ARGV[5] then return end
  local head = string.sub(event, 1, 160)
  local id = string.match(head, '"eventId":"([^"]+)"') or string.match(head, '"id":"([^"]+)"')
  if id and redis.call('HGET', KEYS[2], id) then return end
  local n = #reply
  reply[n + 1], reply[n + 2], reply[n + 3] = at, channel, ARGV[6] == 'brief' and group or event
end

-- Large events may come: as many at once as are likely to fit, and no more than four.
repeat
  page = math.min(page, most - seen)
  local entries = redis.call('XREVRANGE', KEYS[1], from, till, 'COUNT', page)
  for _, entry in ipairs(entries) do
    local at, channel, event = entry[1], entry[2][2] or '', entry[2][4] or ''
    take(at, channel, event)
    reply[3], from, seen, spent = at, '(' .. at, seen + 1, spent + #event + 64
    if spent >= room then break end
  end
  if #entries < page and spent < room then return reply end
  page = math.max(1, math.min(4, math.floor((room - spent) * seen / spent)))
until seen >= most or spent >= room
reply[1] = 'more'
return reply
