-- Returns the statistics of a group.
--
-- KEYS   its stream; for a pattern group also its line (line.lua); during a paced copy the history's state and stream
-- ARGV   how long a member may be silent before it counts as dead (ms); during a paced copy, its field of the
--        registry (backfill.lua), or ""; optionally the number of entries to read
-- reply  {waiting entries, entries in flight, redelivered entries, waiting entries that await a retry, age of the
--        oldest entry (ms), uncopied events, bytes of the jobs, member, its entries, how long it has been silent
--        (ms), member, ...}
--
-- Only reading an entry shows whether it was redelivered, so that count covers at most the first 1000 entries or the
-- first MiB. Pages are short, because large entries that follow small ones can exceed the budget by one page. The
-- bytes are an estimate from those entries.

--@include includes/budget.lua
--@include group/includes/consumers.lua
--@include group/includes/figures.lua
--@include includes/ids.lua
--@include group/includes/uncopied.lua
local key, copy, again, times = KEYS[1], ARGV[2] ~= '' and ARGV[2], 0, {}
local line = #KEYS == (copy and 4 or 2) and KEYS[2]
local all = consumers(key)
if all and all.err then return all end
local clock = redis.pcall('TIME') -- only the age needs this permission
local now = clock[1] and clock[1] * 1000 + math.floor(clock[2] / 1000)
local counts = figures(key, redis.call('XLEN', key), all or {}, line, now, copy and time_of(copy))
local uncopied = copy and count_uncopied(copy, KEYS[#KEYS - 1], KEYS[#KEYS], line) or 0
local reply = {counts.waiting, counts.in_flight, 0, counts.retrying, counts.age, uncopied, 0}
if not all then return reply end

for _, one in ipairs(all) do
  if one.is_member and (one.pending > 0 or one.idle < tonumber(ARGV[1])) then
    local n = #reply
    reply[n + 1], reply[n + 2], reply[n + 3] = one.name, one.pending, one.idle
  end
end

for _, one in ipairs(redis.call('XPENDING', key, 'evbus', '-', '+', 1000)) do
  times[one[1]] = one[4]
end
local PAGE, PAGE_BYTES = 8, 65536
local from, left, page, read, room = '-', tonumber(ARGV[3] or 1000), 1, 0, budget
while left > 0 and budget > 0 do
  local entries, largest = redis.call('XRANGE', key, from, '+', 'COUNT', page), 1
  for _, entry in ipairs(entries) do
    local id, fields = entry[1], entry[2]
    if budget > 0 and (tonumber(fields[JOB.deliveries] or 0) > 0 or (times[id] or 0) > 1) then again = again + 1 end
    budget, largest = budget - #fields[JOB.event], math.max(largest, #fields[JOB.event])
  end
  read = read + #entries
  if #entries < page then break end
  from, left = '(' .. entries[page][1], left - page
  page = math.min(left, PAGE, math.ceil(PAGE_BYTES / largest))
end
reply[3], reply[7] = again, read > 0 and (room - budget) / read * (counts.waiting + counts.in_flight) or 0
return reply
