-- `latest` has a field for each channel, and there may be as many channels as events. The barrier and the calls that
-- add channels remove those whose events are gone, so that about half of the fields at most are obsolete.
-- A small index keeps each for an hour, so that a new group learns that its jobs were trimmed (look_back.lua).
--
-- prune_latest(cursor, first): `cursor` is the state's field `scan`, and `first` the position of the oldest event or
-- "". It takes 64 fields at a time, and continues only while most of them are obsolete.
-- count_new_channels(count): call after trimming. Prunes once for every 32; the state's field `channels` has the rest.
--
--@reads latest, now, state, stream

local function prune_latest(cursor, first)
  local first_ms, first_n = string.match(first, '^(%d+)%-(%d+)$')
  first_ms, first_n = tonumber(first_ms) or math.huge, tonumber(first_n)
  local is_small
  local function is_kept(ms)
    if now - ms >= 3600000 then return false end
    if is_small == nil then is_small = redis.pcall('HSCAN', latest, '0', 'COUNT', 256)[1] == '0' end
    return is_small
  end
  for _ = 1, 64 do
    local page, old = redis.pcall('HSCAN', latest, cursor, 'COUNT', 64), {}
    if not page[2] then break end
    cursor = page[1]
    for i = 1, #page[2], 2 do
      local ms, n = string.match(page[2][i + 1], '^(%d+)%-(%d+)$')
      local is_gone = ms and (ms + 0 < first_ms or ms + 0 == first_ms and n + 0 < first_n)
      if not ms or is_gone and not is_kept(ms) then old[#old + 1] = page[2][i] end
    end
    for _, field in ipairs(old) do redis.pcall('HDEL', latest, field) end
    if cursor == '0' or 4 * #old <= #page[2] then break end
  end
  redis.pcall('HSET', state, 'scan', cursor)
end

local function count_new_channels(count)
  local known = redis.pcall('HMGET', state, 'channels', 'scan')
  count = count + (tonumber(known[1]) or 0)
  redis.pcall('HSET', state, 'channels', count < 32 and count or 0)
  local top = count >= 32 and redis.pcall('XRANGE', stream, '-', '+', 'COUNT', 1)[1]
  if top then prune_latest(known[2] or '0', top[1]) end
end
