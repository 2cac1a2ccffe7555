-- The part of control.lua that removes the events that no live member has started.
--
-- purge(cursor, all): takes one bounded step and returns {events removed, next cursor or ""}.
-- `all` is the result of consumers().
--
-- Members keep working between the steps, and move events from the line and from retries into the
-- stream. The stages run in that order, so no event escapes. The cursor is a letter and a value:
--   L  events that wait for their key; the value is where to continue
--   P  entries pending for a dead member or a consumer in parentheses, such as (retry)
--   S  undelivered entries
-- P and S count down from the stream's length, so that they end however fast events arrive.
--
-- Only a live member knows which of its entries it has started. Each step asks members to return the others, and
-- leaves a mark by which requeue.lua deletes them, or take_over.lua if the member has died.
--
--@reads buses, is_live, is_pattern, line, reasons, retries, stream

--@include includes/budget.lua
--@include group/includes/line.lua
local removed = 0
local function has_budget(cost)
  budget = budget - cost
  return budget + cost > 0
end
local function remove_member(set, member, call)
  call('ZADD', set, -1, member)
  call('ZREMRANGEBYSCORE', set, -1, -1)
end
local function remove_entry(entry)
  redis.call('XDEL', stream, entry[1])
  if entry[2][JOB.key] then budget = budget - 1024 - free(stream, line, entry[2][JOB.key]) end
  budget, removed = budget - #entry[2][JOB.event], removed + 1
end

-- A key stays in the line until its entry leaves the stream.
local function purge_line(from)
  while has_budget(2048) do
    local one = redis.call('ZRANGE', line, from, '+', 'BYLEX', 'LIMIT', 0, 1)[1]
    if not one then return nil end
    from = '(' .. string.sub(one, 1, 16)
    if #one > 16 then
      remove_member(line, one, redis.call)
      budget, removed = budget - #one, removed + 1
    end
  end
  return from
end

local function purge_pending(left, all)
  for _, one in ipairs(all) do
    local held = not is_live(one) and one.pending > 0 and
        redis.call('XPENDING', stream, 'evbus', '-', '+', 512, one.name) or {}
    for _, row in ipairs(held) do
      if left == 0 then return nil end
      if not has_budget(2048) then return left end
      local entry = redis.call('XRANGE', stream, row[1], row[1])[1]
      redis.call('XACK', stream, 'evbus', row[1])
      remove_member(retries, row[1], redis.pcall) -- members of an exact type may lack the permission
      redis.pcall('HDEL', reasons, row[1])
      if entry then remove_entry(entry) end
      left = left - (entry and 1 or 0)
    end
    if #held == 512 then return left end
  end
end

-- Entries are read as a member reads them. Deleting unread ones would lower the group's counters,
-- which members of every version report as a rollback.
local function purge_stream(left)
  while left > 0 do
    if not has_budget(2048) then return left end
    local read = redis.call('XREADGROUP', 'GROUP', 'evbus', '(purge)', 'COUNT', 1, 'NOACK',
        'STREAMS', stream, '>')
    if not read or not read[1] then return nil end
    remove_entry(read[1][2][1])
    left = left - 1
  end
end

-- take_over.lua deletes the mark (purge_mark.lua) when it applies to no entry any more. Without NOACK, Redis would
-- neither replicate nor log the new consumer.
local function recall_prefetched(all)
  local is_needed = false
  for _, one in ipairs(all) do is_needed = is_needed or is_live(one) and one.pending > 0 end
  local newest = is_needed and redis.call('XPENDING', stream, 'evbus')[3]
  if not newest then return end
  for _, one in ipairs(all) do
    if string.find(one.name, '^%(purged ') then redis.call('XGROUP', 'DELCONSUMER', stream, 'evbus', one.name) end
  end
  redis.call('XREADGROUP', 'GROUP', 'evbus', '(purged ' .. newest .. ')', 'COUNT', 1, 'NOACK',
      'STREAMS', stream, '9999999999999-0')
  redis.pcall(publish, buses, 'purged ' .. newest .. ' ' .. stream)
end

local function purge(cursor, all)
  local stage, at = string.match(cursor == '' and 'L-' or cursor, '^(.)(.*)$')
  if not all and redis.call('XLEN', stream) == 0 then return {0, ''} end
  if not all then redis.call('XGROUP', 'CREATE', stream, 'evbus', '0') end
  if stage == 'L' then
    at = is_pattern and purge_line(at)
    if not at then stage, at = 'P', redis.call('XLEN', stream) end
  end
  if stage == 'P' then
    at = purge_pending(tonumber(at), all or {})
    if not at then stage, at = 'S', redis.call('XLEN', stream) end
  end
  if stage == 'S' then
    at = purge_stream(tonumber(at))
    redis.call('XGROUP', 'DELCONSUMER', stream, 'evbus', '(purge)')
  end
  recall_prefetched(all or {})
  return {removed, at and stage .. at or ''}
end
