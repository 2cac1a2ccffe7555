-- The part of append_registry.lua for a new group of an exact type that is still copying its earlier jobs
-- (backfill.lua). A stored event extends that copy instead of entering the group, and so keeps its place behind them.
--
-- That ends once the group has got a stored event directly, because the copy would repeat it. A backlog limit causes
-- this, because it counts only what the group has.
--
-- extender_of(field, copy): takes the name and the value of the registry's field. Returns nil, or a function that
-- extends the copy to a position and returns whether it could.
--
--@reads call, channel, latest, registry

--@include includes/ids.lua
local function extender_of(field, copy)
  local from, to, rest = string.match(copy, '^(%S+) (%S+)( .*)$')
  local newest = call('HGET', latest, channel)
  if type(newest) ~= 'string' or is_after(newest, to) then return nil end
  return function(position) return call('HSET', registry, field, from .. ' ' .. position .. rest) == 0 end
end
