-- Asks a node of a Cluster for its id. A proxy answers CLUSTER commands itself, but passes a script to the server.
--
-- KEYS   a key in the caller's slot, by which a proxy finds that server
-- reply  the id; "denied" if the user lacks the permission; "" if scripts cannot read the id

local is_known, is_allowed = pcall(redis.acl_check_cmd, 'CLUSTER', 'MYID') -- an attempt would fill ACL LOG
if is_known and not is_allowed then return 'denied' end
local id = redis.pcall('CLUSTER', 'MYID')
return type(id) == 'string' and id or ''
