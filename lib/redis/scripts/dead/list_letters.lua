-- Reads dead letters that are not settled, newest first: those in the store, or those only in the history.
--
-- KEYS   the seven of unread.lua
-- ARGV   "store" or "history" (optionally followed by a space and the maximum number of letters), where to begin,
--        where to end, a group or "", the id of a letter or of its event or "", and optionally the arguments of
--        filter.lua, whose patterns are for the type that failed
-- reply  {"more" or "end", "", the last entry that it looked at or "0-0", how many entries of the store it looked at,
--        position, channel, envelope, position, ...}. A letter without a position has its entry's id instead.

local filter_at = 6
--@include dead/includes/unread.lua
local letters = KEYS[6]
--@include includes/filter.lua
local from, till, group, id = ARGV[2], ARGV[3], ARGV[4], ARGV[5]
local source, most = string.match(ARGV[1], '^(%a+) ?(%d*)$')
local order, reply = KEYS[5], {'end', '', '0-0', 0}

local function add(position, of, event)
  local n = #reply
  if wants_text(event) and wants_time(event) then reply[n + 1], reply[n + 2], reply[n + 3] = position, of, event end
  if most ~= '' and #reply >= 4 + 3 * most then budget = 0 end
end
local function is_wanted(its_group, its_channel)
  return (group == '' or its_group == group) and wants_channel(string.sub(its_channel, 1, -6))
end

if source == 'history' then
  local cursor = imported()
  local upto = unread(cursor)
  if not upto then return reply end
  if from == '+' or upto ~= '+' and is_after(from, upto) then from = upto end
  if till == '-' or not is_after(till, cursor) then till = '(' .. cursor end
  local last, more = scan('XREVRANGE', from, till, function(position, of, event)
    local letter, its_group = foreign_letter(of, event)
    if letter and is_wanted(its_group, of) then add(position, of, event) end
  end)
  reply[1], reply[3] = more and 'more' or 'end', last or '0-0'
  return reply
end

local exact = id ~= '' and string.match(redis.call('HGET', letters, 'i ' .. id) or '', '^%S+')
if exact and from == '+' then from, till = exact, exact end

-- An imported letter's event id was cut at its first escape. The caller checks every letter again.
for _ = 1, 16 do
  local entries = redis.call('XREVRANGE', order, from, till, 'COUNT', 128)
  for _, entry in ipairs(entries) do
    local fields = entry[2]
    local letter = fields[LETTER.id]
    reply[3], reply[4] = entry[1], reply[4] + 1
    if (id == '' or letter == id or fields[LETTER.event_id] == id or
        fields[LETTER.event_id] == string.match(id, '^([^"\\]*)["\\]')) and
        is_wanted(string.match(fields[LETTER.row], ' (%S+)$'), fields[LETTER.channel]) and
        not redis.call('HGET', notes, letter) then
      local event = redis.call('HGET', letters, 'e ' .. letter)
      local position = fields[LETTER.position]
      if event then add(position ~= '' and position or entry[1], fields[LETTER.channel], event) end
      budget = budget - #(event or '') - 1024
    end
    if budget <= 0 then break end
  end
  if budget <= 0 then break end
  if #entries < 128 then return reply end
  from = '(' .. reply[3]
end
reply[1] = 'more'
return reply
