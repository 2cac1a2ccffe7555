-- Publishes several events and adds them to the stream, once each.
--
-- KEYS   stream, state, mark of this node, latest of each channel, registry of groups,
--        streams of groups...: of the channels below, and where an entry is settled; the
--        three keys of each pattern group that may match (fanout.lua), or the registry once more if
--        the user may not access those
-- ARGV   after, first, told (the answers up to that number have come), time to live of the mark
--        (ms), most events, most bytes, number of special events,
--        {which event, "yes" or "no": is it kept, or how many events it is a bundle of, "" or the
--        number of the key of a group where it settles an entry, that entry}...; of a group with a
--        pattern ">" and that entry, and the next key is what waits for its key there (line.lua),
--        or, for an event that waits for its time: {which, "@" and that time (ms), the number of the
--        first key of later.lua, the word for later.store()}. An event that replaces a waiting one has
--        that number too, and "!" and its id
--        {channel, envelope without its last brace}...
--        A service's history lives as long as its mark. A guest (guest.lua) adds a space and the
--        history's least time to live to that of the mark, and puts "?" before each limit that
--        applies only if no service uses the history.
-- reply  {ms, n, result...}; n is the number of the entry before the first one that was added.
--        A result is
--          the receivers, and the groups that have it
--          -1               it was done before, or what it settles is settled
--          -2               a duplicate; once.lua describes what it adds to `told` and KEYS
--          "KEEP <error>"   published, but not kept
--          "GROUP <error>"  a group did not get it
--          "LOST <error>"   neither kept nor given to a group
--          "FULL <message>" refused, because a group has reached its backlog limit (limit.lua). An
--                           event that settles an entry, or whose entry is "+", or whose key number begins
--                           with "+", is exempt
--          <error>          why it is refused, or was before
--        Or the error ORDER: an event before these is missing, and nothing was done.
--        Or {"GROUPS", {channel, its groups as the registry has them}...}: streams of these are not
--        among the keys, and nothing was done. Hosted servers refuse keys that are not declared.
--        For pattern groups, the channel is "(patterns)". Without any channel, a group may have room for
--        only a part of a bundle, and the events have to come again one by one.
--
-- The stream's entries have c (channel) and e (the envelope as published, with its position). Those
-- of groups have the same e. An entry of a bundle (event/bundle.h) has k, too: how many events are in
-- it. Its position is that of its last event. A bundle is never sent again as one. Groups get an entry
-- for each of its events.
--
-- Redis lets a script that has written run to its end. What may be refused (memory, disk, replicas,
-- the role of a replica) is therefore refused at the first write, before anything has happened.
-- Redis's Lua hashes each byte of each string that it makes, which is a third of the cost of a
-- call. So an event is one string as it comes and one as it goes out, and the second is kept.
--
-- The memory of the stream is counted as events come, for Redis measures it by visiting each node.
-- A node has up to 4 KiB, or one larger entry. Most allocators have four sizes to each power of
-- two, and the tree takes some 200 bytes a node. The state has
--   count  last number that was counted, bytes since the last part, how full the last node is, and
--          up to which number entries are to go
--   parts  number:bytes...: what the entries up to that number take, from the number before it on
--   added  what processes of the first release have added since: their events, and 128 bytes each.
--          They set it to 0 when it is a sixteenth of the limit
--   large  number of the newest event of more than 256 KiB, for the script read
--   bundled  number of the newest event in a bundle, and how many events more than entries came
--          since this stream was made. Entries are no longer as many as events then, and the oldest
--          go by their position, which parts have behind a second colon. Once the last bundle is
--          trimmed, only the second number stays: oldest.lua needs it to recognize a deleted stream

local stream, state, mark, latest = KEYS[1], KEYS[2], KEYS[3], KEYS[4]
-- with newest, line, guest, oom, later
local after, first, told = tonumber(ARGV[1]), tonumber(ARGV[2]), tonumber(ARGV[3])
local once
if not told then
  -- with once
  told, once = open_once(ARGV[3], mark)
