-- A program's finalizer uses its handles: first in a collection, and then at exit, when LuaJIT has already finalized
-- all cdata. Prints the results of both.
local evbus = require("evbus")

local function new_guard()
    local guard = newproxy(true)
    local bus = assert(evbus.open({}))
    local tasks = assert(bus:subscribe("task"))
    assert(bus:publish("task"))
    local event = assert(tasks:next(0))
    assert(tasks:fd() >= 0)

    getmetatable(guard).__gc = function()
        local published = bus:publish("late")
        local has_descriptor = tasks:fd() >= 0
        tasks:close()
        print(event.type, published, has_descriptor, (bus:close(30)))
    end
    return guard
end

coroutine.wrap(function() new_guard() end)()
collectgarbage()

package.loaded.guard = new_guard()
