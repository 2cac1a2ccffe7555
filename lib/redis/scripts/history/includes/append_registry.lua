-- The step of append.lua that looks up the groups of its events. It runs in place, and loads append_groups.lua only if
-- there may be any.
--
-- Searching the list of pattern groups (patterns.lua) would cost more than the event, so the publisher does that in
-- its copy. It appends to `told` the copy's SHA-1 digest and the rows that match, each after a space. A version
-- number would be cheaper, but members of earlier releases change the list without one.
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
  local digest, matching = string.match(ARGV[3], '^%d+ (%x+) (.*)')
  if digest and digest == redis.sha1hex(list) then candidates = matching end
  serves_patterns = true
end

if has_rows or candidates ~= '' then
  --@include history/includes/append_groups.lua
  groups = open_groups()
  if groups.undeclared then return groups.undeclared end
end
