-- open_later(at): the scheduled events, whose four keys begin at KEYS[at].
--
--   waiting  sorted set: field -> due time (ms)
--   events   hash: field -> channel, line feed, envelope in the default format without node and seq
--   order    sorted set: ticket (16 digits) and field -> due time
--   details  hash: field -> "due ticket y|n node seq", where y means that the history is to store it;
--            line feed and field -> the envelope behind its seq, if the publisher has another format;
--            "" -> the last ticket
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

  -- The events of one publisher and one due time are published in the order of their numbers, as
  -- receivers expect of a node. So they get a node of their own, which is the same on any master:
  -- receivers recognize an event that is published again after a failover.
  local function node_for(envelope, due)
    local low = tonumber(string.sub(envelope, 18, 25), 16) + due % 4294967295 + 1
    return string.sub(envelope, 10, 17) .. string.format('%08x', low % 4294967296)
  end

  -- `word`: y or n, the id, a line feed, and optionally the envelope in the publisher's format.
  -- Both envelopes have node, local and seq in front. Needs the keys of append.lua.
  function later.store(channel, envelope, seq, due, word)
    local stored, id, at = string.match(word, '^(.)([^\n]*)\n()')
    local head = '^[^,]*,[^,]*,[^,]*,()'
    local first = redis.pcall('ZRANGE', waiting, 0, 0, 'WITHSCORES')[2]
    local field, found = find(channel, id)
    local body = string.sub(envelope, (string.match(envelope, head)))
    redis.call('HSET', events, field, channel .. '\n{ ' .. body .. '}')
    redis.call('HSETNX', events, '', 1)
    redis.call('ZADD', waiting, due, field)
    later.drop_details(field)
    later.enqueue(field, due, string.format('%s %s %.0f', stored, node_for(envelope, due), seq))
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
