-- newest(history, last): the last position that was assigned. The state may lack it: the state was deleted, or Redis
-- was killed during a call and replayed only a part of it at its restart.

local function newest(history, last)
  local from = last and '(' .. last or '-'
  local behind = redis.pcall('XREVRANGE', history, '+', from, 'COUNT', 1)[1]
  if last and not behind then return last end
  --@include includes/xinfo.lua
  return by_name(redis.pcall('XINFO', 'STREAM', history))['last-generated-id'] or behind and behind[1] or '0-0'
end
