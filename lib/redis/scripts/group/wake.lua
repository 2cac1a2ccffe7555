-- Wakes a bus's XREADGROUP by an entry in a stream of its own, even at maxmemory (oom.lua).
--
-- KEYS   that stream
-- reply  the entry's id, or "" if Redis has lost the stream; a new one would have no expiry

redis.pcall('XDEL', KEYS[1], '0-1')
return redis.call('XADD', KEYS[1], 'NOMKSTREAM', 'MAXLEN', 1, '*', 'e', '') or ''
