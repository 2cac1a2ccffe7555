-- streams.lua - the stream and consumer group commands. store.lua runs this file and passes the shared helpers.

local store = ...
local command, look, fail, options, integer = store.command, store.look, store.fail, store.options, store.integer
local list_new, find, insert, remove = store.list_new, store.find, store.insert, store.remove
local names_of, request = store.names_of, store.request

local SYNTAX = 'ERR syntax error'
local OK = {ok = 'OK'}
local MOST = 18446744073709551615
local NO_KEY = 'ERR The XGROUP subcommand requires the key to exist. Note that for CREATE you may want to use the ' ..
    'MKSTREAM option to create an empty stream automatically.'

-- Positions are {ms = , n = }, and stream entries and a group's pending entries have the same fields.
local function is_before(a, b) return a.ms < b.ms or a.ms == b.ms and a.n < b.n end
local function text_of(position) return string.format('%.0f-%.0f', position.ms, position.n) end
local function position(text, n)
  local ms, rest = string.match(text, '^(%d+)%-?(%d*)$')
  if not ms then fail('ERR Invalid stream ID specified as stream command argument') end
  return {ms = tonumber(ms), n = tonumber(rest) or n}
end

-- The first and last index of the items of `list` between two positions.
local function span(list, from, till)
  local function edge(text, n)
    if text == '-' then return {ms = 0, n = 0} end
    if text == '+' then return {ms = MOST, n = MOST} end
    local open = string.sub(text, 1, 1) == '('
    return position(open and string.sub(text, 2) or text, n), open
  end
  local low, after = edge(from, 0)
  local high, before = edge(till, MOST)
  return find(list, function(item) return is_before(item, low) or after and not is_before(low, item) end),
      find(list, function(item) return is_before(item, high) or not before and not is_before(high, item) end) - 1
end
local function find_at(list, where)
  local at = find(list, function(item) return is_before(item, where) end)
  return list[at] and not is_before(where, list[at]) and at
end
local function told(entry) return {text_of(entry), {unpack(entry.fields)}} end
local function length_of(stream) return stream.order.last - stream.order.first + 1 end

local function stream_of(key, makes)
  local stream = look(key, 'stream')
  if not stream and makes then
    local zero = {ms = 0, n = 0}
    stream = {kind = 'stream', order = list_new(), top = zero, deleted = zero, added = 0, bytes = 0, groups = {}}
    store.put(key, stream)
  end
  return stream
end
local function entry_drop(stream, at)
  stream.bytes = stream.bytes - stream.order[at].bytes
  remove(stream.order, at)
end

-- Parses [MAXLEN|MINID [=|~] edge [LIMIT n]] from words[at] on. Returns a function that trims, and the index of the
-- next word. `~` lets Redis keep more entries than requested; trimming here is always exact.
local function trimming(words, at)
  local by = string.upper(words[at] or '')
  if by ~= 'MAXLEN' and by ~= 'MINID' then return nil, at end
  if words[at + 1] == '=' or words[at + 1] == '~' then at = at + 1 end
  local edge = by == 'MINID' and position(words[at + 1], 0) or integer(words[at + 1])
  local function trim(stream)
    local count, order = 0, stream.order
    while order.first <= order.last and
        (by == 'MAXLEN' and length_of(stream) > edge or by == 'MINID' and is_before(order[order.first], edge)) do
      entry_drop(stream, order.first)
      count = count + 1
    end
    return count
  end
  return trim, at + (string.upper(words[at + 2] or '') == 'LIMIT' and 4 or 2)
end

-- "*", "<ms>-*" or a position.
local function next_position(stream, text)
  local top, ms = stream.top, string.match(text, '^(%d+)%-%*$')
  if text == '*' then ms = math.max(request.now, top.ms) end
  if ms then
    ms = tonumber(ms)
    return {ms = ms, n = ms == top.ms and top.n + 1 or 0}
  end
  return position(text, 0)
end

