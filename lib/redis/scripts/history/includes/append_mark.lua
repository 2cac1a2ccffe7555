-- The part of append.lua that keeps a node's mark, by which a resent event is recognized.
--
-- The mark is the number of the last processed event, or "number|refused,refused,|why". Refused numbers stay until
-- the publisher has their result, so that a call repeated after a lost reply returns the same.
-- Within a call, `refused` is nil or a table with
--   list     the pieces of their text
--   why      the latest reason
--   earlier  the set of this call's numbers that an earlier call refused
--
--@reads ARGV

-- Returns the number of the last processed event, the mark without the numbers whose results the publisher has
-- received, and the refused numbers.
local function read_mark(key, first, events)
  local text = redis.call('GET', key) or '0'
  if text == ARGV[1] or tonumber(text) then return text + 0, text end

  -- The numbers ascend, and a burst can leave thousands, so a call parses only those up to its own events.
  local digits, from = string.match(text, '^(%d+)|()')
  local done, told, earlier = tonumber(digits), string.match(ARGV[3], '^%d+') + 0, {}
  local at, to = from, string.find(text, '|', from, true) - 1
  local needed = first <= done and first + events - 1 or told
  while at <= to do
    local word = string.match(text, '^%d+', at)
    local number = tonumber(word)
    if number > needed then break end
    at = at + #word + 1
    if number <= told then from = at else earlier[number] = true end
  end
  if from > to then return done, digits end
  return done, digits .. '|' .. string.sub(text, from),
      {list = {string.sub(text, from, to)}, why = string.sub(text, to + 2), earlier = earlier}
end

local function move_mark(key, number, first, refused, lifetime_ms)
  local text = number == first and ARGV[2] or string.format('%.0f', number)
  if refused then text = text .. '|' .. table.concat(refused.list) .. '|' .. refused.why end
  redis.pcall('SET', key, text, 'PX', lifetime_ms)
end