end
local base, more = 6 + 4 * ARGV[7], nil
local count = (#ARGV - base - 1) / 2
local keeps, events, settles = count, count, 0
for i = 8, base + 1, 4 do
  more = more or {}
  more[tonumber(ARGV[i])] = i
  if ARGV[i + 1] == 'no' or string.find(ARGV[i + 1], '^@') then keeps = keeps - 1 end
  if ARGV[i + 2] ~= '' and not string.find(ARGV[i + 1], '^@') and not string.find(ARGV[i + 3], '^!') then
    settles = settles + 1
  end
  events = events + (tonumber(ARGV[i + 1]) or 1) - 1
end

-- An event is published before it is stored. Since 7.0 Redis can tell beforehand whether it may be.
if keeps > 0 and redis.acl_check_cmd then
  local checked, allowed = pcall(redis.acl_check_cmd, 'XADD', stream, '1-1', 'c', 'e')
  if checked and not allowed then
    return redis.error_reply('NOPERM events cannot be stored: the user needs +xadd for ' .. stream)
  end
end

-- The mark is the number of the last event that was done, or "number|refused,refused,|why". Refused
-- numbers stay until their answer has come: if it was lost, the next call tells the same. They
-- ascend, and a burst can leave thousands, so a call parses only those up to its own events.
local text = redis.call('GET', mark) or '0'
local done, numbers, why, refused = tonumber(text), {}, nil, nil
if not done then
  local from = string.find(text, '|', 1, true) + 1
  local to = string.find(text, '|', from, true) - 1
  done, why, refused = tonumber(string.sub(text, 1, from - 2)), string.sub(text, to + 2), {}
  local at, needed = from, first <= done and first + events - 1 or told
  while at <= to do
    local digits = string.match(text, '^%d+', at)
    local number = tonumber(digits)
    if number > needed then break end
    at = at + #digits + 1
    if number <= told then from = at else refused[number] = true end
  end
  numbers[1] = from <= to and string.sub(text, from, to) or nil
end
local function mark_of(number)
  number = string.format('%.0f', number)
  return numbers[1] and number .. '|' .. table.concat(numbers) .. '|' .. why or number
end

if after > done then
  return redis.error_reply('ORDER an event before these is missing')
end

-- Events that are not kept come this way because their publisher knows that the type has groups. If
-- this user may not see which, the groups do not have the event.
local groups = redis.pcall('HGET', KEYS[5], '')
local known, hidden = groups == '1' and {} or nil, type(groups) == 'table' and groups.err
local fan
-- with limit, unfold
if known then
  local declared, others = {}, {'GROUPS'}
  for i = 6, #KEYS do declared[KEYS[i]] = true end
  for i = events > count and 1 or math.max(1, done - first + 2), count do
    local channel = ARGV[base + 2 * i]
    if not known[channel] then
      local names, keys, all = redis.pcall('HGET', KEYS[5], channel), {}, true
      for name in string.gmatch(type(names) == 'string' and names or '', '([^ =]+)=') do
        local key = KEYS[5] .. ':' .. name .. ':' .. channel
        keys[#keys + 1], all = key, all and declared[key]
      end
      known[channel] = keys
      if not all then others[#others + 1], others[#others + 2] = channel, names end
    end
  end
  local patterns = keeps > 0 and not declared[KEYS[5]] and redis.call('HGET', KEYS[5], '(patterns)')
  if patterns then
    -- with fanout
    fan = fan_out(KEYS[5], patterns, known, declared)
    if not fan then others[#others + 1], others[#others + 2] = '(patterns)', patterns end
  end
  if #others > 1 then return others end
end

local past = redis.call('HMGET', state, 'last', 'added', 'count', 'bundled', 'fanned')
local last, newest_bundled = past[1], string.match(past[4] or '', '^(%d+) %d+$')
local surplus = string.match(past[4] or '', '%d+$')
if keeps > 0 and (after == 0 or not last) then last = newest(last) end
local ms, n = string.match(last or '0-0', '^(%d+)%-(%d+)$')
local clock = redis.call('TIME')
local now = clock[1] * 1000 + math.floor(clock[2] / 1000)
if now > tonumber(ms) then ms = string.format('%.0f', now) end
n = tonumber(n)

local mark_ms, most_events, most_bytes, extend = ARGV[4], ARGV[5], ARGV[6], nil
if not tonumber(mark_ms) then
  local lifetime, has_service
  mark_ms, lifetime = string.match(mark_ms, '^(%d+) (%d+)$')
  has_service, extend = as_guest(lifetime)
  local function limit(given)
    return tonumber(given) or has_service and 2 ^ 50 or string.sub(given, 2)
  end
  most_events, most_bytes = limit(most_events), limit(most_bytes)
end

-- The first write. With it a node's first call keeps the keys from living for ever if no fence
-- follows. At maxmemory dead letters pass, for each replaces an entry. Any other call is
-- refused, but still trims the history to its limits: that may be the only way to free memory.
if settles == count then allow_oom(state) end
local refusal = redis.pcall('SET', mark, mark_of(done), 'PX', mark_ms)
local full = is_oom(refusal) and past[1]
if refusal.err and not full then return refusal end
if full then
  allow_oom(state)
  count, first, ms = 0, 0, string.match(last, '^%d+')
end
if fan then fan.start(past[5], last, now, full) end
for i = 1, known and events > count and count or 0 do
  local channel = more[i] and tonumber(ARGV[more[i] + 1]) and ARGV[base + 2 * i]
  if channel and over_limit(channel, events, fan and fan.groups[channel]) then return {'GROUPS'} end
end
local reply, fresh, before, failed, spent = {ms, n}, {}, n, nil, nil
if surplus and redis.call('XLEN', stream) == 0 and redis.pcall('XINFO', 'STREAM', stream).err then
  surplus = 0 -- the stream was deleted
  redis.pcall('HSET', state, 'bundled', newest_bundled and newest_bundled .. ' 0' or '0')
end

local upto, bytes, filled, cut = string.match(past[3] or '', '^(%d+) (%d+) (%d+) (%d+)$')
local others, theirs = n - (upto or 0), tonumber(past[2] or 0)
local counted = upto and others >= 0 and theirs >= 128 * others
bytes, filled = (bytes or 0) + theirs - 64 * others, tonumber(filled or 4096)
cut = counted and cut or 0
local function taken(size)
  local step = 1
  while 8 * step < size do step = 2 * step end
  return math.ceil(size / step) * step
end

-- A failover or a flush may have taken all of the group.
local function is_held(key, id)
  local held = redis.pcall('XPENDING', key, 'evbus', id, id, 1)
  if held.err and not string.find(held.err, 'NOGROUP', 1, true) then error(held.err, 0) end
  return #held > 0
end

local function hand_out(channel, event, at, size)
  local missed, got, jobs = nil, 0, size > 1 and known[channel][1] and unfold(at, event, 0, math.huge)
  for _, key in ipairs(known[channel]) do
    local added
    for i = 1, size do
      added = redis.pcall('XADD', key, '*', 'e', jobs and jobs[i][2] or event)
      if type(added) == 'table' then break end
    end
    if type(added) == 'table' then missed = added.err else got = got + 1 end
  end
  return missed, got
end

-- In a Cluster patterns have one channel for all events, which get their own channel in front there.
local all = publish == 'SPUBLISH' and string.match(ARGV[base + 2], '^[^}]*}:') .. '*'
if all and redis.pcall('PUBSUB', 'SHARDNUMSUB', all)[2] == 0 then all = nil end

-- %d is much quicker, but no wider than a long of the server's. What each event needs is at hand, and
-- what most do not have is not looked for.
local shape = ms .. (n + events < 2147483647 and '-%d' or '-%.0f')
local number, lifted = first - 1, 0
local ARGV, call, format, type = ARGV, redis.pcall, string.format, type
for i = 1, count do
  local result, extra, size_of, stays, key, id, waits =
      -1, more and more[i], 1, false, nil, nil, nil
  if extra then
    size_of, stays = tonumber(ARGV[extra + 1]) or 1, ARGV[extra + 1] == 'no'
    key, id = KEYS[tonumber(ARGV[extra + 2])], ARGV[extra + 3]
    if string.sub(ARGV[extra + 1], 1, 1) ~= '@' and string.sub(id, 1, 1) == '>' then
      waits, id = KEYS[ARGV[extra + 2] + 1], string.sub(id, 2)
    end
  end
  number = number + size_of
  local repeated = once and number > done and once.check(i, number)
  local replaces = key and string.sub(id, 1, 1) == '!' and open_later(tonumber(ARGV[extra + 2]))
  if replaces then key = nil end
  if number <= done then
    if refused and refused[number] then result = why end
  elseif repeated then
    result = repeated
  elseif key and string.find(ARGV[extra + 1], '^@') then
    local stored, problem = pcall(open_later(tonumber(ARGV[extra + 2])).store, ARGV[base + 2 * i],
        ARGV[base + 1 + 2 * i], number, string.sub(ARGV[extra + 1], 2), id)
    result = stored and 0 or 'LOST ' .. (type(problem) == 'table' and problem.err or problem)
  elseif not key or is_held(key, id) then
    local channel, event = ARGV[base + 2 * i], ARGV[base + 1 + 2 * i]
    local at = format(shape, n + size_of)
    if failed or stays then event = event .. '}'
    else event = event .. ',"position":"' .. at .. '"}' end
    local over = known and not key and id ~= '+' and
        not (replaces and string.find(ARGV[extra + 2], '^%+')) and
        over_limit(channel, size_of, fan and not stays and fan.groups[channel])
    -- Without sharding, subscribers on any node of a Cluster receive it, and must know whose position it has.
    local message = master and not (failed or stays) and
        ARGV[base + 1 + 2 * i] .. ',"position":"' .. at .. '"' .. master or event
    result = over and {err = over} or call(publish, channel, message)
    if type(result) == 'table' then
      result = result.err
      for one = number - size_of + 1, number do
        numbers[#numbers + 1], why = string.format('%.0f,', one), result
      end
    else
      local heard, missed, got = all and call(publish, all, channel .. '\n' .. event)
      if heard and type(heard) == 'number' then result = result + heard end
      if known then
        missed, got = hand_out(channel, event, at, size_of)
        result = result + got
      end
      if fan and not failed and not stays then fan.give(channel, event, at, size_of) end
      missed = missed or stays and not key and hidden
      local kept = not stays and (failed or
          size_of == 1 and call('XADD', stream, at, 'c', channel, 'e', event) or
          size_of > 1 and call('XADD', stream, at, 'c', channel, 'e', event, 'k', size_of))
      -- It was published with its position, so that position is spent. The events behind it get
      -- none.
      if type(kept) == 'table' then
        failed, spent = kept, newest(at)
        result = missed and 'LOST ' .. missed or 'KEEP ' .. kept.err
      else
        if kept then
          n, lifted = n + size_of, lifted + size_of - 1
          fresh[channel] = at
          local size = #channel + #event
          if filled + size > 4095 then
            if filled < 4096 then bytes = bytes + taken(filled) - 4096 end
            bytes, filled = bytes + 200 + math.max(4096, taken(size + 37)), 22
          end
          filled = filled + size + 15
          if size > 262144 then redis.pcall('HSET', state, 'large', n) end
        end
        result = missed and 'GROUP ' .. missed or result
      end
      if replaces then pcall(replaces.cancel, channel, string.sub(id, 2)) end
      if key then
        local entry = waits and redis.call('XRANGE', key, id, id)[1]
        redis.call('XACK', key, 'evbus', id)
        redis.call('XDEL', key, id)
        if entry and entry[2][8] then free(key, waits, entry[2][8]) end
      end
    end
  end
  if once then once.record(i, number, result) end
  reply[i + 2] = result
end

-- The mark moves last. Redis 7.0, killed while it writes a transaction to its log, runs the part
-- that it had written when it starts a second time. Events that are there twice can be told apart;
-- events that only the mark knows of would be lost.
if number > done then
  redis.pcall('SET', mark, mark_of(number), 'PX', mark_ms)
end

-- The number before the first entry. A stream with bundles is asked for it.
local bundled = lifted > 0 or newest_bundled
local function before_first()
  local top = bundled and redis.pcall('XRANGE', stream, '-', '+', 'COUNT', 1)[1]
  if not bundled then return n - (tonumber(redis.pcall('XLEN', stream)) or 0) end
  return top and string.match(top[1], '%d+$') - (top[2][6] or 1) or n
end

-- A part ends with each thirty-second of the limit. Then the oldest entries go, if all parts are
-- more than the limit. The sum is corrected by what Redis measures, where that takes 20,000 nodes
-- at most, or where something was not counted.
local function parts_of(from)
  local text, parts, sum, at = redis.pcall('HGET', state, 'parts'), {}, 0, from
  local measured = n - from <= 20000
  if not counted or type(text) ~= 'string' then
    text, bytes, measured = string.format('%.0f:0', from), 1, true
  end
  text = string.format('%s %.0f:%.0f%s', text, n, bytes, bundled and ':' .. ms or '')
  for number, size, time in string.gmatch(text, '(%d+):(%d+):?(%d*)') do
    number = tonumber(number)
    if number > from and number > at then
      local since = math.max(at, from)
      size = size * (number - since) / (number - at)
      parts[#parts + 1], sum = {since, number, size, time}, sum + size
    end
    at = number
  end
  local all = measured and redis.pcall('MEMORY', 'USAGE', stream, 'SAMPLES', 20000)
  if type(all) == 'number' and sum > 0 then
    for _, part in ipairs(parts) do part[3] = part[3] * all / sum end
    sum = all
  end
  return parts, sum
end

-- Entries go up to the end of a part. Without LIMIT 0, XTRIM ~ stops after 100 nodes.
local function trim(from, parts)
  local upto, last = math.max(cut, n - most_events), nil
  for _, part in ipairs(parts) do
    if part[2] <= upto and part[4] ~= '' then last = part end
  end
  if last then
    redis.pcall('XTRIM', stream, 'MINID', '~', string.format('%s-%.0f', last[4], last[2] + 1), 'LIMIT', 0)
  end
  if lifted == 0 and tonumber(newest_bundled) <= from then
    redis.pcall('HSET', state, 'bundled', surplus)
  end
end

if n > before or spent or full then
  for channel, id in pairs(fresh) do redis.pcall('HSET', latest, channel, id) end
  last = spent or string.format(shape, n)
  n = tonumber(string.match(last, '%d+$'))
  if fan then fan.finish(last) end
  local most, due = tonumber(most_bytes), math.floor(n / 16) > math.floor(before / 16)
  local step = math.max(1, math.floor(most_events / 32))
  local part_ends = not counted or bytes >= most / 32 or
      bundled and math.floor(n / step) > math.floor(before / step)
  if part_ends or full then
    local from = before_first()
    local parts, sum = parts_of(from)
    local text, much = string.format('%.0f:0', from), sum - most * 31 / 32 + 4096
    for _, part in ipairs(parts) do
      local since, number, size = part[1], part[2], part[3]
      if much > 0 then
        cut = since + math.ceil((number - since) * math.min(1, much / size))
      end
      text, much = string.format('%s %.0f:%.0f', text, number, size), much - size
      if part[4] ~= '' then text = text .. ':' .. part[4] end
    end
    if part_ends then
      redis.pcall('HSET', state, 'parts', text)
      bytes = 0
    end
    due = true
    if bundled then trim(from, parts) end
  end
  if due and not bundled then
    local length = math.min(tonumber(most_events), n - cut)
    redis.pcall('XTRIM', stream, 'MAXLEN', '~', math.max(0, length), 'LIMIT', 0)
  end
  if lifted > 0 then
    redis.pcall('HSET', state, 'bundled', string.format('%.0f %.0f', n, (surplus or 0) + lifted))
  end
  redis.pcall('HSET', state, 'last', last, 'added', 0,
              'count', string.format('%.0f %.0f %.0f %.0f', n, bytes, filled, cut))
  if extend then
    extend()
  elseif done == 0 then
    for _, key in ipairs({stream, state, latest}) do
      redis.pcall('PEXPIRE', key, mark_ms)
    end
  end
end
return full and refusal or reply
