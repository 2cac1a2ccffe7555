-- open_later(at): the scheduled events, whose four keys begin at KEYS[at].
--
--   waiting  sorted set: field -> due time (ms)
--   events   hash: field -> channel, line feed, envelope in the default format without node and seq
--   order    sorted set: ticket (16 digits) and field -> due time
--   details  hash: field -> "due ticket y|n node seq", where y means that the history is to store it;
--            line feed and field -> the envelope behind its seq, if the publisher has another format;
--            "" -> the last ticket; two line feeds and two digits of a node -> see start_of()
--
-- The field is the event's id or, if another channel has that, its id, a line feed and its channel.
-- Version 0.1.0 knows only the first two keys, and replaces, cancels and takes events there. So they
-- decide what waits. Details count only for an envelope that begins with "{ ", which that version
-- never writes. due.lua removes those that are left over.

local function open_later(at)
  local waiting, events, order, details = KEYS[at], KEYS[at + 1], KEYS[at + 2], KEYS[at + 3]
  local later = {}

  -- ZREM is not among the documented permissions.
  local function zrem(call, key, member)
    call('ZADD', key, 0, member)
    call('ZREMRANGEBYSCORE', key, 0, 0)
  end

  -- Returns due, ticket, and the rest.
  function later.details_of(field)
    return string.match(redis.call('HGET', details, field) or '', '^(%d+) (%d+) (.*)$')
  end

  function later.drop_ticket(ticket, field) zrem(redis.pcall, order, ticket .. field) end

  function later.drop_details(field, ticket)
    ticket = ticket or select(2, later.details_of(field))
    if not ticket then return end
    later.drop_ticket(ticket, field)
    redis.pcall('HDEL', details, field, '\n' .. field)
  end

  -- Puts it behind all that have the same due time.
  function later.enqueue(field, due, rest)
    local ticket = string.format('%016.0f', (redis.call('HGET', details, '') or 0) + 1)
    redis.call('HSET', details, '', ticket, field, due .. ' ' .. ticket .. ' ' .. rest)
    redis.call('ZADD', order, due, ticket .. field)
  end

  function later.remove(field, ticket)
    local count = redis.call('HDEL', events, field)
    zrem(redis.call, waiting, field)
    later.drop_details(field, ticket)
    return count
  end

  -- Returns the field under which the event is to wait, and whether one waits there.
  local function find(channel, id)
    local value, long = redis.call('HGET', events, id), id .. '\n' .. channel
    if value and string.sub(value, 1, #channel + 1) == channel .. '\n' then return id, true end
    local is_long = redis.call('HGET', events, long) ~= false
    return (value or is_long) and long or id, is_long
  end

  -- Returns whether it was removed; one that is due at the optional time `now` is not. Version 0.1.0
  -- may have stored it again under its id.
  function later.cancel(channel, id, now)
    if id == '' or string.find(id, '\n', 1, true) then return false end
    local field, found = find(channel, id)
    if now and (tonumber((later.details_of(field))) or math.huge) <= now then return false end
    if found then later.remove(field) end
    if found and field == id then later.remove(id .. '\n' .. channel) end
    return found
  end

  -- A publisher's events with one timestamp and one delay are published in the order of their numbers,
  -- as receivers expect of a node. So they get a node of their own. It depends on no server's clock:
  -- receivers recognize an event that is stored and published again after a failover.
  local function node_for(publisher, timestamp, delay)
    local low = tonumber(string.sub(publisher, 9), 16) + timestamp % 4294967295 + 1 + delay % 4294967291 * 65599
    return string.sub(publisher, 1, 8) .. string.format('%08x', low % 4294967296)
  end

  -- When the delay began on this server's clock. The result is late by the time in transit, which varies,
  -- so it is kept from preceding that of the publisher's previous event, unless the clock was set back.
  -- Each of 256 fields has "node start " for the eight publishers that used it last.
  local function start_of(publisher, delay, left_us)
    local clock, field = redis.call('TIME'), '\n\n' .. string.sub(publisher, 1, 2)
    local now_us, recent = clock[1] * 1000000 + clock[2], redis.call('HGET', details, field) or ''
    local start = math.floor((now_us + left_us) / 1000) - delay
    local from, to, previous = string.find(recent, publisher .. ' (%d+) ')
    if from then
      recent = string.sub(recent, 1, from - 1) .. string.sub(recent, to + 1)
      if previous * 1000 <= now_us then start = math.max(start, tonumber(previous)) end
    end
    start = math.max(start, 1)
    redis.call('HSET', details, field, string.format('%s %013.0f %s', publisher, start, string.sub(recent, 1, 7 * 31)))
    return start
  end

  -- `when`: the event's timestamp (ms), which is its due time unless a delay (ms) and what is left of
  -- that (microseconds, may be negative) follow. Returns the due time and the node.
  local function resolve(when, publisher)
    local timestamp, delay, left_us = string.match(when, '^(%d+) (%d+) (%-?%d+)$')
    if not delay then return when, node_for(publisher, when, 0) end
    return string.format('%.0f', start_of(publisher, delay, left_us) + delay), node_for(publisher, timestamp, delay)
  end

  -- `word`: y or n, the id, a line feed, and optionally the envelope in the publisher's format.
  -- Both envelopes have node, local and seq in front. Needs the keys of append.lua.
  function later.store(channel, envelope, seq, when, word)
    local due, node = resolve(when, string.sub(envelope, 10, 25))
    local stored, id, at = string.match(word, '^(.)([^\n]*)\n()')
    local head = '^[^,]*,[^,]*,[^,]*,()'
    local first = redis.pcall('ZRANGE', waiting, 0, 0, 'WITHSCORES')[2]
    local field, found = find(channel, id)
    local body = string.sub(envelope, (string.match(envelope, head)))
    redis.call('HSET', events, field, channel .. '\n{ ' .. body .. '}')
    redis.call('HSETNX', events, '', 1)
    redis.call('ZADD', waiting, due, field)
    later.drop_details(field)
    later.enqueue(field, due, string.format('%s %s %.0f', stored, node, seq))
    if at <= #word then
      local wire = string.sub(word, at, -2)
      redis.call('HSET', details, '\n' .. field, string.sub(wire, (string.match(wire, head))))
    end
    if found and field == id then pcall(later.remove, id .. '\n' .. channel) end
    -- Each bus has a timer for the first event. The channel is that of the registry of groups.
    -- Buses without a history look for events only if the registry has this field.
    local is_new = redis.pcall('HSETNX', KEYS[5], '(scheduled)', 1) == 1
    if is_new or not first or tonumber(due) < tonumber(first) then
      local prefix, tag = string.match(waiting, '^(.*)later:({%d+})$')
      local channel = prefix .. 'inbox:' .. (publish == 'SPUBLISH' and tag .. ':' or '') .. 'groups'
      redis.pcall(publish, channel, 'due ' .. due)
    end
  end

  return later
end
