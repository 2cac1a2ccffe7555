-- last_delivered(stream): the id of the last entry that the stream's group has read, and the number of its pending
-- entries.

local function last_delivered(stream)
  local info = {}
  for _, about in ipairs(redis.call('XINFO', 'GROUPS', stream)) do
    for i = 1, about[2] == 'evbus' and #about or 0, 2 do info[about[i]] = about[i + 1] end
  end
  return info['last-delivered-id'], info.pending
end
