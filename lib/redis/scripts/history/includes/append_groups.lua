-- The part of append.lua that gives events to groups. Their entries have the same e as those of the history,
-- but one entry for each event of a bundle.
--
-- open_groups(): before the first write. Returns a table with `undeclared`, the reply GROUPS, if keys are
-- missing. Otherwise it has the functions start, refusal and give, and the tables streams_of and fan.
--
--@reads ARGV, KEYS, candidates, events, list, messages, registry, rows, state, stream, tags

--@include group/includes/limit.lua
--@include group/includes/registry_row.lua
local streams_of = {} -- channel -> the streams of its groups
local fan -- the pattern groups (fanout.lua), or nil

-- Adds the channel to `undeclared` if one of its streams is not among the keys.
local function find_streams(channel, row, declared, undeclared)
  local keys, complete = {}, true
  for name in groups_in(type(row) == 'string' and row or '') do
    local key = registry .. ':' .. name .. ':' .. channel
    keys[#keys + 1], complete = key, complete and declared[key]
  end
  streams_of[channel] = keys
  if not complete then undeclared[#undeclared + 1], undeclared[#undeclared + 2] = channel, row end
end

-- Returns an error reply if a backlog limit refuses `count` events of a message with these tags.
local unlimited = {} -- the channels whose groups have no limit
local function refusal(channel, count, tag)
  if unlimited[channel] or tag and (tag.exempt or tag.settling) then return nil end
  local is_stored = not (tag and tag.unstored)
  local why = over_limit(streams_of[channel], fan and is_stored and fan.groups[channel], count)
  unlimited[channel] = is_stored and not has_limits
  return why and {err = why}
end

-- After the first write. Returns false if a group may have room for only a part of a bundle.
local function start(fanned, last, now, is_full)
  if fan then fan.start(fanned, last, tonumber(now), is_full) end
  if is_full or events == messages then return true end
  for message = 1, messages do
    local is_bundle = tags[message] and tags[message].coalesced
    if is_bundle and refusal(ARGV[5 + 2 * message], events) then return false end
  end
  return true
end

-- Returns `receivers` plus the number of groups that got the message, and the error if a group did not.
local function give_message(channel, event, position, number, size, is_stored, receivers)
  local keys, jobs, missed = streams_of[channel], nil, nil
  if size > 1 and keys[1] then
    --@include includes/unfold.lua
    jobs = unfold(position, event, 0, math.huge)
  end
  for k = 1, #keys do
    local problem
    for i = 1, size do
      problem = redis.pcall('XADD', keys[k], '*', 'e', jobs and jobs[i][2] or event).err
      if problem then break end
    end
    if problem then
      --@include includes/denied.lua
      missed = name_denial(problem, 'xadd')
    else
      receivers = receivers + 1
    end
  end
  if fan and is_stored then fan.give(channel, event, position, number, size) end
  return receivers, missed
end

local function open_groups()
  local declared, undeclared = {}, {'GROUPS'}
  for i = 6, #KEYS do declared[KEYS[i]] = true end
  for channel, row in pairs(rows) do find_streams(channel, row, declared, undeclared) end
  if candidates ~= '' then
    --@include group/includes/line.lua
    --@include includes/unfold.lua
    --@include group/includes/fanout.lua
    fan = fan_out(registry, candidates, streams_of, declared)
    if not fan then undeclared[#undeclared + 1], undeclared[#undeclared + 2] = '(patterns)', list end
  end
  if #undeclared > 1 then return {undeclared = undeclared} end
  return {start = start, refusal = refusal, give = give_message, streams_of = streams_of, fan = fan}
end
