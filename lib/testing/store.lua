-- store.lua - implements the Redis commands that libevbus and its scripts use, with the behaviour of Redis 7.0.
-- The stream commands are in streams.lua.
--
-- store.c loads this file and calls the two functions that it returns. As in Redis scripts, a reply is a number, a
-- string, false (nil), a table of replies, {ok = text} or {err = text}.

local now_us, send, sha1, add_streams, load_list = ...
local list_new, find, insert, remove = load_list()

local commands = {}             -- name -> {least = minimum argument count, run = function}
local databases, keys = {}, nil -- keys: of the database in use
local clients, client = {}, nil -- client: the sender of the current request
local channels, patterns = {}, {} -- channel or pattern -> {client -> true}
local scripts = {}              -- SHA-1 -> function
-- The current request: its time, constant during a script; whether a script is running; its timeout if it blocks,
-- else nil; and whether it has stored or published an event.
local request = {now_us = 0, now = 0, in_script = false, wait_ms = nil, stored = false}

local WRONG = 'WRONGTYPE Operation against a key holding the wrong kind of value'
local SYNTAX = 'ERR syntax error'
local OK = {ok = 'OK'}

local function fail(text) error({err = text}, 0) end
local function command(name, least, run) commands[name] = {least = least, run = run} end

local function number(text)
  return tonumber(text) or fail('ERR value is not a valid float')
end
local function integer(text)
  if text ~= '0' and not string.match(text, '^%-?[1-9]%d*$') then
    fail('ERR value is not an integer or out of range')
  end
  return tonumber(text)
end

-- Parses the options from words[at] on. `known` maps each option to its number of values.
local function options(words, at, known)
  local found = {}
  while words[at] do
    local name = string.upper(words[at])
    local count = known[name]
    if not count or #words < at + count then fail(SYNTAX) end
    found[name] = {unpack(words, at + 1, at + count)}
    at = at + count + 1
  end
  return found
end

-- ---- keys ----

local function look(key, kind)
  local entry = keys[key]
  if entry and entry.till and entry.till <= request.now then
    keys[key], entry = nil, nil
  end
  if entry and kind and entry.kind ~= kind then fail(WRONG) end
  return entry
end

-- Frees expired keys that nothing reads again. The interval, in commands, grows with the number of keys, so the cost
-- per command is constant.
local until_sweep = 0
local function sweep_if_due()
  until_sweep = until_sweep - 1
  if until_sweep > 0 then return end
  until_sweep = 256
  for _, database in pairs(databases) do
    for key, entry in pairs(database) do
      if entry.till and entry.till <= request.now then database[key] = nil else until_sweep = until_sweep + 1 end
    end
  end
end

local function expire(key, ms)
  local entry = look(key)
  if not entry then return 0 end
  entry.till = request.now + ms
  look(key)
  return 1
end

local function time_left(key)
  local entry = look(key)
  return not entry and -2 or entry.till and entry.till - request.now or -1
end

command('DEL', 1, function(...)
  local count = 0
  for _, key in ipairs({...}) do
    if look(key) then keys[key], count = nil, count + 1 end
  end
  return count
end)
commands.UNLINK = commands.DEL
command('EXISTS', 1, function(key) return look(key) and 1 or 0 end)
command('TYPE', 1, function(key) return {ok = (look(key) or {kind = 'none'}).kind} end)
command('PEXPIRE', 2, function(key, ms) return expire(key, integer(ms)) end)
command('EXPIRE', 2, function(key, seconds) return expire(key, 1000 * integer(seconds)) end)
command('PERSIST', 1, function(key)
  if time_left(key) < 0 then return 0 end
  keys[key].till = nil
  return 1
end)
command('PTTL', 1, time_left)
command('TTL', 1, function(key)
  local left = time_left(key)
  return left < 0 and left or math.floor((left + 500) / 1000)
end)
command('DBSIZE', 0, function()
  local count = 0
  for key in pairs(keys) do count = count + (look(key) and 1 or 0) end
  return count
end)
command('FLUSHALL', 0, function()
  databases, keys = {}, {}
  databases[client.database] = keys
  return OK
end)

