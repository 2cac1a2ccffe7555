-- An unfinished copy (backfill.lua) has a hold (holds.lua), so that the events that it still needs count as unread, and
-- for an hour as owed (owed.lua). A copy under a backlog limit may never catch up, so its hold is dated an hour back.
--
-- hold_copy(keys, name, channel): makes the hold match the registry's field `missed`. Without that, it removes the
-- hold. `keys` are those of write_hold.lua.
--
--@reads fields_of_group, is_permitted, now, registry, whole

--@include history/includes/write_hold.lua
local function hold_copy(keys, name, channel)
  local ATTENDED_MS = 3600000
  local _, limit, missed = fields_of_group(name, channel)
  local copy, has_limit = unpack(redis.call('HMGET', registry, missed, limit))
  local hold, from = 'group ' .. name .. ':' .. channel, string.match(copy or '', '^%d+%-%d+')
  if from then write_hold(keys, hold, from, has_limit and now - ATTENDED_MS or now, keys[1]) end
  if type(redis.pcall('HGET', keys[2], 'hold ' .. hold)) ~= 'string' then return end
  if not from then redis.pcall('HDEL', keys[2], 'hold ' .. hold) end
  redis.pcall('HSET', keys[2], 'owed', '0 0')
end
