-- Publishes a fence and tells what the history has.
--
-- KEYS   stream, state, latest of each channel
-- ARGV   channel, text, oldest age (ms), time to live of idle keys (ms), optional bus.role ("" is a
--        service), optional age (ms) of the first event that the caller published without storing it
-- reply  {receivers or why it was refused, epoch, last position, first position or "", length or -1
--        (no stream), server's time (ms), entries before this stream was made, position of the
--        newest entry that was trimmed: its time may be that of the entry behind it}, and a ninth
--        item, 1, if Redis is at maxmemory, and a tenth if the state has `unstored`
--
-- It also trims by age, keeps the keys alive, and forgets the latest of channels whose event is
-- gone. For an observer it writes nothing, and the epoch is "" until another bus has set it.
--
-- The field `unstored` of the state is "from to position": between these times (ms) events were
-- published that the history lacks, and it ended at that position when that was last reported.
--
-- Two more roles change nothing, and reply 1 or an error: "probe" checks whether the user may keep
-- the history, and "probe-script" only whether it may run scripts. Both get the other keys of
-- append.lua too, which Redis checks before the script runs.

if ARGV[5] == 'probe-script' then return 1 end
local stream, state, latest, note = KEYS[1], KEYS[2], KEYS[3], nil
-- with newest, oldest, guest, oom

-- What is refused later goes unnoticed. Redis can tell beforehand since 7.0.
for _, need in ipairs(redis.acl_check_cmd and {
    {'time', 'TIME'}, {'get', 'GET', state}, {'set', 'SET', state, '1'},
    {'hget', 'HGET', state, 'f'}, {'hmget', 'HMGET', state, 'f'},
    {'hset', 'HSET', state, 'f', '1'}, {'hsetnx', 'HSETNX', state, 'f', '1'},
    {'hdel', 'HDEL', state, 'f'}, {'hscan', 'HSCAN', state, '0'},
    {'pexpire', 'PEXPIRE', state, '1'}, {'xadd', 'XADD', stream, '1-1', 'c', 'e'},
    {'xlen', 'XLEN', stream}, {'xrevrange', 'XREVRANGE', stream, '+', '-'},
    {'xtrim', 'XTRIM', stream, 'MAXLEN', '1'}, {'xinfo|stream', 'XINFO', 'STREAM', stream},
    {'memory|usage', 'MEMORY', 'USAGE', stream}} or {}) do
  local checked, allowed = pcall(redis.acl_check_cmd, unpack(need, 2))
  if checked and not allowed then
    return redis.error_reply('NOPERM the user needs +' .. need[1] .. ' for ' .. stream)
  elseif not checked and need[2] ~= 'MEMORY' then -- without it the limit of bytes is less exact
    return redis.error_reply('ERR the server has no ' .. need[2])
  end
end

local clock = redis.call('TIME')
if ARGV[5] == 'probe' then
  redis.call('HGET', state, 'epoch')
  redis.call('XLEN', stream)
  -- Before 7.0 only an attempt tells. Redis rejects this id after it has checked the permission.
  local added = not redis.acl_check_cmd and redis.pcall('XADD', stream, '0-0', 'c', 'e')
  return added and not string.find(added.err, '0-0', 1, true) and added or 1
end
local now = clock[1] * 1000 + math.floor(clock[2] / 1000)
local read_only, extend = ARGV[5] == 'observer', ARGV[5] == 'guest' and select(2, as_guest(ARGV[4]))
local write = read_only and function() end or redis.pcall

-- HSETNX shows whether Redis is full. An observer calls it only where it changes nothing.
local function set_epoch() return redis.pcall('HSETNX', state, 'epoch', clock[1] .. '.' .. clock[2]) end
local full = (not read_only or redis.call('HGET', state, 'epoch')) and is_oom(set_epoch())
if full and not read_only then
  allow_oom(state)
  set_epoch()
end
local known = redis.call('HMGET', state, 'epoch', 'last', 'gone', 'oldest', 'scan', 'unstored')
local last, gone = newest(known[2]), known[3] or '0-0'
if last ~= (known[2] or '0-0') then write('HSET', state, 'last', last) end
note = known[4]

local unstored = known[6]
local from, to = string.match(unstored or '', '^(%d+) (%d+) ')
if to and tonumber(to) < now - ARGV[3] then
  unstored, from = nil, nil
  write('HDEL', state, 'unstored')
end
if ARGV[6] then
  unstored = string.format('%.0f %.0f %s', math.min(tonumber(from or now), now - ARGV[6]), now, last)
  write('HSET', state, 'unstored', unstored)
end

local total = number_of(last)
local first, length, begun = oldest(total, read_only)

-- Some 100,000 entries at a time. Redis finds the newest entry before a time quickly if there is
-- one; otherwise it looks through the whole stream.
if not read_only and first ~= '' and time_of(first) < now - ARGV[3] then
  local limit = string.format('%.0f-0', now - ARGV[3])
  local old = redis.pcall('XREVRANGE', stream, '(' .. limit, '-', 'COUNT', 1)[1]
  local some = redis.pcall('XTRIM', stream, 'MINID', '~', limit, 'LIMIT', 100000)
  if old and (tonumber(some) or 0) < 50000 then
    redis.pcall('XTRIM', stream, 'MINID', limit)
    gone = old[1]
    redis.pcall('HSET', state, 'gone', gone)
  end
  first, length, begun = oldest(total)
end

local before = first == '' and total or number_of(first) - 1
if number_of(gone) ~= before then
  gone = string.format('%.0f-%.0f', time_of(first == '' and last or first), before)
end

-- There may be as many types as events: 64 at a time, as long as a quarter of them is old.
local since, cursor = first == '' and math.huge or time_of(first), known[5] or '0'
for _ = 1, read_only and 0 or 64 do
  local some, old = redis.pcall('HSCAN', latest, cursor, 'COUNT', 64), {}
  if not some[2] then break end
  cursor = some[1]
  for i = 1, #some[2], 2 do
    if (time_of(some[2][i + 1]) or 0) < since then
      old[#old + 1] = some[2][i]
    end
  end
  for _, channel in ipairs(old) do redis.pcall('HDEL', latest, channel) end
  if cursor == '0' or 4 * #old <= #some[2] then break end
end
write('HSET', state, 'scan', cursor)

if extend then
  extend()
else
  for _, key in ipairs(KEYS) do write('PEXPIRE', key, ARGV[4]) end
end
local heard = redis.pcall(publish, ARGV[1], ARGV[2])
if type(heard) == 'table' then heard = heard.err end
return {heard, known[1] or '', last, first, length, now, begun, gone,
        full and 1 or unstored and 0 or nil, unstored or nil}
