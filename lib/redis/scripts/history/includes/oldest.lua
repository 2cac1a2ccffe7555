-- oldest(total, read_only): the position of the oldest event ("": none), the number of entries (-1: no stream), and
-- the number of events before this stream was created.
--
-- Redis returns a position only together with the event, which may have megabytes, and XINFO STREAM copies the events
-- at both ends. So the result is cached in the state:
--   oldest  count of numbers that are not in the stream, position, events before the stream, last number
-- The cached value is valid until that count changes. Even then the stream is the same one if its first entry existed
-- when the value was written. Bundles (append_bundles.lua) also add to the count.
-- `note` is the field as it was read.
--
--@reads number_of, state, stream, time_of
--@assigns note

local function first_of(entry)
  if entry[1] == '' or not entry[2][HISTORY.count] then return entry[1] end
  return string.format('%.0f-%.0f', time_of(entry[1]), number_of(entry[1]) - entry[2][HISTORY.count] + 1)
end
local function oldest(total, read_only)
  local length = tonumber(redis.pcall('XLEN', stream)) or 0
  local less, first, begun, upto = string.match(note or '', '^(%S+) (%S+) (%d+) (%d+)$')
  if length > 0 and tonumber(less) == total - length then
    return first, length, tonumber(begun)
  end
  local top = length > 0 and upto
  top = top and redis.pcall('XRANGE', stream, '-', '+', 'COUNT', 1)[1]
  if not top or number_of(top[1]) > tonumber(upto) then
    --@include includes/xinfo.lua
    local info = by_name(redis.pcall('XINFO', 'STREAM', stream))
    top, length = info['first-entry'] or {''}, info['length'] or -1
    local bundled = redis.pcall('HGET', state, 'bundled')
    local more = info['length'] and type(bundled) == 'string' and string.match(bundled, '%d+$') or 0
    begun = math.max(0, total - more - (info['entries-added'] or info['length'] and total or 0))
  end
  first = first_of(top)
  if first ~= '' then
    note = string.format('%.0f %s %.0f %.0f', total - length, first, begun, total)
    if not read_only then redis.pcall('HSET', state, 'oldest', note) end
  end
  return first, length, tonumber(begun)
end
