-- Publishes and receives 512 MiB beside a large heap, and prints the growth of the process's peak memory in MiB.
local bus = assert(require("evbus").open({}))

local function peak_mib()
    return assert(io.open("/proc/self/status")):read("*a"):match("VmHWM:%s*(%d+)") / 1024
end

local heap, data = {}, ("x"):rep(256 * 1024)
for i = 1, 200000 do
    heap[i] = { i }
end
collectgarbage()
local images, before = assert(bus:subscribe("image")), peak_mib()
for i = 1, 2048 do
    assert(bus:publish("image", data, { bytes = true, id = heap[i][1] }))
    assert(images:next(0))
end
print(peak_mib() - before)
