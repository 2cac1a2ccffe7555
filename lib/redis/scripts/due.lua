-- Publishes the scheduled events that are due, in order, and removes them in the same step.
--
-- KEYS   those of append.lua, with a mark that only this script uses; then the four of later.lua, and
--        the stream in which buses of version 0.1.0 hold what they have taken
-- ARGV   the bus's own channel, how many events at most, after how many ms an entry of that stream
--        is overdue, 1 (or at once, if Redis says that its bus has died) or 0, "" or a cursor,
--        the three words of append.lua about retention
-- reply  {in how many ms to call again, or -1: nothing waits; 1 (this bus is the deputy) or 0; how many
--        events are done; cursor; "" or what went wrong with an event; {} or the reply GROUPS of
--        append.lua, and nothing was published; the channel of each event...}
--
-- An event that this user may not publish stays for another bus. The cursor ("due ticket") then lets the
-- next call go on behind it.
--
-- The hash of events has a field "" while there may be something: those who ask in vain need no more
-- permissions than the history does. It names the deputy, one of those who ask in vain, or is 1. All but
-- the deputy may ask seldom: it notices when the bus that is always the first has left.

local base = #KEYS - 4
local waiting, events, order, details, taken = unpack(KEYS, base)
local deputy = redis.call('HGET', events, '')
local function unmark_registry() -- see later.store()
  if redis.pcall('HGET', KEYS[5], '(scheduled)') == '1' then redis.pcall('HDEL', KEYS[5], '(scheduled)') end
end
if not deputy and not redis.call('HGET', details, '') then
  unmark_registry()
  return {-1, 0, 0, '', '', {}}
end

local function append(KEYS, ARGV)
  do
    -- with append
  end
end
-- with budget, listens, oom, later, rank

local LOOK_MS = 1000
local clock = redis.call('TIME')
local now = clock[1] * 1000 + math.floor(clock[2] / 1000)
local inbox, most, lease, cursor = ARGV[1], tonumber(ARGV[2]), tonumber(ARGV[3]), ARGV[5]
local later, batch, reply = open_later(base), {}, {-1, 0, 0, cursor, '', {}}
allow_oom(events)

local function has_room() return budget > 0 and #batch < most end

-- Details for an event of version 0.1.0. It has no node, so one is derived from what identifies it.
local function default_details(field, due)
  local text, high, low = due .. field, 1, 1
  for i = 1, #text do
    local byte = string.byte(text, i)
    high, low = (high * 65599 + byte) % 4294967291, (low * 1000003 + byte) % 4294967279
  end
  return string.format('y %08x%08x 1', high, low)
end

