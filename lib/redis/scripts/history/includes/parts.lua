-- The memory that the history's entries use. The state's field `parts` is "number:bytes...": the memory used by the
-- entries after the previous number, up to this one. While the stream has bundles, a part has the time of its position
-- after a second colon.
--
-- read_parts(text, from, last, unfinished, time, measures): its parts after the number `from`, and their `total`.
--   The unfinished part ends at the number `last`, and has this time or "". `unfinished` is its size, or nil if some
--   entries were not counted. In that case, or with `measures`, the sizes are corrected with MEMORY USAGE.
-- cut_for(parts, bytes): the number up to which entries must go to free that much, or 0.
-- bytes_upto(parts, number): the size of the entries up to this number.
-- step_for(parts, least): the number up to which one call may trim, so that it does not block Redis. That frees 64 MiB,
--   or `least` bytes if that is more.
--
--@reads stream

local function read_parts(text, from, last, unfinished, time, measures)
  local parts, previous = {total = 0}, from
  if not unfinished or type(text) ~= 'string' then
    text, unfinished, measures = string.format('%.0f:0', from), 1, true
  end
  text = string.format('%s %.0f:%.0f:%s', text, last, unfinished, time)
  for upto, size, its_time in string.gmatch(text, '(%d+):(%d+):?(%d*)') do
    upto = tonumber(upto)
    if upto > from and upto > previous then
      local after = math.max(previous, from)
      size = size * (upto - after) / (upto - previous)
      parts[#parts + 1], parts.total = {after = after, last = upto, size = size, ms = its_time}, parts.total + size
    end
    previous = upto
  end
  local measured = measures and redis.pcall('MEMORY', 'USAGE', stream, 'SAMPLES', '20000')
  if type(measured) ~= 'number' or parts.total <= 0 then return parts end
  for _, part in ipairs(parts) do part.size = part.size * measured / parts.total end
  parts.total = measured
  return parts
end

local function cut_for(parts, excess)
  local upto = 0
  for _, part in ipairs(parts) do
    if excess <= 0 then break end
    upto = part.after + math.ceil((part.last - part.after) * math.min(1, excess / part.size))
    excess = excess - part.size
  end
  return upto
end

local function bytes_upto(parts, upto)
  local sum = 0
  for _, part in ipairs(parts) do
    if upto <= part.after then break end
    sum = sum + part.size * math.min(1, (upto - part.after) / (part.last - part.after))
  end
  return sum
end

local function step_for(parts, least) return cut_for(parts, math.max(67108864, least)) end
