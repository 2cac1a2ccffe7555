-- At maxmemory Redis refuses a command that may need memory only if the script has not yet run any write
-- command. One that needs no memory counts, even if it changes nothing. So a script that consumers need in
-- order to drain Redis begins with such a command. (The flag allow-oom would need Redis 7.0.) Scripts that add
-- new events must not, or need a bound (append_overdraft.lua).
--
-- allow_oom(hash): the rest of the script runs even at maxmemory.
-- is_oom(reply): is this reply of redis.pcall() that refusal?

local function allow_oom(hash) redis.pcall('HDEL', hash, '\n') end
local function is_oom(reply)
  return type(reply) == 'table' and string.find(reply.err or '', 'OOM command', 1, true) ~= nil
end
