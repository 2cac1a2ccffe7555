-- carry.lua evbus|peer SAMPLE: see README.md. cjson has no Base64, so it carries bytes as a string.
local cjson, evbus = require("cjson"), require("evbus")

local side, sample = arg[1], arg[2]
local is_bytes = sample:find("bytes[^/]*$") ~= nil
local content = assert(io.open(sample, "rb")):read("*a")
local value = is_bytes and content or cjson.decode(content)

local function report(carry)
    assert(#carry() == #value)
    local count, start = 0, os.clock()
    while os.clock() - start < 0.3 do
        for _ = 1, 10 do
            carry()
        end
        count = count + 10
    end
    print("cpu_ns", (os.clock() - start) * 1e9 / count)
end

if side == "peer" then
    report(function()
        return cjson.decode(cjson.encode(value))
    end)
else
    local bus = assert(evbus.open({ ["bus.mode"] = "local-only" }))
    local events, options = assert(bus:subscribe("sample")), { bytes = is_bytes }
    report(function()
        assert(bus:publish("sample", value, options))
        return assert(events:next(10)).data
    end)
    assert(bus:close())
end
