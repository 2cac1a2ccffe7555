-- The Lua driver of the conformance suite; README.md has its protocol. Its event loop is poll(2), with a coroutine for
-- each subscription, one for standard input and one for SIGTERM.
local ffi = require("ffi")
local evbus = require("evbus")

ffi.cdef([[
struct pollfd { int fd; short events, revents; };
int poll(struct pollfd *fds, unsigned long count, int timeout_ms);
long read(int fd, void *buffer, size_t room);
int sigaddset(void *set, int number);
int sigprocmask(int how, const void *set, void *old);
int signalfd(int fd, const void *set, int flags);
int raise(int number);
int getpid(void);
int kill(int pid, int number);
]])
local POLLIN, POLLNVAL, SIG_BLOCK, SIGINT, SIGTERM, PATIENCE = 1, 32, 0, 2, 15, 30
local MISSING = "concurrency typed due report dead groups trace log password settings reconnect"

-- ---- the event loop ----

local waiting = {} -- for each suspended coroutine, a descriptor or the id of the event that it holds

evbus.poll = coroutine.yield

local function resume(thread)
    local _, cause = assert(coroutine.resume(thread, true))
    waiting[thread] = cause
end

local function start(work)
    local thread = coroutine.create(work)
    resume(thread)
    return thread
end

