-- interrupted.lua CALL SOCKET: gets SIGINT in a call that waits for an hour. No Redis listens at the socket.
local evbus, ffi = require("evbus"), require("ffi")
ffi.cdef("int getpid(void);")

local HOUR = 3600
local bus = assert(evbus.open({ ["redis.url"] = "unix://" .. arg[2], ["log.stderr"] = "no", ["outbox.age"] = "1h",
    ["outbox.events"] = 1, ["publish.wait"] = arg[1] == "publish" and "1h" or 0, ["close.timeout"] = 0 }))
local plain, handled = assert(bus:subscribe("never")), assert(bus:subscribe("never", nil, print))
assert(bus:subscribe("question"))
assert(bus:publish("unsent"))

local calls = {
    next = function() return plain:next() end,
    events = function() return plain:events()() end,
    run = function() return handled:run() end,
    wait = function() return bus:wait() end,
    flush = function() return bus:flush() end,
    request = function() return bus:request("question", nil, { timeout = HOUR }) end,
    publish = function() return bus:publish("unsent") end,
    close = function() return bus:close(HOUR) end,
    close_again = function() return pcall(bus.close, bus, HOUR), bus:close(0.01) end,
}

io.stderr:write("waiting\n")
-- os.execute() would ignore an early signal.
local signaller = io.popen(("sleep 0.3; kill -INT %d"):format(ffi.C.getpid()))
print(calls[arg[1]]())
signaller:close()
