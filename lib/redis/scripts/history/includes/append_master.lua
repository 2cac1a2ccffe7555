-- The step of append_publish.lua that asks the server for its id. It runs in place. Each call asks, because a proxy
-- can keep its connections through a failover.
--
--@reads call
--@assigns master_id

local id = call('CLUSTER', 'MYID')
master_id = type(id) == 'string' and string.sub(id, 1, 8)