-- ---- strings ----

command('GET', 1, function(key)
  local entry = look(key, 'string')
  return entry and entry.value or false
end)
command('SET', 2, function(key, value, ...)
  local how, there = options({...}, 1, {PX = 1, EX = 1, NX = 0, XX = 0, KEEPTTL = 0, GET = 0}), look(key)
  if how.NX and there or how.XX and not there then return false end
  local ms = how.PX and integer(how.PX[1]) or how.EX and 1000 * integer(how.EX[1])
  if ms and ms <= 0 then fail("ERR invalid expire time in 'set' command") end
  local till = ms and request.now + ms or how.KEEPTTL and there and there.till or nil
  keys[key] = {kind = 'string', value = value, till = till}
  if how.GET then return there and there.value or false end
  return OK
end)

-- ---- hashes ----

-- A hash has its values in `fields`. For HSCAN, `names` is an array of the fields, and `slots` has their indices.
local function hash_of(key)
  return look(key, 'hash') or {kind = 'hash', fields = {}, names = {}, slots = {}}
end
local function fields_of(key) return hash_of(key).fields end
local function hash_set(key, words)
  local hash = hash_of(key)
  local before = #hash.names
  if #words % 2 == 1 then fail("ERR wrong number of arguments for 'hset' command") end
  for i = 1, #words, 2 do
    local field, slot = words[i], #hash.names + 1
    if not hash.fields[field] then hash.names[slot], hash.slots[field] = field, slot end
    hash.fields[field] = words[i + 1]
  end
  keys[key] = hash
  return #hash.names - before
