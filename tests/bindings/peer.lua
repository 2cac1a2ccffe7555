-- The peer of Lua: luajit peer.lua NAME URL FOLDER, and commands from stdin (see main.c). Its loop is poll(2), and what
-- waits there is a coroutine for each subscription and one for stdin.
local ffi = require("ffi")
local evbus = require("evbus")

ffi.cdef([[
struct pollfd { int fd; short events, revents; };
int poll(struct pollfd *fds, unsigned long count, int timeout_ms);
long read(int fd, void *buffer, size_t room);
]])
local POLLIN = 1

local name, url, folder = unpack(arg)
local tasks = {}

evbus.poll = coroutine.yield

local function resume(task)
    local fine, fd = coroutine.resume(task.thread, true)
    assert(fine, fd)
    task.fd = fd -- nil: it has ended
end

local function start(work)
    tasks[#tasks + 1] = { thread = coroutine.create(work) }
    resume(tasks[#tasks])
end

-- Until the task has ended.
local function run_until(last)
    local fds = ffi.new("struct pollfd[?]", #tasks)
    while last.fd do
        for i, task in ipairs(tasks) do
            fds[i - 1].fd, fds[i - 1].events = task.fd or -1, POLLIN
        end
        ffi.C.poll(fds, #tasks, -1)
        for i, task in ipairs(tasks) do
            if fds[i - 1].revents ~= 0 then
                resume(task)
            end
        end
    end
end

local function say(...)
    io.write(table.concat({ ... }, " "), "\n")
    io.flush()
end

local function keep(event_type, data)
    local file = assert(io.open(("%s/%s.%s"):format(folder, name, event_type), "wb"))
    file:write(data)
    file:close()
end

local function content(path)
    local file = assert(io.open(path, "rb"))
    local data = file:read("*a")
    file:close()
    return data
end

-- io.read() would keep lines that poll() then does not see.
local function lines()
    local buffer, rest = ffi.new("char[4096]"), ""
    return function()
        while not rest:find("\n") do
            coroutine.yield(0)
            local n = tonumber(ffi.C.read(0, buffer, 4096))
            if n <= 0 then
                return nil
            end
            rest = rest .. ffi.string(buffer, n)
        end
        local line
        line, rest = rest:match("^(.-)\n(.*)$")
        return line
    end
end

local bus = assert(evbus.open({ ["bus.name"] = name, ["redis.url"] = url }))
local events = assert(bus:subscribe("peer.>", { bytes = "64MiB" }))
local requests = assert(bus:subscribe("ask." .. name, { bytes = "64MiB" }))
assert(bus:wait(10))

start(function()
    for event in events:events() do
        if event.source ~= name then
            local data = event.text or ""
            keep(event.type, data)
            say("event", event.type, event.source, event.is_json and "json" or "bytes", #data)
        end
    end
end)

start(function()
    for request in requests:events() do
        assert(request:reply(request.text, { json = true }))
    end
end)

start(function()
    say("ready")
    for line in lines() do
        local verb, event_type, path = line:match("^(%S+) (%S+) (.+)$")
        if not verb then
            return -- quit
        elseif verb == "ask" then
            local reply, message = bus:request(event_type, content(path), { json = true })
            if reply then
                keep(event_type, reply.text)
                say("reply", event_type, #reply.text)
            else
                say("error", event_type, message)
            end
        else
            assert(bus:publish(event_type, content(path), { [verb] = true }))
        end
    end
end)

run_until(tasks[#tasks])
assert(bus:close())
