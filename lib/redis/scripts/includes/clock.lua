-- Leases expire by the server's clock. A lease with more time left than its whole length was renewed before that
-- clock was set back. It then lasts its length from now on, which is no less than its holder expects. Each lease
-- stores its length, because holders may have different settings.
--
--@reads KEYS

--@include includes/acl.lua
local missing_command = check_commands_exist({'TIME', 'HGET', 'HMGET', 'HSET', 'HDEL', 'PEXPIRE'})
if missing_command then return missing_command end
--@include includes/now.lua
