-- Leases end by the server's clock. A lease with more time left than its whole length was renewed
-- before that clock was set back. It lasts its length from now on, which is no less than its holder
-- counts on. The length is kept with each lease, for holders may have different settings.

for _, name in ipairs(redis.acl_check_cmd and
    {'TIME', 'HGET', 'HMGET', 'HSET', 'HDEL', 'PEXPIRE'} or {}) do
  -- Valkey 9.1.0 crashes if it has to check a key that is not there.
  local checked, why = pcall(redis.acl_check_cmd, name, KEYS[1])
  if not checked and string.find(tostring(why), 'Invalid command') then
    return redis.error_reply('ERR the server has no ' .. name)
  end
end
local clock = redis.call('TIME')
local now = clock[1] * 1000 + math.floor(clock[2] / 1000)
local function text(number) return string.format('%.0f', number) end
