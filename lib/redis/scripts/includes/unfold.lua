-- unfold(id, text, low, high): splits a bundle (event/bundle.h) and returns its events with numbers from low to high,
-- each as {position, envelope}, as if published alone. A text that is not a bundle is returned unchanged. If the
-- bundle has no position, neither have the envelopes.

local function events_of(id, text, low, high)
  local byte, format, match, sub = string.byte, string.format, string.match, string.sub
  local ms, last = match(id, '^(%d+%-)(%d+)$')
  local head, seq, at = match(text, '^({"node":"%x+","local":%a+,"seq":)( *%d+),"eventId":%[()')
  local rows, count = {}, 0
  repeat
    local name, time, size, from = match(text, '^("[^"]*"),(%d+),(%d+),{()', at)
    count, at = count + 1, from + size
    rows[count] = {name, time, from, at - 3}
  until byte(text, at - 1) ~= 44 or count > 256
  local _, stamp = string.find(text, '"timestamp":"', at, true)
  local common = sub(text, at, stamp + 17)
  local shared = match(text, '^(.-),"position":"%d+%-%d+"}$', stamp + 25)
  local has_position = shared ~= nil
  shared = shared or match(text, '^(.*)}$', stamp + 25)
  if count > 256 or #common + #shared > 4096 then return end -- or little would become much

  -- Formatting is slow, so it is done for numbers only. %d is the quickest, but no wider than a long.
  local events, before, middles = {}, last - count, {}
  seq = seq - 1
  local digits = math.max(seq, before) + count < 2147483647 and 'd' or '.0f'
  local seq_shape, shape = '%16' .. digits, '%' .. digits
  for i = math.max(1, low - before), math.min(count, high - before) do
    local row, position = rows[i], ms .. format(shape, before + i)
    local name, time, own = row[1], row[2], sub(text, row[3], row[4])
    middles[time] = middles[time] or
        format('%s%02d.%03dZ%s,', common, math.floor(time / 1000), time % 1000, shared)
    local has_correlation = byte(own, 2) == 99 and sub(own, 1, 16) == '"correlationId":'
    local envelope = head .. format(seq_shape, seq + i) .. ',"eventId":' .. name .. middles[time] ..
        (has_correlation and '' or '"correlationId":') .. (has_correlation and '' or name) ..
        ((has_correlation or own == '') and '' or ',') .. own .. ',"position":"' .. position .. '"}'
    row[1], row[2] = position, has_position and envelope or sub(envelope, 1, -#position - 16) .. '}'
    events[#events + 1] = row
  end
  return events
end

local function unfold(id, text, low, high)
  local good, events = pcall(events_of, id, text, low, high)
  return good and events or {{id, text}}
end
