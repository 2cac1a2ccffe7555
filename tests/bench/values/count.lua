-- count.lua EVENTS: publishes that many lists of 100 fractions, for ../counts.sh.
local evbus = require("evbus")

local fractions = {}
for i = 1, 100 do
    fractions[i] = 180 * math.sin(i)
end

local bus = assert(evbus.open({ ["bus.mode"] = "local-only" }))
for _ = 1, tonumber(arg[1]) do
    assert(bus:publish("sample", fractions))
end
assert(bus:close())
