-- Wakes a bus's XREADGROUP by an entry in a stream of its own, even at maxmemory (oom.lua).
--
-- KEYS   that stream
-- reply  the entry's id

redis.pcall('XDEL', KEYS[1], '0-1')
return redis.call('XADD', KEYS[1], 'MAXLEN', 1, '*', 'e', '')
