-- consumers(stream, call): a list of {name, pending, idle, is_member}; nil if the stream or its Redis group is missing;
-- or an error reply. Names in parentheses, such as (retry), are not members. Pass redis.call to raise errors.

local function consumers(stream, call)
  --@include includes/xinfo.lua
  local all = (call or redis.pcall)('XINFO', 'CONSUMERS', stream, 'evbus')
  if all.err and (string.find(all.err, 'NOGROUP') or string.find(all.err, 'no such key')) then return nil end
  for i, about in ipairs(all) do
    all[i] = by_name(about)
    all[i].is_member = string.sub(all[i].name, 1, 1) ~= '('
  end
  return all
end
