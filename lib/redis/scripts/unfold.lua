-- unfold(id, text, low, high): of a bundle (event/bundle.h) the events with numbers from low to high,
-- {position, envelope} each, as if each had come alone. A text that is no bundle comes back as it is.

local function events_of(id, text, low, high)
  local ms, last = string.match(id, '^(%d+)%-(%d+)$')
  local head, seq, at = string.match(text, '^({"node":"%x+","local":%a+,"seq":)( *%d+),"eventId":%[()')
  local rows, separator = {}
  repeat
    local name, time, size, from = string.match(text, '^("[^"]*"),(%d+),(%d+),{()', at)
    rows[#rows + 1] = {name, time + 0, string.sub(text, from, from + size - 3)}
    at = from + size
    separator = string.sub(text, at - 1, at - 1)
  until separator ~= ',' or #rows > 256
  local _, stamp = string.find(text, '"timestamp":"', at, true)
  local common = string.sub(text, at, stamp + 17)
  local shared = string.match(text, '^(.-),"position":"%d+%-%d+"}$', stamp + 25)
  if #rows > 256 or #common + #shared > 4096 then return end -- or little would become much
  local events, before = {}, last - #rows
  for i = math.max(1, low - before), math.min(#rows, high - before) do
    local name, time, own = rows[i][1], rows[i][2], rows[i][3]
    local position = string.format('%s-%.0f', ms, before + i)
    if string.sub(own, 1, 16) ~= '"correlationId":' then
      own = '"correlationId":' .. name .. (own ~= '' and ',' .. own or '')
    end
    events[#events + 1] = {position, string.format(
        '%s%16.0f,"eventId":%s%s%02d.%03dZ%s,%s,"position":"%s"}', head, seq + i - 1, name, common,
        math.floor(time / 1000), time % 1000, shared, own, position)}
  end
  return events
end

local function unfold(id, text, low, high)
  local good, events = pcall(events_of, id, text, low, high)
  return good and events or {{id, text}}
end
