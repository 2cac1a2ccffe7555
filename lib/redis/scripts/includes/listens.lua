-- listens(channel): whether a bus is subscribed to its own channel. Redis notices at once when a process dies.
-- Returns nil if the command is unavailable or not permitted.

local function listens(channel)
  local checked, allowed, what = true, true, publish == 'SPUBLISH' and 'SHARDNUMSUB' or 'NUMSUB'
  if redis.acl_check_cmd then checked, allowed = pcall(redis.acl_check_cmd, 'PUBSUB', what, channel) end
  local heard = checked and allowed and redis.pcall('PUBSUB', what, channel)
  if heard and heard[2] then return heard[2] > 0 end
end
