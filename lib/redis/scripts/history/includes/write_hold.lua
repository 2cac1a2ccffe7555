-- write_hold(keys, name, position, used, extends): saves a hold (holds.lua). `keys` are the history's stream, state and
-- latest. With `extends`, a new hold extends their lifetime, because the caller may end before its next barrier.
--
--@reads is_permitted, whole

local function write_hold(keys, name, position, used, extends)
  local state, field = keys[2], 'hold ' .. name
  if redis.pcall('HSET', state, field, position .. ' ' .. whole(used)) ~= 1 then return end
  -- Only a barrier creates the state, and gives it an expiry.
  local has_history = redis.call('HGET', state, 'epoch')
  redis.pcall('HDEL', state, has_history and 'held' or field)
  if not (has_history and extends) then return end
  --@include history/includes/outlast_holds.lua
  outlast_holds(keys)
end
