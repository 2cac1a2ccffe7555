-- Reads the whole key of a durable subscription or leader. HGETALL would need another permission.
--
-- read_fields(key): a table of its fields, which is empty for a key of another type; or nil and an error reply.
-- pattern_of(field): the pattern whose checkpoint a leader keeps in this field, or nil.

local function read_fields(key)
  local fields, cursor = {}, '0'
  repeat
    local page = redis.pcall('HSCAN', key, cursor, 'COUNT', 512)
    if page.err then return string.find(page.err, 'WRONGTYPE', 1, true) and {}, page end
    for i = 1, #page[2], 2 do fields[page[2][i]] = page[2][i + 1] end
    cursor = page[1]
  until cursor == '0'
  return fields
end

local function pattern_of(field)
  return string.match(field, '^place:(.-) %d+$') or string.match(field, '^place:(.*)$')
end