local function resume_all(is_ready)
    local threads = {}
    for thread, cause in pairs(waiting) do
        threads[#threads + 1] = is_ready(cause) and thread or nil
    end
    for _, thread in ipairs(threads) do
        if waiting[thread] then
            resume(thread)
        end
    end
end

local function turn()
    local fds, count, readable = ffi.new("struct pollfd[64]"), 0, {}
    for _, cause in pairs(waiting) do
        if type(cause) == "number" then
            fds[count].fd, fds[count].events, count = cause, POLLIN, count + 1
        end
    end
    ffi.C.poll(fds, count, -1)
    for i = 0, count - 1 do
        assert(fds[i].revents ~= POLLNVAL, "a coroutine waits for a closed descriptor") -- epoll would never wake it
        readable[fds[i].fd] = fds[i].revents ~= 0
    end
    resume_all(function(cause) return readable[cause] end)
end

-- ---- lines ----

-- io.read() would buffer lines that poll() then does not see.
local function input_lines()
    local buffer, rest = ffi.new("char[65536]"), ""
    return function()
        while not rest:find("\n", 1, true) do
            coroutine.yield(0)
            local n = tonumber(ffi.C.read(0, buffer, 65536))
            if n <= 0 then
                return nil
            end
            rest = rest .. ffi.string(buffer, n)
        end
        local at = rest:find("\n", 1, true)
        local line = rest:sub(1, at - 1)
        rest = rest:sub(at + 1)
        return line
    end
end

local function say(...)
    io.write(table.concat({ ... }, "\t"), "\n")
    io.flush()
end

local function split(text, separator)
    local parts = {}
    for part in text:gmatch("[^" .. separator .. "]+") do
        parts[#parts + 1] = part
    end
    return parts
end

local function table_of(...)
    local values = {}
    for _, field in ipairs({ ... }) do
        local key, value = field:match("^(.-)=(.*)$")
        values[key] = value
    end
    return values
end

local to_hex, from_hex = {}, {}
for byte = 0, 255 do
    to_hex[string.char(byte)], from_hex[("%02x"):format(byte)] = ("%02x"):format(byte), string.char(byte)
end

local function data_of(event)
    if not event.text then
        return "none"
    end
    return event.is_json and "json:" .. event.text or "bytes:" .. event.text:gsub(".", to_hex)
end

-- The arguments of publish() and request().
local function event_of(event_type, data, ...)
    local kind, text = data:match("^(%a+):(.*)$")
    local options = { attrs = {}, json = kind == "json", bytes = kind == "bytes" }
    for key, value in pairs(table_of(...)) do
        if key:sub(1, 1) == "@" then
            options.attrs[key:sub(2)] = value
        else
            options[key] = key == "delay" and value / 1000 or value
        end
    end
    return event_type, options.bytes and text:gsub("..", from_hex) or text, options
end

-- ---- the handler and the commands ----

local term = ffi.new("uint64_t[16]")
ffi.C.sigaddset(term, SIGTERM)
ffi.C.sigprocmask(SIG_BLOCK, term, nil)

local bus = assert(evbus.open(table_of(...)))
local subs, threads, open, commands = {}, {}, {}, {}

local function handle(name, event)
    local line = { "start", name, event.id, event.type, event.attempt, data_of(event) }
    for key, value in pairs(event.attrs) do
        line[#line + 1] = ("@%s=%s"):format(key, value)
    end
    say(unpack(line))
    for _, step in ipairs(split(event.attrs["do"] or "", ",")) do
        if step == "hold" and not open[event.id] then
            coroutine.yield(event.id)
        elseif step == "interrupt" and not open[event.id] then
            ffi.C.raise(SIGINT)
        elseif step == "fail" then
            error("broken " .. event.id)
        elseif step == "reject" then
            return assert(event:reject("rejected " .. event.id))
        elseif step == "postpone" then
            return assert(event:postpone(3600))
        elseif step == "publish" then
            assert(bus:publish("out", nil, { id = event.id }))
        elseif step == "branch" then
            local options = { id = event.id, cause = event, correlation = "own", attrs = { traceparent = "own" } }
            assert(bus:publish("out", nil, options))
        elseif step == "correlate" then
            assert(bus:publish("out", nil, { id = event.id, correlation = event.correlation }))
        elseif step == "batch" then
            assert(bus:publish("out", nil, { batch = true }))
        elseif step == "ask" then
            assert(bus:request("ask", nil, { attrs = { ["do"] = "reply" }, timeout = PATIENCE }))
        elseif step == "delegate" then
            start(function() assert(bus:publish("out", nil, { id = event.id, cause = event })) end)
        elseif step == "reply" then
            assert(event:reply(event.data, { bytes = not event.is_json }))
        end
    end
    say("end", name, event.id)
end

-- Raises the failure of a call for the loop over the commands.
local function check(result, message, code)
    if result == nil then
        error({ code, message })
    end
    return result
end

function commands.subscribe(name, pattern, ...)
    subs[name] = check(bus:subscribe(pattern, table_of(...), function(event) handle(name, event) end))
    threads[name] = start(function() assert(subs[name]:run()) end)
end

commands.respond = commands.subscribe

function commands.open(id)
    open[id] = true
    resume_all(function(cause) return cause == id end)
end

function commands.cancel(name)
    if type(waiting[threads[name]]) == "string" then -- a handler is cancelled by never resuming it
        waiting[threads[name]] = nil
    end
    subs[name]:close()
end

function commands.loop(name, pattern, ...)
    local options = table_of(...)
    options.concurrency, options.key = nil, nil -- each loop has one event in flight
    subs[name] = check(bus:subscribe(pattern, options))
    commands.join(name)
end

function commands.join(name)
    local sub = subs[name]
    local function take()
        for event in sub:events() do
            handle(name, event)
            if event.attrs.leave then
                break
            end
        end
    end
    start(function()
        repeat -- a failure leaves the loop, and the next loop continues
            local has_ended, reason = pcall(take)
            assert(has_ended or reason:find("broken"), reason)
        until has_ended
        sub:close()
        say("left", name)
    end)
end

function commands.history(...)
    local ids = {}
    for i, event in ipairs(check(bus:history(table_of(...)))) do
        ids[i] = event.id
    end
    return unpack(ids)
end

function commands.connected() check(bus:wait(PATIENCE)) end
function commands.unsubscribe(name) subs[name]:close() end
function commands.stat(name, key) return subs[name]:stat(key) end
function commands.publish(...) check(bus:publish(event_of(...))) end
function commands.request(...)
    local event_type, data, options = event_of(...)
    options.timeout = PATIENCE
    return data_of(check(bus:request(event_type, data, options)))
end
function commands.flush() check(bus:flush()) end
function commands.unschedule(event_type, id) return check(bus:cancel(event_type, id)) and 1 or 0 end
function commands.lock(key) return check(bus:claim(key)) and 1 or 0 end
function commands.unlock(key) check(bus:release(key)) end
function commands.metrics() return (check(bus:metrics()):gsub("\n", "\t")) end

local function answer(succeeded, ...)
    if succeeded then
        say("ok", ...)
    else
        assert(type(...) == "table", ...)
        say("error", unpack((...)))
    end
end

say("ready", unpack(split(MISSING, " ")))

start(function()
    for line in input_lines() do
        local fields = split(line, "\t")
        answer(pcall(commands[fields[1]], unpack(fields, 2)))
    end
    ffi.C.kill(ffi.C.getpid(), SIGTERM)
end)

local closer = start(function()
    coroutine.yield(ffi.C.signalfd(-1, term, 0))
    say("closing")
    assert(bus:close(PATIENCE))
end)

while waiting[closer] do
    turn()
end
