-- Ends by SIGTERM with an unsent event. The argument is the socket of Redis.
local evbus, ffi = require("evbus"), require("ffi")
ffi.cdef("int raise(int); unsigned sleep(unsigned);")

local bus = assert(evbus.open({ ["redis.path"] = arg[1], ["close.timeout"] = "1m", ["batch.interval"] = "1h" }))
assert(bus:publish("terminated", 1, { batch = true }))
ffi.C.raise(15)
ffi.C.sleep(60)
bus:close()
