-- Reads one page of a group's jobs. Writes nothing.
--
-- KEYS   stream, due times and reasons (parked.lua); with a pattern, the line (line.lua)
-- ARGV   "waiting", "in_flight", "retrying" or "" (all); "" or the cursor from the last reply; maximum number of jobs;
--        the length at which envelopes are truncated; the arguments of filter.lua, without a prefix
-- reply  {a cursor or "" (that was all), entries examined, {place, state, holder or "", attempts, reason or "",
--        due time (ms) or 0, position or "", envelope}...}. The place is an entry's id, or the first 32 digits of a
--        row of the line.
--
-- The cursor is a stage and the last place examined in it:
--   P  pending entries; only for one state, so that the entries of other states are not copied
--   S  the entries of the stream
--   L  jobs that wait for their key
-- Jobs move only from the line to the stream, and to the stream's end. A search reads in that order to miss none.

local filter_at = 5
--@include includes/budget.lua
--@include includes/ids.lua
--@include group/includes/delivered.lua
--@include group/includes/parked.lua
--@include includes/filter.lua
local stream, line, wanted, most, longest = KEYS[1], KEYS[4], ARGV[1], tonumber(ARGV[3]), tonumber(ARGV[4])
local FAILED, DIED = 'its handler failed', 'its member stopped responding'
local MOST_EXAMINED = 512
local reply = {'', 0}

local function has_room() return budget > 0 and #reply - 2 < most and reply[2] < MOST_EXAMINED end

-- Events may be large, so only as many are read at once as are likely to fit the budget.
local function batch_after(size) return math.max(1, math.min(4, math.floor(budget / (size + 1)))) end

-- `held` is the entry's row of XPENDING, or nil.
local function state_of(held)
  if held and held[2] == RETRY then return 'retrying' end
  return held and string.sub(held[2], 1, 1) ~= '(' and 'in_flight' or 'waiting'
end

local function reason_of(id, fields, held)
  local state = state_of(held)
  local attempts, doubt = tonumber(fields[JOB.deliveries] or 0), tonumber(fields[JOB.in_doubt] or 0)
  if state == 'retrying' and held[4] > 0 then return redis.call('HGET', KEYS[3], id) or FAILED end
  if state == 'in_flight' and held[4] > 1 then return DIED end
  return string.match(fields[JOB.reason] or '', '^d (.*)$') or attempts > doubt and FAILED or doubt > 0 and DIED or ''
end

local function due_time(held)
  if held[3] >= FAR / 2 then return now + FAR - held[3] end
  return math.ceil(redis.call('ZSCORE', KEYS[2], held[1]) or now)
end

-- Returns the beginning of the envelope if the caller may want the event.
local function select_event(event)
  local head = string.sub(event, 1, longest)
  budget = budget - #event
  if not wants_text(head) then return nil end
  local event_type = filter.patterns and string.match(head, ',"type":"([^"]*)"')
  return (not event_type or wants_channel(event_type)) and head
end

local function position_of(event) return string.match(string.sub(event, -64), '"position":"(%d+%-%d+)"}$') or '' end

local delivered = redis.call('XLEN', stream) > 0 and last_delivered(stream)
local function add_entry(id, fields, held)
  local head = select_event(fields[JOB.event])
  if not head then return end
  held = held or delivered and not is_after(id, delivered) and redis.call('XPENDING', stream, 'evbus', id, id, 1)[1]
  local state = state_of(held)
  reply[#reply + 1] = {id, state, state == 'in_flight' and held[2] or '',
                       (fields[JOB.deliveries] or 0) + (held and held[4] or 0),
                       reason_of(id, fields, held), state == 'retrying' and due_time(held) or 0,
                       position_of(fields[JOB.event]), head}
end

-- Each stage continues after `at`, which may be "". It returns where it stopped, or nil at its end.
local stages = {}
function stages.P(at)
  while delivered do
    local rows = redis.call('XPENDING', stream, 'evbus', at == '' and '-' or '(' .. at, '+', 128)
    for _, held in ipairs(rows) do
      if not has_room() then return at end
      local entry = state_of(held) == wanted and redis.call('XRANGE', stream, held[1], held[1])[1]
      if entry then add_entry(entry[1], entry[2], held) end
      at, reply[2] = held[1], reply[2] + 1
    end
    if #rows < 128 then return nil end
  end
end

function stages.S(at)
  local count = 1
  if wanted ~= '' and delivered and (at == '' or is_after(delivered, at)) then at = delivered end
  while true do
    local entries = redis.call('XRANGE', stream, at == '' and '-' or '(' .. at, '+', 'COUNT', count)
    for _, entry in ipairs(entries) do
      if not has_room() then return at end
      add_entry(entry[1], entry[2])
      at, reply[2] = entry[1], reply[2] + 1
    end
    if #entries < count then return nil end
    count = batch_after(#entries[count][2][JOB.event])
  end
end

-- An envelope begins with "{", which sorts before "|". Rows may share their place, so no page ends between such rows.
function stages.L(at)
  local from, count = at == '' and '-' or '(' .. at .. (#at > 16 and '|' or ''), 1
  while line do
    local rows = redis.call('ZRANGE', line, from, '+', 'BYLEX', 'LIMIT', 0, count)
    for _, row in ipairs(rows) do
      local place = string.sub(row, 1, 32)
      if place ~= at and not has_room() then return at end
      local head = #row > 16 and select_event(string.sub(row, 33))
      if head then reply[#reply + 1] = {place, 'waiting', '', 0, '', 0, position_of(row), head} end
      at, reply[2] = place, reply[2] + 1
    end
    if #rows < count then return nil end
    from, count = '(' .. rows[count], batch_after(#rows[count])
  end
end

local plan = wanted == '' and 'S' or wanted == 'waiting' and 'PS' or 'P'
if plan ~= 'P' then plan = (filter.id or filter.correlation) and 'L' .. plan or plan .. 'L' end
local first, at = string.match(ARGV[2], '^(.?)(.*)$')
for stage in string.gmatch(string.match(plan, first .. '.*') or '', '.') do
  at = stages[stage](at or '')
  if at then
    reply[1] = stage .. at
    break
  end
end
return reply
