-- A purge (purge.lua) leaves the entries of live members, and marks them with the empty consumer "(purged ID)".
--
-- purge_mark(all): that ID, or nil. `all` is a list of consumers with their names.
-- delete_purged(stream, line, id): deletes a pending entry, frees its ordering key, and returns the number of bytes
-- copied. `line` (line.lua) is nil unless the group has a pattern.

local function purge_mark(all)
  for _, one in ipairs(all) do
    local id = string.match(one.name, '^%(purged (%d+%-%d+)%)$')
    if id then return id end
  end
end
local function delete_purged(stream, line, id)
  --@include group/includes/line.lua
  local entry = redis.call('XRANGE', stream, id, id)[1]
  redis.call('XACK', stream, 'evbus', id)
  if not entry then return 0 end
  redis.call('XDEL', stream, id)
  return #entry[2][JOB.event] + (entry[2][JOB.key] and line and free(stream, line, entry[2][JOB.key]) or 0)
end
