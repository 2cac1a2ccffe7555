-- is_permitted(words...): whether to try an optional command. A refused attempt would fill ACL LOG. Before Redis 7.0
-- only an attempt shows it.

local function is_permitted(...)
  return not redis.acl_check_cmd or select(2, pcall(redis.acl_check_cmd, ...)) == true
end
