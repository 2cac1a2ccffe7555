-- group_info(stream): what XINFO GROUPS reports about the stream's group; {} if there is none.
-- last_delivered(stream): the id of the last entry that the group has read.

local function group_info(stream)
  --@include includes/xinfo.lua
  for _, about in ipairs(redis.call('XINFO', 'GROUPS', stream)) do
    local info = by_name(about)
    if info.name == 'evbus' then return info end
  end
  return {}
end

local function last_delivered(stream)
  return group_info(stream)['last-delivered-id']
end
