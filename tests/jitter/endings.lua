-- The ways in which a Lua script ends; run.py has the expected results.
local bus = assert(require("evbus").open())
for _ = 1, 3 do
    assert(bus:publish("task"))
end
if arg[1] == "exit" then
    os.exit(0)
end