-- `body` is the envelope behind its seq, without its last brace.
local function add(event, channel, rest, body)
  local stored, node, seq = string.match(rest, '^(.) (%x+) (%d+)$')
  local is_cloud = string.find(body, '^"specversion"')
  local number = string.rep(is_cloud and '0' or ' ', 16 - #seq) .. seq
  event.channel, event.stored = channel, stored == 'y'
  event.envelope = '{"node":"' .. node .. '","local":false,' ..
      (is_cloud and '"evbusseq":"' .. number .. '",' or '"seq":' .. number .. ',') .. body
  batch[#batch + 1], budget = event, budget - #body
end

-- A bus of version 0.1.0 publishes what it has taken, and resends that after an outage. If it finds an
-- entry gone, it skips the event.
local function add_abandoned()
  local rows = redis.pcall('XPENDING', taken, 'evbus', '-', '+', most)
  if #rows == 0 then rows = {{'-', inbox, lease}} end -- it was never read
  for _, row in ipairs(rows) do
    if has_room() and (row[3] >= lease or ARGV[4] == '1' and listens(row[2]) == false) then
      local entry = redis.call('XRANGE', taken, row[1], row[1] == '-' and '+' or row[1], 'COUNT', 1)[1]
      if entry then
        local body = string.sub(entry[2][4], 2, -2)
        add({entry = entry[1]}, entry[2][2], default_details('', entry[1]), body)
      end
    end
  end
end

local function read(field)
  local value = redis.call('HGET', events, field) or ''
  local _, at = string.find(value, '\n{', 1, true)
  if not at then return end
  return string.sub(value, 1, at - 2), value, at + 1, string.sub(value, at + 1, at + 1) == ' '
end

local function adopt(field, due, ticket, rest)
  local channel, value, at, is_current = read(field)
  if not channel then
    reply[3] = reply[3] + 1
    return later.remove(field)
  end
  budget = budget - #value
  if rest and is_current then
    later.drop_ticket(ticket, field)
  else
    later.drop_details(field)
    redis.call('HSET', events, field, channel .. '\n{ ' .. string.sub(value, at))
    rest = default_details(field, due)
  end
  later.enqueue(field, due, rest)
end

-- Gives tickets to the events that version 0.1.0 has stored. Returns up to which time all have one.
local function adopt_all(rows)
  local before, complete = budget, #rows < 2 * most and now or tonumber(rows[#rows])
  for i = 1, #rows, 2 do
    local due, ticket, rest = later.details_of(rows[i])
    if tonumber(due) ~= tonumber(rows[i + 1]) then
      adopt(rows[i], string.format('%.0f', rows[i + 1]), ticket, rest)
    end
    if budget <= 0 then
      complete = tonumber(rows[i + 1])
      break
    end
  end
  budget = before
  return complete
end

local function add_ticket(member, due)
  local ticket, field = string.sub(member, 1, 16), string.sub(member, 17)
  local _, its_ticket, rest = later.details_of(field)
  local channel, value, at, is_current = read(field)
  if its_ticket == ticket and is_current then
    local body = redis.call('HGET', details, '\n' .. field) or string.sub(value, at + 1, -2)
    return add({field = field, ticket = ticket, due = due}, channel, rest, body)
  end
  if its_ticket == ticket then later.drop_details(field, ticket) else later.drop_ticket(ticket, field) end
  reply[3], budget = reply[3] + 1, budget - #(value or '')
end

local function rank_behind()
  local due, ticket = string.match(reply[4], '^(%d+) (%d+)$')
  due, ticket = tonumber(due), tonumber(ticket)
  return due and first_rank(order, function(score, member)
    return score > due or score == due and tonumber(string.sub(member, 1, 16)) > ticket
  end) or 0
end

local function add_due()
  local from = string.match(cursor, '^%d+')
  local rows = redis.call('ZRANGE', waiting, from or '-inf', now, 'BYSCORE', 'LIMIT', 0, most, 'WITHSCORES')
  local complete = now
  if #rows > 0 then
    later.remove('\n') -- fails if a permission is missing, before anything is published
    complete = adopt_all(rows)
  elseif not redis.call('ZRANGE', waiting, 0, 0)[1] then
    complete = math.huge -- all tickets are left over
  end
  local rank = rank_behind()
  rows = redis.call('ZRANGE', order, rank, rank + most - 1, 'WITHSCORES')
  for i = 1, #rows, 2 do
    if not has_room() or tonumber(rows[i + 1]) > (from and now or complete) then break end
    add_ticket(rows[i], rows[i + 1])
  end
end

local function publish_batch()
  local words = {'0', '1', '0', ARGV[6], ARGV[7], ARGV[8]}
  for i, event in ipairs(batch) do
    reply[6 + i], words[#words + 1], words[#words + 2] = event.channel, event.channel, event.envelope
  end
  for i, event in ipairs(batch) do
    words[#words + 1] = i .. ' exempt' -- it was accepted when it was scheduled
    if not event.stored then words[#words + 1] = i .. ' unstored' end
  end
  words[#words + 1] = #batch
  redis.call('PEXPIRE', KEYS[3], 0)
  local results = append({unpack(KEYS, 1, base - 1)}, words)
  redis.call('PEXPIRE', KEYS[3], 0)
  return results
end

-- These three results of append.lua are failures after an event was published.
local published = {KEEP = true, GROUP = true, LOST = true}
local function settle(event, result)
  local failed = type(result) == 'string'
  if failed then reply[5] = event.channel .. ': ' .. result end
  if failed and not published[string.match(result, '^%u*')] then
    if event.ticket then reply[4] = string.format('%.0f %s', event.due, event.ticket) end
    return
  end
  reply[3] = reply[3] + 1
  if event.ticket then return later.remove(event.field, event.ticket) end
  redis.pcall('XACK', taken, 'evbus', event.entry)
  redis.call('XDEL', taken, event.entry)
end

if redis.call('XLEN', taken) > 0 then
  redis.call('XDEL', taken, '0-1') -- as above
  add_abandoned()
end
add_due()
if #batch > 0 then
  local results = publish_batch()
  if results.err then return results end
  if results[1] == 'GROUPS' then
    reply[1], reply[6] = 0, results
    return reply
  end
  for i, event in ipairs(batch) do settle(event, results[i + 2]) end
end

local first = redis.call('ZRANGE', waiting, 0, 0, 'WITHSCORES')[2]
local left_over = not first and redis.call('ZRANGE', order, 0, 0)[1]
local held = redis.call('XLEN', taken) > 0
if not held then redis.call('PEXPIRE', taken, 0) end -- with the names of all who ever took some
if not first and not left_over then redis.call('PEXPIRE', details, 0) end
if not first and not left_over and not held then
  redis.call('HDEL', events, '')
  unmark_registry()
  reply[4] = ''
  return reply
end

local next_due = left_over and now or first or math.huge
if reply[4] ~= '' then
  local rank, from = rank_behind(), '(' .. string.match(reply[4], '^%d+') -- some may have no ticket yet
  next_due = math.min(redis.call('ZRANGE', order, rank, rank, 'WITHSCORES')[2] or math.huge,
      redis.call('ZRANGE', waiting, from, '+inf', 'BYSCORE', 'LIMIT', 0, 1, 'WITHSCORES')[2] or math.huge)
end
reply[1] = math.max(0, next_due - now)
if held or reply[4] ~= '' then reply[1] = math.min(reply[1], LOOK_MS) end
if held and reply[3] > 0 then reply[1] = 0 end
if reply[1] == 0 and reply[3] == 0 and reply[4] == cursor then reply[1] = LOOK_MS end -- no progress

if reply[3] > 0 then
  if deputy == inbox then redis.call('HSET', events, '', 1) end
elseif deputy and (deputy == inbox or deputy == '1' or listens(deputy) == false) then
  if deputy ~= inbox then redis.call('HSET', events, '', inbox) end
  reply[2] = 1
end
return reply