command('XADD', 4, function(key, ...)
  local words = {...}
  local makes = string.upper(words[1]) ~= 'NOMKSTREAM'
  local trim, at = trimming(words, makes and 1 or 2)
  if (#words - at) % 2 == 1 or #words == at then fail("ERR wrong number of arguments for 'xadd' command") end
  local there = look(key, 'stream')
  if not there and not makes then return false end
  local entry = next_position(there or {top = {ms = 0, n = 0}}, words[at])
  if entry.ms == 0 and entry.n == 0 then fail('ERR The ID specified in XADD must be greater than 0-0') end
  if there and not is_before(there.top, entry) then
    fail('ERR The ID specified in XADD is equal or smaller than the target stream top item')
  end
  local stream = stream_of(key, true)
  entry.fields, entry.bytes = {unpack(words, at + 1)}, 32
  for _, text in ipairs(entry.fields) do entry.bytes = entry.bytes + #text end
  insert(stream.order, stream.order.last + 1, entry)
  stream.top, stream.added, stream.bytes = {ms = entry.ms, n = entry.n}, stream.added + 1, stream.bytes + entry.bytes
  if trim then trim(stream) end
  request.stored = true
  return text_of(entry)
end)
command('XTRIM', 3, function(key, ...)
  local stream, trim = look(key, 'stream'), trimming({...}, 1)
  if not trim then fail(SYNTAX) end
  return stream and trim(stream) or 0
end)
command('XLEN', 1, function(key)
  local stream = look(key, 'stream')
  return stream and length_of(stream) or 0
end)
command('XDEL', 2, function(key, ...)
  local stream, count = look(key, 'stream'), 0
  for _, text in ipairs({...}) do
    local where = position(text, 0)
    local at = stream and find_at(stream.order, where)
    if at then
      entry_drop(stream, at)
      if is_before(stream.deleted, where) then stream.deleted = where end
      count = count + 1
    end
  end
  return count
end)

local function range(key, from, till, back, words)
  local stream, how, reply = look(key, 'stream'), options(words, 1, {COUNT = 1}), {}
  local most = how.COUNT and integer(how.COUNT[1]) or math.huge
  local first, last = span(stream and stream.order or list_new(), from, till)
  if stream and most <= 0 then return false end
  for i = back and last or first, back and first or last, back and -1 or 1 do
    if #reply >= most then break end
    reply[#reply + 1] = told(stream.order[i])
  end
  return reply
end
command('XRANGE', 3, function(key, from, till, ...) return range(key, from, till, false, {...}) end)
command('XREVRANGE', 3, function(key, till, from, ...) return range(key, from, till, true, {...}) end)

-- ---- consumer groups ----

-- A group has its position, a sorted list of pending entries, and its consumers by name.
local function group_of(key, name, otherwise)
  local stream = look(key, 'stream')
  local group = stream and stream.groups[name]
  if not group then
    fail(otherwise or string.format("NOGROUP No such key '%s' or consumer group '%s'", key, name))
  end
  return stream, group
end
local function consumer_of(group, name)
  group.consumers[name] = group.consumers[name] or {pending = 0}
  group.consumers[name].seen = request.now
  return group.consumers[name]
end
local function hand_over(group, held, name)
  if held.owner then group.consumers[held.owner].pending = group.consumers[held.owner].pending - 1 end
  held.owner = name
  if name then consumer_of(group, name).pending = consumer_of(group, name).pending + 1 end
end
local function let_go(group, at)
  hand_over(group, group.held[at], nil)
  remove(group.held, at)
end

-- The number of entries added up to a position. As in Redis, the number may be unknown if entries were deleted.
local function count_up_to(stream, where)
  local length, first = length_of(stream), stream.order[stream.order.first]
  if stream.added == 0 then return 0 end
  if length == 0 and not is_before(stream.top, where) or text_of(where) == text_of(stream.top) then
    return stream.added
  end
  if length == 0 then return is_before(where, stream.top) and stream.added or nil end
  if is_before(stream.top, where) then return nil end
  if (stream.deleted.ms > 0 or stream.deleted.n > 0) and not is_before(stream.deleted, first) then return nil end
  if is_before(where, first) then return stream.added - length end
  return not is_before(first, where) and stream.added - length + 1 or nil
end
local function lacks_some_after(stream, where)
  local deleted = stream.deleted
  return length_of(stream) > 0 and (deleted.ms > 0 or deleted.n > 0) and not is_before(deleted, where)
end

local function read_new(stream, group, name, most, no_ack)
  local reply, first, last = {}, span(stream.order, '(' .. text_of(group.top), '+')
  for i = first, math.min(last, first + most - 1) do
    local entry = stream.order[i]
    local where = {ms = entry.ms, n = entry.n}
    if group.read and not lacks_some_after(stream, where) then
      group.read = group.read + 1
    else
      group.read = count_up_to(stream, where)
    end
    group.top = where
    if not no_ack then
      local at = find_at(group.held, where) -- XCLAIM with FORCE may have added the entry already
      local held = at and group.held[at] or {ms = entry.ms, n = entry.n}
      if not at then insert(group.held, find(group.held, function(item) return is_before(item, held) end), held) end
      hand_over(group, held, name)
      held.time, held.count = request.now, 1
    end
    reply[#reply + 1] = told(entry)
  end
  return reply
end

-- The consumer's pending entries after a position.
local function read_again(stream, group, name, from, most)
  local reply, first, last = {}, span(group.held, '(' .. text_of(position(from, 0)), '+')
  for i = first, last do
    local held = group.held[i]
    if #reply >= most then break end
    if held.owner == name then
      local at = find_at(stream.order, held)
      if at then held.time, held.count = request.now, held.count + 1 end
      reply[#reply + 1] = at and told(stream.order[at]) or {text_of(held), false}
    end
  end
  return reply
end

command('XREADGROUP', 6, function(...)
  local words, at, how, reply = {...}, 4, {}, {}
  local takes = {COUNT = 2, BLOCK = 2, NOACK = 1}
  while words[at] and string.upper(words[at]) ~= 'STREAMS' do
    local name = string.upper(words[at])
    if not takes[name] then fail(SYNTAX) end
    how[name], at = words[at + 1] or true, at + takes[name]
  end
  if how.BLOCK and request.in_script then
    fail('ERR XREADGROUP command is not allowed with BLOCK option from scripts')
  end
  local count, name = (#words - at) / 2, words[3]
  if string.upper(words[1]) ~= 'GROUP' or count < 1 or count % 1 ~= 0 then fail(SYNTAX) end
  local most = how.COUNT and integer(how.COUNT) or 0
  most = most > 0 and most or math.huge
  for i = at + 1, at + count do group_of(words[i], words[2]) end
  for i = at + 1, at + count do
    local key, from = words[i], words[i + count]
    local stream, group = group_of(key, words[2])
    local entries = from == '>' and read_new(stream, group, name, most, how.NOACK) or
        from ~= '>' and read_again(stream, group, name, from, most)
    if #entries > 0 or from ~= '>' then consumer_of(group, name) end
    if from ~= '>' or #entries > 0 then reply[#reply + 1] = {key, entries} end
  end
  if #reply > 0 then return reply end
  request.wait_ms = how.BLOCK and integer(how.BLOCK)
  return false
end)

command('XACK', 3, function(key, name, ...)
  local stream, count = look(key, 'stream'), 0
  local group = stream and stream.groups[name]
  for _, text in ipairs(group and {...} or {}) do
    local at = find_at(group.held, position(text, 0))
    if at then
      let_go(group, at)
      count = count + 1
    end
  end
  return count
end)

command('XCLAIM', 5, function(key, name, owner, idle, ...)
  local stream, group = group_of(key, name)
  local words, count, reply = {...}, 0, {}
  while words[count + 1] and string.match(words[count + 1], '^%d+%-?%d*$') do count = count + 1 end
  local how = options(words, count + 1, {IDLE = 1, TIME = 1, RETRYCOUNT = 1, FORCE = 0, JUSTID = 0, LASTID = 1})
  local time = how.IDLE and request.now - integer(how.IDLE[1]) or how.TIME and integer(how.TIME[1]) or request.now
  idle = integer(idle)
  for i = 1, count do
    local where = position(words[i], 0)
    local at, entry = find_at(group.held, where), find_at(stream.order, where)
    if at and not entry then
      let_go(group, at)
      at = nil
    elseif not at and entry and how.FORCE then
      where.time, where.count = 0, 0
      at = find(group.held, function(item) return is_before(item, where) end)
      insert(group.held, at, where)
    end
    local held = at and group.held[at]
    if held and (idle == 0 or request.now - held.time >= idle) then
      hand_over(group, held, owner)
      held.time = time
      held.count = how.RETRYCOUNT and integer(how.RETRYCOUNT[1]) or held.count + (how.JUSTID and 0 or 1)
      reply[#reply + 1] = how.JUSTID and text_of(held) or told(stream.order[entry])
    end
  end
  return reply
end)

local function pending_in_short(group)
  local held, owners = group.held, {}
  if held.last < held.first then return {0, false, false, false} end
  for name, consumer in pairs(group.consumers) do
    if consumer.pending > 0 then owners[#owners + 1] = {name, string.format('%d', consumer.pending)} end
  end
  table.sort(owners, function(a, b) return a[1] < b[1] end)
  return {held.last - held.first + 1, text_of(held[held.first]), text_of(held[held.last]), owners}
end
command('XPENDING', 2, function(key, name, ...)
  local _, group = group_of(key, name)
  local words, idle, reply = {...}, 0, {}
  if #words == 0 then return pending_in_short(group) end
  if string.upper(words[1]) == 'IDLE' then
    idle = integer(words[2])
    words = {unpack(words, 3)}
  end
  if #words < 3 or #words > 4 then fail(SYNTAX) end
  local first, last = span(group.held, words[1], words[2])
  local most = integer(words[3])
  for i = first, last do
    local held = group.held[i]
    if #reply >= most then break end
    if request.now - held.time >= idle and (not words[4] or held.owner == words[4]) then
      reply[#reply + 1] = {text_of(held), held.owner, request.now - held.time, held.count}
    end
  end
  return reply
end)

local group_verbs = {
  CREATE = function(key, name, from, ...)
    local how = options({...}, 1, {MKSTREAM = 0, ENTRIESREAD = 1})
    local stream = look(key, 'stream') or how.MKSTREAM and stream_of(key, true) or fail(NO_KEY)
    if stream.groups[name] then fail('BUSYGROUP Consumer Group name already exists') end
    local top = from == '$' and stream.top or position(from, 0)
    stream.groups[name] = {top = top, held = list_new(), consumers = {},
                           read = how.ENTRIESREAD and integer(how.ENTRIESREAD[1]) or nil}
    return OK
  end,
  DESTROY = function(key, name)
    local stream = look(key, 'stream') or fail(NO_KEY)
    local there = stream.groups[name] and 1 or 0
    stream.groups[name] = nil
    return there
  end,
  CREATECONSUMER = function(key, name, owner)
    if not look(key, 'stream') then fail(NO_KEY) end
    local _, group = group_of(key, name)
    local there = group.consumers[owner]
    consumer_of(group, owner)
    return there and 0 or 1
  end,
  DELCONSUMER = function(key, name, owner)
    if not look(key, 'stream') then fail(NO_KEY) end
    local _, group = group_of(key, name)
    local theirs = {}
    for at = group.held.first, group.held.last do
      if group.held[at].owner == owner then theirs[#theirs + 1] = group.held[at] end
    end
    for _, held in ipairs(theirs) do let_go(group, find_at(group.held, held)) end
    group.consumers[owner] = nil
    return #theirs
  end
}

local function group_info(stream, name)
  local group = stream.groups[name]
  local read, lag = group.read, 0
  if stream.added > 0 then
    local upto = read and not lacks_some_after(stream, group.top) and read or count_up_to(stream, group.top)
    lag = upto and stream.added - upto or false
  end
  return {'name', name, 'consumers', #names_of(group.consumers), 'pending', group.held.last - group.held.first + 1,
          'last-delivered-id', text_of(group.top), 'entries-read', read or false, 'lag', lag}
end
local info_verbs = {
  STREAM = function(key)
    local stream = look(key, 'stream') or fail('ERR no such key')
    local order = stream.order
    local first, last = order[order.first], order[order.last]
    return {'length', length_of(stream), 'radix-tree-keys', 1, 'radix-tree-nodes', 2,
            'last-generated-id', text_of(stream.top), 'max-deleted-entry-id', text_of(stream.deleted),
            'entries-added', stream.added, 'recorded-first-entry-id', first and text_of(first) or '0-0',
            'groups', #names_of(stream.groups), 'first-entry', first and told(first) or false,
            'last-entry', last and told(last) or false}
  end,
  GROUPS = function(key)
    local stream, reply = look(key, 'stream') or fail('ERR no such key'), {}
    for i, name in ipairs(names_of(stream.groups)) do reply[i] = group_info(stream, name) end
    return reply
  end,
  CONSUMERS = function(key, name)
    if not look(key, 'stream') then fail('ERR no such key') end
    local reply, _, group = {}, group_of(key, name, string.format(
        "NOGROUP No such consumer group '%s' for key name '%s'", name, key))
    for i, owner in ipairs(names_of(group.consumers)) do
      local consumer = group.consumers[owner]
      reply[i] = {'name', owner, 'pending', consumer.pending, 'idle', request.now - consumer.seen}
    end
    return reply
  end
}
local function with_verbs(name, verbs)
  command(name, 2, function(verb, ...)
    local run = verbs[string.upper(verb)]
    if not run then fail(string.format("ERR unknown subcommand '%s'. Try %s HELP.", verb, name)) end
    return run(...)
  end)
end
with_verbs('XGROUP', group_verbs)
with_verbs('XINFO', info_verbs)
