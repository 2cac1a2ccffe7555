-- Idempotent publishing (publish.dedup), for append.lua.
--
-- open_once(word, mark): `word` is "told window event...": the window in ms, and which events of the
-- call are checked. Their keys are the last ones of the call, in the same order. Returns `told` and
--   check(i, number)           the result of an event that is not to be published, or nil
--   record(i, number, result)  starts the window of an event that has been accepted
--
-- A key holds the node and sequence number of the accepted event. So a resent event is recognized
-- even if its node's mark has expired.

local function open_once(word, mark)
  local words, key_of, once = {}, {}, {}
  for number in string.gmatch(word, '%d+') do words[#words + 1] = number end
  for i = 3, #words do key_of[tonumber(words[i])] = KEYS[#KEYS - #words + i] end
  local function owner(number) return string.format('%s %.0f', string.sub(mark, -16), number) end

  function once.check(i, number)
    local found = key_of[i] and redis.pcall('GET', key_of[i])
    if type(found) == 'string' then return found == owner(number) and -1 or -2 end
  end

  -- An event that is reported as failed leaves its id free, so that the program can try again.
  function once.record(i, number, result)
    local accepted = type(result) == 'number' and result >= 0 or string.find(result, '^KEEP ')
    if key_of[i] and accepted then redis.pcall('SET', key_of[i], owner(number), 'PX', words[2]) end
  end

  return tonumber(words[1]), once
end
