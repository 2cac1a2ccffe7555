-- The step of append.lua that looks up the groups of its events. It runs in place, and loads append_groups.lua only if
-- there may be any.
--
-- Searching the list of pattern groups (patterns.lua) would cost more than the event, so the publisher does that in
-- its copy. It appends to `told` a space, the copy's length, a line feed, its last row, and the rows that match. Rows
-- are only removed or appended, so a list with that length and last row is the same, unless that row's group was
-- removed and listed again after another of just the missing length. Each listing sends a notice, after which the
-- publisher appends nothing until it has read the list again.
--
--@reads ARGV, KEYS, call, done, events, first, messages, state, stores_any, stream, tags
--@assigns groups, serves_patterns

local registry = KEYS[5]
local found = redis.call('HMGET', registry, ARGV[7], stores_any and '(patterns)' or ARGV[7])

local rows, has_rows = {}, false -- channel -> its row of the registry, or false
local first_new = (events > messages or done < first) and 1 or done - first + 2
for at = 5 + 2 * first_new, 5 + 2 * messages, 2 do
  local channel = ARGV[at]
  if rows[channel] == nil then
    local row = found[1]
    if at > 7 then row = call('HGET', registry, channel) end
    rows[channel], has_rows = row, has_rows or row
  end
end

local list = stores_any and found[2]
for i = 6, list and #KEYS or 0 do
  if KEYS[i] == registry then list = false end
end
local candidates = list or ''
if list then
  local length, last_row, at = string.match(ARGV[3], ' (%d+)(\n[^\n]*\n)()')
  if length and #list == length + 0 and
      string.sub(#list < #last_row and '\n' .. list or list, -#last_row) == last_row then
    candidates = string.sub(ARGV[3], at)
  end
  serves_patterns = true
end

if has_rows or candidates ~= '' then
  --@include history/includes/append_groups.lua
  groups = open_groups()
  if groups.undeclared then return groups.undeclared end
end
