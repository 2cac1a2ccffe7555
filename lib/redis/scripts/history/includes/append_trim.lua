-- The part of append.lua that trims the history to its limits.
--
-- The state's field `parts` is "number:bytes...": the memory used by the entries after the previous number, up to
-- this one. While the stream has bundles, it has fewer entries than events, so the oldest are trimmed by position. A
-- part then has the time of its position after a second colon.
--
-- trim_history() changes `bytes` and `cut` (append_memory.lua).
--
--@reads bundles, is_counted, is_full, max_bytes, max_events, ms, n, part_ends, state, stream
--@assigns bytes, cut

local has_bundles = bundles and bundles.exist()

local function number_before_first()
  if not has_bundles then return n - (tonumber(redis.pcall('XLEN', stream)) or 0) end
  local top = redis.pcall('XRANGE', stream, '-', '+', 'COUNT', '1')[1]
  return top and string.match(top[1], '%d+$') - (top[2][HISTORY.count] or 1) or n
end

-- Returns the parts after the number `from`, including the unfinished one, and their total size. The sizes are
-- corrected with MEMORY USAGE if that visits at most 20,000 nodes, or if some entries were not counted.
local function read_parts(from)
  local text, parts, total, previous = redis.pcall('HGET', state, 'parts'), {}, 0, from
  local measures = n - from <= 20000
  if not is_counted or type(text) ~= 'string' then
    text, bytes, measures = string.format('%.0f:0', from), 1, true
  end
  text = string.format('%s %.0f:%.0f%s', text, n, bytes, has_bundles and ':' .. ms or '')
  for upto, size, time in string.gmatch(text, '(%d+):(%d+):?(%d*)') do
    upto = tonumber(upto)
    if upto > from and upto > previous then
      local after = math.max(previous, from)
      size = size * (upto - after) / (upto - previous)
      parts[#parts + 1], total = {after = after, last = upto, size = size, ms = time}, total + size
    end
    previous = upto
  end
  local measured = measures and redis.pcall('MEMORY', 'USAGE', stream, 'SAMPLES', '20000')
  if type(measured) ~= 'number' or total <= 0 then return parts, total end
  for _, part in ipairs(parts) do part.size = part.size * measured / total end
  return parts, measured
end

local function save_parts(from, parts)
  local text = string.format('%.0f:0', from)
  for _, part in ipairs(parts) do
    text = string.format('%s %.0f:%.0f%s', text, part.last, part.size, part.ms ~= '' and ':' .. part.ms or '')
  end
  redis.pcall('HSET', state, 'parts', text)
  bytes = 0
end

-- Advances `cut` until the next part fits within the size limit.
local function move_cut(parts, excess)
  for _, part in ipairs(parts) do
    if excess <= 0 then return end
    local count = math.ceil((part.last - part.after) * math.min(1, excess / part.size))
    cut, excess = string.format('%.0f', part.after + count), excess - part.size
  end
end

-- `cut` applies only while the size limit is exceeded. After Redis has replayed a part of a call, numbers repeat, so
-- more than n - cut entries can follow it. Without LIMIT 0, XTRIM ~ stops after 100 nodes.
local function trim_by_length(is_too_large)
  local length = is_too_large and math.max(0, math.min(max_events, n - cut)) or max_events
  redis.pcall('XTRIM', stream, 'MAXLEN', '~', string.format('%.0f', length), 'LIMIT', '0')
end

-- Trims up to the end of a part.
local function trim_by_position(from, parts)
  local upto, found = math.max(cut, n - max_events), nil
  for _, part in ipairs(parts) do
    if part.last <= upto and part.ms ~= '' then found = part end
  end
  if found then
    redis.pcall('XTRIM', stream, 'MINID', '~', string.format('%s-%.0f', found.ms, found.last + 1), 'LIMIT', '0')
  end
  bundles.trimmed(from)
end

local function trim_history()
  local excess = 0
  if part_ends or is_full then
    local from = number_before_first()
    local parts, total = read_parts(from)
    excess = total - max_bytes * 31 / 32 + 4096
    move_cut(parts, excess)
    if part_ends then save_parts(from, parts) end
    if has_bundles then trim_by_position(from, parts) end
  end
  if not has_bundles then trim_by_length(excess > 0) end
end
