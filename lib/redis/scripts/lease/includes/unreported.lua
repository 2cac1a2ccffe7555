-- find_unreported(index, cursor): searches the index (witness.lua) from this cursor for a key whose checkpoints may
-- lack their holds. Returns {the cursor of its page, the key, its value there} or nil, and the number of keys seen.

local function find_unreported(index, cursor)
  local seen = 0
  repeat
    local page = redis.pcall('HSCAN', index, cursor, 'MATCH', 'index *', 'COUNT', 512)
    if page.err then break end
    seen = seen + #page[2] / 2
    for i = 1, #page[2], 2 do
      local key, entry = string.sub(page[2][i], #'index ' + 1), page[2][i + 1]
      if string.find(entry, '^[02] %d+$') then return {cursor, key, entry}, seen end
    end
    cursor = page[1]
  until cursor == '0'
  return nil, seen
end
