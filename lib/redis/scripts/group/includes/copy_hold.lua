-- An unfinished copy (backfill.lua) has a hold (holds.lua), so that the events that it still needs count as unread.
--
-- hold_copy(keys, name, channel, copy): makes the hold match `copy`, the registry's field `missed`. Without that, it
-- removes the hold. `keys` are those of write_hold.lua.
--
--@reads is_permitted, now, whole

--@include history/includes/write_hold.lua
local function hold_copy(keys, name, channel, copy)
  local hold, from = 'group ' .. name .. ':' .. channel, string.match(copy or '', '^%d+%-%d+')
  if from then return write_hold(keys, hold, from, now, keys[1]) end
  redis.pcall('HDEL', keys[2], 'hold ' .. hold)
end