end
local function hash_delete(hash, field)
  local slot, last = hash.slots[field], hash.names[#hash.names]
  hash.names[slot], hash.slots[last] = last, slot
  hash.names[#hash.names], hash.slots[field], hash.fields[field] = nil, nil, nil
end

command('HSET', 3, function(key, ...) return hash_set(key, {...}) end)
command('HSETNX', 3, function(key, field, value)
  return fields_of(key)[field] and 0 or hash_set(key, {field, value})
end)
command('HGET', 2, function(key, field) return fields_of(key)[field] or false end)
command('HMGET', 2, function(key, ...)
  local fields, reply = fields_of(key), {}
  for i, field in ipairs({...}) do reply[i] = fields[field] or false end
  return reply
end)
command('HDEL', 2, function(key, ...)
  local hash = hash_of(key)
  local before = #hash.names
  for _, field in ipairs({...}) do
    if hash.fields[field] then hash_delete(hash, field) end
  end
  if #hash.names == 0 then keys[key] = nil end
  return before - #hash.names
end)
command('HLEN', 1, function(key) return #hash_of(key).names end)

-- Converts the character class after a glob's "[" to a Lua pattern, and also returns the index where the class ends.
-- As in Redis, bytes are signed, ranges may be reversed, and an unterminated class extends to the end of the glob.
local function set_of(glob, at)
  local negated, bytes = string.sub(glob, at, at) == '^', {}
  local function signed(place) return (string.byte(glob, place) + 128) % 256 - 128 end
  if negated then at = at + 1 end
  while at <= #glob and string.sub(glob, at, at) ~= ']' do
    local low, high = signed(at), signed(at)
    if string.sub(glob, at, at) == '\\' and at < #glob then
      at = at + 1
      low, high = signed(at), signed(at)
    elseif string.find(glob, '^.%-.', at) then
      at = at + 2
      high = signed(at)
    end
    for byte = math.min(low, high), math.max(low, high) do
      bytes[#bytes + 1] = byte == 0 and '%z' or string.gsub(string.char(byte % 256), '%W', '%%%0')
    end
    at = at + 1
  end
  if #bytes == 0 then return negated and '.' or '[^%z\1-\255]', at end
  return (negated and '[^' or '[') .. table.concat(bytes) .. ']', at
end

-- Converts a glob to a Lua pattern. Supports * ? [a-z] [^a-z], and \ to escape a byte.
local function matcher(glob)
  local at, out = 1, {'^'}
  while at <= #glob do
    local char, piece = string.sub(glob, at, at), nil
    if char == '[' then
      piece, at = set_of(glob, at + 1)
    elseif char == '\\' and at < #glob then
      at = at + 1
      char = string.sub(glob, at, at)
    elseif char == '*' then
      piece = '.*'
    elseif char == '?' then
      piece = '.'
    end
    out[#out + 1] = piece or string.gsub(char, '%W', '%%%0')
    at = at + 1
  end
  return table.concat(out) .. '$'
end

-- The cursor counts down. Deleting moves fields only to lower slots, so a scan misses none. As in Redis, a small hash
-- is returned whole.
command('HSCAN', 2, function(key, cursor, ...)
  local how, hash, found = options({...}, 1, {MATCH = 1, COUNT = 1}), hash_of(key), {}
  local pattern = matcher(how.MATCH and how.MATCH[1] or '*')
  local last = cursor == '0' and #hash.names or math.min(integer(cursor), #hash.names)
  local left = #hash.names <= 128 and 0 or math.max(0, last - (how.COUNT and integer(how.COUNT[1]) or 10))
  for slot = left + 1, last do
    local field = hash.names[slot]
    if string.find(field, pattern) then
      found[#found + 1] = field
      found[#found + 1] = hash.fields[field]
    end
  end
  return {tostring(left), found}
end)
command('HGETALL', 1, function(key) return commands.HSCAN.run(key, '0', 'COUNT', '2147483647')[2] end)
command('KEYS', 1, function(glob)
  local found, pattern = {}, matcher(glob)
  for key in pairs(keys) do
    if string.find(key, pattern) and look(key) then found[#found + 1] = key end
  end
  table.sort(found)
  return found
end)
command('SCAN', 1, function(_, ...)
  local how = options({...}, 1, {MATCH = 1, COUNT = 1})
  return {'0', commands.KEYS.run(how.MATCH and how.MATCH[1] or '*')}
end)

-- ---- sorted sets ----

local function place_in(set, member, score)
  return find(set.order, function(item)
    return item.score < score or item.score == score and item.member < member
  end)
end
local function set_drop(key, set, at)
  set.scores[set.order[at].member] = nil
  remove(set.order, at)
  if set.order.last < set.order.first then keys[key] = nil end
end

command('ZADD', 3, function(key, ...)
  local words, at, how, count = {...}, 1, {}, 0
  while string.upper(words[at] or '') == 'NX' or string.upper(words[at] or '') == 'XX' do
    how[string.upper(words[at])], at = true, at + 1
  end
  if (#words - at) % 2 == 0 then fail(SYNTAX) end
  for i = at, #words, 2 do words[i] = number(words[i]) end
  local set = look(key, 'zset') or {kind = 'zset', scores = {}, order = list_new()}
  for i = at, #words, 2 do
    local score, member = words[i], words[i + 1]
    local before = set.scores[member]
    if not (before and how.NX or not before and how.XX) and before ~= score then
      if before then remove(set.order, place_in(set, member, before)) else count = count + 1 end
      insert(set.order, place_in(set, member, score), {member = member, score = score})
      set.scores[member] = score
    end
  end
  if set.order.last > 0 then keys[key] = set end
  return count
end)
command('ZSCORE', 2, function(key, member)
  local set = look(key, 'zset')
  return set and set.scores[member] and string.format('%.17g', set.scores[member]) or false
end)
command('ZCARD', 1, function(key)
  local set = look(key, 'zset')
  return set and set.order.last - set.order.first + 1 or 0
end)

-- Where the range begins and ends, by score or by member.
local function edges(order, low, high, field)
  local function edge(text)
    local open = string.sub(text, 1, 1) == '('
    if field == 'score' then return number(open and string.sub(text, 2) or text), open end
    if text == '-' or text == '+' then return text end
    if not open and string.sub(text, 1, 1) ~= '[' then fail('ERR min or max not valid string range item') end
    return string.sub(text, 2), open
  end
  local from, after = edge(low)
  local till, before = edge(high)
  local ends = field == 'member' and (from == '+' and low == '+' or till == '-' and high == '-')
  local first = from == '-' and low == '-' and order.first or find(order, function(item)
    return item[field] < from or after and item[field] == from
  end)
  local last = till == '+' and high == '+' and order.last or find(order, function(item)
    return item[field] < till or not before and item[field] == till
  end) - 1
  return first, ends and first - 1 or last
end

command('ZRANGE', 3, function(key, low, high, ...)
  local how = options({...}, 1, {BYSCORE = 0, BYLEX = 0, REV = 0, LIMIT = 2, WITHSCORES = 0})
  local by_place, reply, first, last = not how.BYSCORE and not how.BYLEX, {}
  if by_place then low, high = integer(low), integer(high) end
  local order = (look(key, 'zset') or {order = list_new()}).order
  if how.REV and not by_place then low, high = high, low end
  if not by_place then
    first, last = edges(order, low, high, how.BYSCORE and 'score' or 'member')
  else
    local count = order.last - order.first + 1
    low, high = math.max(0, low < 0 and low + count or low), math.min(count - 1, high < 0 and high + count or high)
    if how.REV then low, high = count - 1 - high, count - 1 - low end
    first, last = order.first + low, order.first + high
  end
  local skip, most = 0, math.huge
  if how.LIMIT then skip, most = integer(how.LIMIT[1]), integer(how.LIMIT[2]) end
  if most < 0 then most = math.huge end
  for i = how.REV and last - skip or first + skip, how.REV and first or last, how.REV and -1 or 1 do
    if most <= 0 then break end
    reply[#reply + 1], most = order[i].member, most - 1
    if how.WITHSCORES then reply[#reply + 1] = string.format('%.17g', order[i].score) end
  end
  return reply
end)
command('ZREMRANGEBYSCORE', 3, function(key, low, high)
  local set = look(key, 'zset')
  if not set then return 0 end
  local first, last = edges(set.order, low, high, 'score')
  for at = last, first, -1 do set_drop(key, set, at) end
  return math.max(0, last - first + 1)
end)

local function names_of(some)
  local names = {}
  for name in pairs(some) do names[#names + 1] = name end
  table.sort(names)
  return names
end

add_streams({
  command = command, look = look, fail = fail, options = options, integer = integer, list_new = list_new, find = find,
  insert = insert, remove = remove, names_of = names_of, request = request,
  put = function(key, entry) keys[key] = entry end
})

-- ---- channels ----

local function wire(reply, out)
  local kind = type(reply)
  if kind == 'string' then
    out[#out + 1] = string.format('$%d\r\n', #reply)
    out[#out + 1] = reply
    out[#out + 1] = '\r\n'
  elseif kind == 'number' then -- a script may return a fraction, which Redis truncates
    out[#out + 1] = string.format(':%.0f\r\n', reply < 0 and math.ceil(reply) or math.floor(reply))
  elseif not reply then
    out[#out + 1] = '$-1\r\n'
  elseif kind == 'boolean' then
    out[#out + 1] = ':1\r\n'
  elseif reply.err or reply.ok then
    out[#out + 1] = (reply.err and '-' or '+') .. string.gsub(reply.err or reply.ok, '[\r\n]', ' ') .. '\r\n'
  else
    local count = 0
    while reply[count + 1] ~= nil do count = count + 1 end
    if not reply.bare then out[#out + 1] = string.format('*%d\r\n', count) end
    for i = 1, count do wire(reply[i], out) end
  end
  return out
end

local function tell(listeners, message)
  local count = 0
  for id in pairs(listeners or {}) do
    send(id, table.concat(wire(message, {})))
    count = count + 1
  end
  return count
end
command('PUBLISH', 2, function(channel, text)
  local count = tell(channels[channel], {'message', channel, text})
  for glob, listeners in pairs(patterns) do
    if string.find(channel, matcher(glob)) then
      count = count + tell(listeners, {'pmessage', glob, channel, text})
    end
  end
  request.stored = request.stored or not string.find(channel, ':inbox:', 1, true)
  return count
end)

command('PUBSUB', 1, function(verb, ...)
  local reply = {}
  if string.upper(verb) == 'CHANNELS' then
    for _, channel in ipairs(names_of(channels)) do
      if string.find(channel, matcher(... or '*')) then reply[#reply + 1] = channel end
    end
    return reply
  end
  if string.upper(verb) ~= 'NUMSUB' then fail(SYNTAX) end
  for _, channel in ipairs({...}) do
    reply[#reply + 1] = channel
    reply[#reply + 1] = #names_of(channels[channel] or {})
  end
  return reply
end)

local function listening(verb, all, mine, changes)
  return function(...)
    local names, reply = {...}, {bare = true}
    if #names == 0 then names = names_of(client[mine]) end
    for _, name in ipairs(names) do
      if (client[mine][name] ~= nil) ~= changes then
        client.count = client.count + (changes and 1 or -1)
        client[mine][name], all[name] = changes or nil, all[name] or {}
        all[name][client.id] = changes or nil
        if not next(all[name]) then all[name] = nil end
      end
      reply[#reply + 1] = {verb, name, client.count}
    end
    if #reply == 0 then reply[1] = {verb, false, client.count} end
    return reply
  end
end
command('SUBSCRIBE', 1, listening('subscribe', channels, 'channels', true))
command('PSUBSCRIBE', 1, listening('psubscribe', patterns, 'patterns', true))
command('UNSUBSCRIBE', 0, listening('unsubscribe', channels, 'channels', false))
command('PUNSUBSCRIBE', 0, listening('punsubscribe', patterns, 'patterns', false))

-- ---- the server ----

command('PING', 0, function(text)
  if client.count > 0 then return {'pong', text or ''} end
  return text or {ok = 'PONG'}
end)
command('TIME', 0, function()
  local us = request.now_us
  return {string.format('%.0f', math.floor(us / 1000000)), string.format('%.0f', us % 1000000)}
end)
command('HELLO', 0, function(version)
  if version and version ~= '2' then fail('NOPROTO unsupported protocol version') end
  return {'server', 'redis', 'version', '7.0.15', 'proto', 2, 'id', client.id, 'mode', 'standalone', 'role', 'master',
          'modules', {}}
end)
command('SELECT', 1, function(index)
  client.database = integer(index)
  return OK
end)
command('AUTH', 1, function() return OK end)
command('CLIENT', 1, function(verb) return string.upper(verb) == 'ID' and client.id or OK end)
command('ROLE', 0, function() return {'master', 0, {}} end)
-- The run id is constant, so that publishers do not refill a store that a test has reset.
command('INFO', 0, function()
  return '# Server\r\nredis_version:7.0.15\r\nredis_mode:standalone\r\nrun_id:' .. string.rep('1', 40) ..
         '\r\n# Memory\r\nmaxmemory:0\r\n'
end)
command('WAIT', 2, function() return 0 end)
command('MEMORY', 2, function(_, key)
  local entry = look(key)
  return entry and 200 + (entry.bytes or 0) or false
end)

-- ---- scripts ----

local function run(words)
  local name = string.upper(words[1])
  local known = commands[name]
  if not known then
    fail(request.in_script and 'ERR Unknown Redis command called from script' or
        string.format("ERR unknown command '%s': the in-process store has only those that libevbus uses", words[1]))
  end
  if #words <= known.least then
    fail(string.format("ERR wrong number of arguments for '%s' command", string.lower(name)))
  end
  sweep_if_due()
  return known.run(unpack(words, 2))
end
local function run_safely(words)
  local worked, reply = pcall(run, words)
  if worked then return reply end
  return type(reply) == 'table' and reply or {err = 'ERR ' .. tostring(reply)}
end

local function words_of(...)
  local words = {...}
  for i, word in ipairs(words) do
    if type(word) == 'number' then words[i] = string.format('%.17g', word) end
    if type(words[i]) ~= 'string' then
      fail('ERR Lua redis lib command arguments must be strings or integers')
    end
  end
  return words
end
local sandbox = {redis = {
  call = function(...)
    local reply = run_safely(words_of(...))
    if type(reply) == 'table' and reply.err then error(reply, 0) end
    return reply
  end,
  pcall = function(...) return run_safely(words_of(...)) end,
  error_reply = function(text) return {err = text} end,
  status_reply = function(text) return {ok = text} end,
  sha1hex = sha1,
  log = function() end,
  LOG_DEBUG = 0, LOG_VERBOSE = 1, LOG_NOTICE = 2, LOG_WARNING = 3
}}
for _, name in ipairs({'assert', 'error', 'ipairs', 'next', 'pairs', 'pcall', 'select', 'tonumber', 'tostring', 'type',
                       'unpack', 'xpcall', 'string', 'table', 'math'}) do
  sandbox[name] = _G[name]
end

local function run_script(script, count, ...)
  local words = {...}
  count = integer(count)
  if count > #words then fail("ERR Number of keys can't be greater than number of args") end
  setfenv(script, setmetatable({KEYS = {unpack(words, 1, count)}, ARGV = {unpack(words, count + 1)}}, {
    __index = sandbox,
    __newindex = function(_, name) error("Attempt to set the global variable '" .. tostring(name) .. "'", 2) end
  }))
  request.in_script = true
  local worked, reply = pcall(script)
  request.in_script = false
  if not worked then fail(type(reply) == 'table' and reply.err or 'ERR ' .. tostring(reply)) end
  return reply
end
command('EVAL', 2, function(text, ...)
  local sum = sha1(text)
  if not scripts[sum] then
    local script, why = loadstring(text, '@user_script')
    if not script then fail('ERR Error compiling script (new function): ' .. why) end
    scripts[sum] = script
  end
  return run_script(scripts[sum], ...)
end)
command('EVALSHA', 2, function(sum, ...)
  local script = scripts[string.lower(sum)]
  if not script then fail('NOSCRIPT No matching script. Please use EVAL.') end
  return run_script(script, ...)
end)

-- ---- what store.c calls ----

local while_listening = {SUBSCRIBE = true, PSUBSCRIBE = true, UNSUBSCRIBE = true, PUNSUBSCRIBE = true, PING = true}

-- Runs a client's request. Returns the encoded reply, or nil if the request blocks; the timeout of a blocked request
-- (ms; 0: none); and whether the request has stored or published an event.
local function answer(id, words)
  client = clients[id] or {id = id, database = 0, count = 0, channels = {}, patterns = {}}
  clients[id] = client
  databases[client.database] = databases[client.database] or {}
  keys, request.now_us, request.wait_ms, request.stored = databases[client.database], now_us(), nil, false
  request.now = math.floor(request.now_us / 1000)
  local reply
  if client.count > 0 and not while_listening[string.upper(words[1])] then
    reply = {err = string.format("ERR Can't execute '%s': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / " ..
        'RESET are allowed in this context', string.lower(words[1]))}
  else
    reply = run_safely(words)
  end
  if request.wait_ms then return nil, request.wait_ms, false end
  return table.concat(wire(reply, {})), 0, request.stored
end

local function gone(id)
  client = clients[id]
  if client then
    commands.UNSUBSCRIBE.run()
    commands.PUNSUBSCRIBE.run()
    clients[id] = nil
  end
end

return answer, gone
