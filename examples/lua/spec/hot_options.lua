-- Prints "ok" if LuaJIT compiles parts of the module, but no pairs() loop. Before LuaJIT's commit dad04f17, such a loop
-- can skip keys, although too seldom for a test to wait for it.
local util, names = require("jit.util"), require("jit.vmdef").bcnames
local bus = assert(require("evbus").open({}))

local recorded = {} -- for each kind of bytecode, a line of the module
jit.opt.start("hotloop=2", "hotexit=2")
jit.attach(function(_, func, pc)
    local place = util.funcinfo(func, pc).loc
    if place and place:find("^evbus%.lua") then
        local operation = util.funcbc(func, pc) % 256
        recorded[names:match("%S+", 6 * operation + 1)] = place
    end
end, "record")

for round = 1, 200 do
    local events = assert(bus:subscribe("a", { size = 10, limit = 1 }))
    assert(bus:publish("a", { round = round }, { id = round, source = "me", attrs = { user = "ann" } }))
    local event = events:events(0)()
    assert(event.id == tostring(round) and event.source == "me" and event.attrs.user == "ann")
    events:close()
end
assert(next(recorded), "nothing was compiled")
print(recorded.ITERN or "ok")
