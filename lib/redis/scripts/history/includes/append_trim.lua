-- The part of append.lua that trims the history to its limits. While the stream has bundles, it has fewer entries than
-- events, so the oldest are trimmed by position.
--
-- trim_history() changes `bytes` and `cut` (append_memory.lua).
--
--@reads before, bundles, fields, is_counted, is_full, max_bytes, max_events, ms, n, now, state, stream
--@assigns bytes, cut, part_ends

local has_bundles = bundles and bundles.exist()
local function is_default(limit) return string.byte(limit) == 43 end -- "+"

-- Unread events may exceed a default up to four times. Only the end of a part finds out which have been read.
local most_events = max_events
if is_default(max_events) then
  most_events, part_ends = 4 * max_events, part_ends or n - n % (16 * math.ceil(max_events / 512)) > before
end

-- `kept` is the number of events that groups have yet to copy.
local kept, stop = 0, nil
if fields[STATE.owed] then
  --@include includes/ids.lua
  --@include history/includes/holds.lua
  --@include history/includes/first_after.lua
  --@include history/includes/owed.lua
  local owed = find_owed(now + 0, fields[STATE.owed])
  kept, stop = n - (owed or n), function(upto) return stop_at_owed(upto, owed) end
  stop(n - most_events)
end

local function number_before_first()
  if not has_bundles then return n - (tonumber(redis.pcall('XLEN', stream)) or 0) end
  local top = redis.pcall('XRANGE', stream, '-', '+', 'COUNT', '1')[1]
  return top and string.match(top[1], '%d+$') - (top[2][HISTORY.count] or 1) or n
end

local function save_parts(from, parts)
  local text = string.format('%.0f:0', from)
  for _, part in ipairs(parts) do
    text = string.format('%s %.0f:%.0f%s', text, part.last, part.size, part.ms ~= '' and ':' .. part.ms or '')
  end
  redis.pcall('HSET', state, 'parts', text)
  bytes = 0
end

-- `cut` applies only while a limit is exceeded. After Redis has replayed a part of a call, numbers repeat, so more than
-- n - cut entries can follow it. Without LIMIT 0, XTRIM ~ stops after 100 nodes.
local function trim_by_length(is_too_large)
  local length = is_too_large and math.max(0, math.min(most_events, n - cut)) or most_events
  local step = is_too_large and '0' or '100000'
  redis.pcall('XTRIM', stream, 'MAXLEN', '~', string.format('%.0f', math.max(length, kept)), 'LIMIT', step)
end

-- Trims up to the end of a part.
local function trim_by_position(from, parts)
  local upto, found = math.min(math.max(cut, n - most_events), n - kept), nil
  for _, part in ipairs(parts) do
    if part.last <= upto and part.ms ~= '' then found = part end
  end
  if found then
    redis.pcall('XTRIM', stream, 'MINID', '~', string.format('%s-%.0f', found.ms, found.last + 1), 'LIMIT', '0')
  end
  bundles.trimmed(from)
end

local function trim_history()
  local is_too_large = false
  if part_ends or is_full then
    --@include history/includes/parts.lua
    local from, text = number_before_first(), redis.pcall('HGET', state, 'parts')
    local parts = read_parts(text, from, n, is_counted and bytes, has_bundles and ms or '', n - from <= 20000)
    local upto = cut_for(parts, parts.total - max_bytes * 31 / 32 + 4096) -- so that the next part fits
    if is_default(max_bytes) or is_default(max_events) then
      --@include history/includes/append_defaults.lua
    end
    -- A step must outrun the publishers, and with bundles reach the end of a part.
    local step = step_for(parts, 2 * bytes + (has_bundles and parts[1] and parts[1].size or 0))
    upto = math.min(stop and stop(upto) or upto, step)
    is_too_large = upto > math.max(from, 0)
    if is_too_large then cut = string.format('%.0f', upto) end
    if part_ends then save_parts(from, parts) end
    if has_bundles then trim_by_position(from, parts) end
  end
  if not has_bundles then trim_by_length(is_too_large) end
end
