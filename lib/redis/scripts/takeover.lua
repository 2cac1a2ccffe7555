-- Claims one entry that no member has claimed for a while. What was given out and is in nobody's
-- hand goes to the next reader. At the end, consumers that have nothing in hand are deleted.
--
-- KEYS   stream
-- ARGV   idle (ms), "" or where to go on, the consumer or "" (it has no room), a consumer that is
--        to go at once (and nothing else) or "", 1 (nothing of silent members) or 0, most bytes of
--        data that the consumer takes
-- reply  {entries that go to the next reader, consumers deleted, where to go on or "", 1 (an entry
--        waits for a consumer with room) or 0}, and with an entry its id, how often it was given
--        out, this time included, and for how long members have had no room for it (ms) or 0

-- with tried
local idle, from, n, gone, page = tonumber(ARGV[1]), ARGV[2], 0, 0, 256
local function named(reply)
  local one = {}
  for i = 1, #reply, 2 do one[reply[i]] = reply[i + 1] end
  return one
end

-- Entries that were given out and are in nobody's hand: their consumer was deleted by hand, or
-- Redis started with a broken log. Where Redis counts what it has not given out yet, the counts
-- tell whether there are any. Otherwise all that is in hand is gone through.
local function lost(at, last)
  local held = redis.call('XPENDING', KEYS[1], 'evbus', at, '+', page)
  for i = 1, #held + 1 do
    if i > page then return at end
    local till = held[i] and '(' .. held[i][1] or last
    while true do
      local entry = redis.call('XRANGE', KEYS[1], at, till, 'COUNT', 1)[1]
      if not entry then break end
      redis.call('XACK', KEYS[1], 'evbus', entry[1]) -- lets XADD run at maxmemory (oom.lua)
      anew(entry, tried(entry, 0))
      n = n + 1
      if n >= page or budget <= 0 then return at end
    end
    at = till
  end
end

if ARGV[4] == '' and (from == '' or string.sub(from, 1, 1) == '?') then
  for _, about in ipairs(redis.call('XINFO', 'GROUPS', KEYS[1])) do
    local group = named(about)
    if group.name == 'evbus' and (not group.lag or
        redis.call('XLEN', KEYS[1]) ~= group.pending + group.lag) then
      local at = lost(from == '' and '-' or string.sub(from, 2), group['last-delivered-id'])
      if at then return {n, gone, '?' .. at, 0} end
    end
  end
  from = '-'
end

-- Entries of this consumer itself are not taken over: the member looks for them
-- (features/group/group_pending.c).
local held = ARGV[4] == '' and redis.call('XPENDING', KEYS[1], 'evbus', 'IDLE',
    ARGV[1], from, '+', 64) or {}
for _, one in ipairs(held) do
  local id, owner, unseen, times = one[1], one[2], one[3], one[4]
  local above = tonumber(string.match(owner, '^%(>(%d+)%)$'))
  if owner == ARGV[3] or owner == '(retry)' or
      above and above >= tonumber(ARGV[6]) and unseen < 3 * idle or
      ARGV[5] == '1' and string.sub(owner, 1, 1) ~= '(' then
    from = '(' .. id
  elseif ARGV[3] == '' then
    return {n, gone, from, 1}
  else
    redis.call('XCLAIM', KEYS[1], 'evbus', ARGV[3], 0, id, 'RETRYCOUNT', times + 1,
        'JUSTID')
    return {n, gone, '(' .. id, 0, id, times + 1, above and unseen or 0}
  end
end

if #held == 64 then return {n, gone, from, 0} end
for _, about in ipairs(redis.call('XINFO', 'CONSUMERS', KEYS[1], 'evbus')) do
  local one = named(about)
  if one.pending == 0 and (one.idle >= 2 * idle or one.name == ARGV[4]) then
    redis.call('XGROUP', 'DELCONSUMER', KEYS[1], 'evbus', one.name)
    gone = gone + 1
  end
end
return {n, gone, '', 0}
