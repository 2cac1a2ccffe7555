-- open_later(at): the object of schedule.lua, with store().
--
--@reads KEYS

--@include schedule/includes/schedule.lua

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
local function start_of(details, publisher, delay, left_us)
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
local function resolve(details, when, publisher)
  local timestamp, delay, left_us = string.match(when, '^(%d+) (%d+) (%-?%d+)$')
  if not delay then return when, node_for(publisher, when, 0) end
  local due = start_of(details, publisher, delay, left_us) + delay
  return string.format('%.0f', due), node_for(publisher, timestamp, delay)
end

-- Each bus has a timer for the first event. The channel is that of the registry of groups.
-- Buses without a history look for events only if the registry has this field.
local function announce(waiting, due, first)
  local is_new = redis.pcall('HSETNX', KEYS[5], '(scheduled)', 1) == 1
  if is_new or not first or tonumber(due) < tonumber(first) then
    local prefix, tag = string.match(waiting, '^(.*)later:({%d+})$')
    local channel = prefix .. 'inbox:' .. (publish == 'SPUBLISH' and tag .. ':' or '') .. 'groups'
    redis.pcall(publish, channel, 'due ' .. due)
  end
end

-- Removes the mark of a resent event (event/resent.h).
local function without_mark(text)
  local at = string.find(text, ',"type":', 1, true)
  local head = at and string.match(string.sub(text, 1, at - 1), '^(.*),"evbusresent":"[%d ]*"$')
  return head and head .. string.sub(text, at) or text
end

local function open_later(at)
  local later, waiting, events, details = open_schedule(at), KEYS[at], KEYS[at + 1], KEYS[at + 3]

  -- A resent event can replace a newer one, such as the next run of a recurring job. Only running its job again
  -- restores that, so it loses its mark, and so do the events that replace it. Each publisher resends in order.
  local function follows_resent(field, node)
    local rest, event = select(3, later.details_of(field)) or '', redis.call('HGET', events, field)
    return string.sub(rest, 3, 10) == string.sub(node, 1, 8) and without_mark(event) ~= event
  end

  -- `word`: y or n, the id, a line feed, and optionally the envelope in the publisher's format.
  -- Both envelopes have node, local and seq in front. Needs the keys of append.lua.
  -- Returns whether it has replaced an event.
  function later.store(channel, envelope, seq, when, word)
    local due, node = resolve(details, when, string.sub(envelope, 10, 25))
    local stored, id, at = string.match(word, '^(.)([^\n]*)\n()')
    local head = '^[^,]*,[^,]*,[^,]*,()'
    local first = redis.pcall('ZRANGE', waiting, 0, 0, 'WITHSCORES')[2]
    local field, found = later.find(channel, id)
    local must_run = found and not follows_resent(field, node)
    local body = string.sub(envelope, (string.match(envelope, head)))
    if must_run then body = without_mark(body) end
    redis.call('HSET', events, field, channel .. '\n{ ' .. body .. '}')
    redis.call('HSETNX', events, '', 1)
    redis.call('ZADD', waiting, due, field)
    later.drop_details(field)
    later.enqueue(field, due, string.format('%s %s %.0f', stored, node, seq))
    if at <= #word then
      local wire = string.sub(word, at, -2)
      if must_run then wire = without_mark(wire) end
      redis.call('HSET', details, '\n' .. field, string.sub(wire, (string.match(wire, head))))
    end
    if found and field == id then pcall(later.remove, id .. '\n' .. channel) end
    announce(waiting, due, first)
    return found
  end

  return later
end
