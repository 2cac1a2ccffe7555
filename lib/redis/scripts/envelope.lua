-- Reads envelopes that the library has written (event/codec_write.c, event/codec_cloud.c), up to
-- their data.
--
-- ordering_key(option, event, event_type): what evb_feed_key() returns for a group with key=option,
--   and how many bytes it has hashed.
-- with_type(event, event_type): the envelope with its channel's type, which members of a pattern
--   group read from it. With wire.attributes=beside, an attribute may have taken that place.

local function string_end(text, at)
  repeat
    at = string.find(text, '["\\]', at + 1)
    local escaped = string.byte(text, at) == 92
    if escaped then at = at + 1 end
  until not escaped
  return at
end

-- Returns the index of the comma or brace that follows the value.
local function value_end(text, at)
  local depth, plain = 0, string.match(text, '^"[^"\\]*"()', at)
  while not plain do
    at = string.find(text, '[]["{},]', at)
    local byte = string.byte(text, at)
    if byte == 34 then at = string_end(text, at)
    elseif byte == 91 or byte == 123 then depth = depth + 1
    elseif depth == 0 then return at
    elseif byte ~= 44 then depth = depth - 1 end
    at = at + 1
  end
  return plain
end

local escapes = {b = '\b', f = '\f', n = '\n', r = '\r', t = '\t'}
local function unquote(value)
  if not value or string.byte(value) ~= 34 then return value end
  value = string.sub(value, 2, -2)
  if not string.find(value, '\\', 1, true) then return value end
  return (string.gsub(value, '\\(.)(%x?%x?%x?%x?)', function(kind, digits)
    return kind == 'u' and string.char(tonumber(digits, 16)) or (escapes[kind] or kind) .. digits
  end))
end

-- Returns the JSON text of an object's member and its index. The search ends at a name in `stop`.
local data_names = {data = 1, payload = 1, metadata = 1, dataBase64 = 1, data_base64 = 1}
local function member(text, wanted, at, stop)
  while text and string.byte(text, at) == 34 do
    local name, from = string.match(text, '^"([^"\\]*)":()', at)
    if not name then
      from = string_end(text, at) + 2
      name = unquote(string.sub(text, at, from - 2))
    end
    if stop and stop[name] then return end
    at = value_end(text, from) + 1
    if name == wanted then return string.sub(text, from, at - 2), from end
  end
end
local function field(event, name, at) return member(event, name, at or 2, data_names) end

local function with_type(event, event_type)
  local _, colon = string.find(event, ',"type":', 1, true)
  local quoted = '"' .. event_type .. '"'
  if not colon or string.sub(event, colon + 1, colon + #quoted) == quoted then return event end
  local after, _, attrs = value_end(event, colon + 1), field(event, 'attrs')
  local head, attr = string.sub(event, 1, colon) .. quoted, string.sub(event, colon - 6, after - 1)
  if not attrs then -- where the library would write them, for key_text()
    local id, from = field(event, 'correlationId')
    local at = id and from + #id or after
    return head .. string.sub(event, after, at - 1) .. ',"attrs":{' .. attr .. '}' .. string.sub(event, at)
  end
  return head .. string.sub(event, after, attrs) .. attr .. ',' .. string.sub(event, attrs + 1)
end

-- FNV-1a in two halves of 32 bits. Not every server's Lua has bit operations.
local has_bits, xor = pcall(function() return bit.bxor end)
if not has_bits then
  function xor(a, b)
    local sum, weight = 0, 1
    while a + b > 0 do
      sum, a, b, weight = sum + (a + b) % 2 * weight, (a - a % 2) / 2, (b - b % 2) / 2, weight * 2
    end
    return sum
  end
end
local function hash(text)
  local high, low, byte = 0xcbf29ce4, 0x84222325, string.byte
  for i = 1, #text do
    local old = low % 256
    low = low - old + xor(old, byte(text, i))
    local product = low * 0x1b3
    local rest = product % 2 ^ 32
    high, low = (high * 0x1b3 + low * 256 + (product - rest) / 2 ^ 32) % 2 ^ 32, rest
  end
  return string.format('%08x%08x', high, low)
end

-- As event/codec.c reads it: without surrounding white space, and a string with a NUL stays JSON.
local function attr_text(value)
  if not value or string.byte(value) ~= 34 then return value and string.match(value, '^%s*(.*%S)') end
  local text = unquote(value)
  return string.find(text, '\0', 1, true) and value or text
end

-- At the top level, these names are not attributes.
local own_names = ' node local seq eventId type version timestamp ttl source correlationId replyTo' ..
    ' inReplyTo error deadline attrs position specversion id time correlationid evbusseq evbustime' ..
    ' evbusttl evbussource evbusattrs '
local function key_text(option, event, event_type)
  if option == 'type' then return event_type end
  if option == 'all' then return '' end
  local is_cloud = string.find(event, '^{"node":"%x+","local":%a+,"evbusseq"')
  if option == 'source' then
    return unquote(is_cloud and field(event, 'evbussource') or field(event, 'source'))
  end
  -- Every envelope has a correlation id, before its attributes and its data.
  local correlation = is_cloud and 'correlationid' or 'correlationId'
  local at = string.find(event, ',"' .. correlation .. '":', 1, true)
  at = at and at + 1
  if option == 'correlation' then return unquote((field(event, correlation, at))) end
  local name = string.sub(option, 6)
  local value = member(unquote((field(event, is_cloud and 'evbusattrs' or 'attrs', at))), name, 2)
  if value then return attr_text(value) end
  local is_own = string.find(own_names, ' ' .. name .. ' ', 1, true) and not string.find(name, ' ')
  value = not is_own and field(event, name, at)
  -- In a CloudEvent this marks binary data, and members do not see it as an attribute.
  local is_marker = is_cloud and name == 'datacontenttype' and value == '"application/octet-stream"' and
      member(event, 'data_base64', at, {data = 1})
  return not is_marker and attr_text(value)
end

local hashes = {}
local function ordering_key(option, event, event_type)
  if option == 'none' then return '', 0 end
  local text = key_text(option, event, event_type) or ''
  hashes[text] = hashes[text] or hash(text)
  return hashes[text], #text
end
