-- busted --lua=luajit, with a redis-server of its own at a socket in a temporary folder.
local evbus = require("evbus")

local PATIENCE = 10

local function run(command)
    local pipe = io.popen(command)
    local said = pipe:read("*a"):gsub("%s+$", "")
    pipe:close()
    return said
end

local folder = run("mktemp -d")
local socket = folder .. "/socket"

local function start_redis()
    run(("redis-server --port 0 --unixsocket %s --dir %s --appendonly yes --daemonize yes"):format(socket, folder))
    while run(("redis-cli -s %s ping 2>&1"):format(socket)) ~= "PONG" do
        run("sleep 0.02")
    end
end

local function stop_redis()
    run(("redis-cli -s %s shutdown 2>&1"):format(socket))
end

local function open(name)
    local bus = assert(evbus.open({ ["redis.url"] = "unix://" .. socket, ["bus.name"] = name,
        ["log.stderr"] = "no" }))
    assert(bus:wait(PATIENCE))
    return bus
end

-- One event, and that no more come.
local function only(subscription)
    local event = assert(subscription:next(PATIENCE))
    assert.is_nil(subscription:next(0))
    return event
end

describe("a bus without Redis", function()
    local bus
    before_each(function()
        bus = assert(evbus.open({ ["bus.name"] = "shop", ["event.check"] = "always" }))
    end)
    after_each(function()
        bus:close()
    end)

    it("takes null, and false for a name, as not given", function()
        local null = evbus.json.null
        local all = assert(bus:subscribe("a", { group = false, durable = null, size = null }))
        assert(bus:publish("a", 1, { source = null, ttl = null, attrs = { user = null, paid = false } }))
        local event = only(all)
        assert.are.same({ "shop", { paid = "false" } }, { event.source, event.attrs })
    end)

    it("passes on a loop's correlation id in its own coroutine", function()
        local own = assert(evbus.open({}))
        local inputs, outputs = assert(own:subscribe("in")), assert(own:subscribe("out"))
        assert(own:publish("in", 1, { id = "flow" }))
        for _ in inputs:events(0) do
            collectgarbage()
            assert(own:publish("out"))
            assert(own:publish("out", 1, { correlation = "own" }))
            assert(coroutine.wrap(own.publish)(own, "out", 1, { id = "bystander" }))
        end
        assert(own:publish("out", 1, { id = "after" }))
        for _, expected in ipairs({ "flow", "own", "bystander", "after" }) do
            local event = outputs:next(0)
            assert.are.equal(expected, event.correlation)
            assert.are.equal(expected == "flow" and "flow" or nil, event.cause_id)
        end
        own:close()
    end)

    it("passes on no correlation id after next(), or after a loop was left", function()
        local own = assert(evbus.open({}))
        local inputs, outputs = assert(own:subscribe("in")), assert(own:subscribe("out"))
        for _, id in ipairs({ "once", "loop", "inside" }) do
            assert(own:publish("in", nil, { id = id }))
        end
        local kept = { assert(inputs:next(0)) }
        assert(own:publish("out", nil, { id = "after next" }))
        for event in inputs:events(0) do
            kept[2], kept[3] = event, assert(inputs:next(0))
            assert(own:publish("out"))
            if event then
                break
            end
        end
        assert(own:publish("out", nil, { id = "after break" }))
        for _, expected in ipairs({ "after next", "loop", "after break" }) do
            assert.are.equal(expected, outputs:next(0).correlation)
        end
        assert.are.equal(3, #kept)
        own:close()
    end)

    it("gives each of two loops its own cause #valgrind", function()
        local own = assert(evbus.open({}))
        local inputs, outputs, loops = assert(own:subscribe("in")), assert(own:subscribe("out")), {}
        for i = 1, 2 do
            assert(own:publish("in", nil, { correlation = i }))
            loops[i] = coroutine.wrap(function()
                for _ in inputs:events(0) do
                    coroutine.yield()
                    assert(own:publish("out"))
                end
            end)
            loops[i]()
        end
        for i = 1, 2 do
            collectgarbage()
            loops[i]()
            assert.are.equal(tostring(i), only(outputs).correlation)
        end
        own:close()
    end)

    it("gives a call that waits on a closed subscription nothing of the next one #valgrind", function()
        evbus.poll = coroutine.yield
        finally(function() evbus.poll = nil end)
        for _, method in ipairs({ "next", "run" }) do
            local first = assert(bus:subscribe("first", nil, method == "run" and error or nil))
            local reader = coroutine.wrap(first[method])
            local fd = reader(first)
            first:close()
            local second = assert(bus:subscribe("second"))
            assert.are_not.equal(fd, second:fd())
            assert(bus:publish("second"))
            local expected = method == "run" and { true } or { nil, "the subscription has ended", "ECLOSED" }
            assert.are.same(expected, { reader(true) })
            assert(second:next(0))
            second:close()
        end
    end)

    it("waits at close for a handler whose scheduler is busy, but not for one that does not run", function()
        evbus.poll = coroutine.yield
        finally(function() evbus.poll = nil end)
        local own, handled = assert(evbus.open({})), 0
        local served = assert(own:subscribe("row", function() handled = handled + 1 end))
        local unserved = assert(own:subscribe("row", error))
        local serve, close = coroutine.wrap(served.run), coroutine.create(own.close)
        serve(served)
        assert(own:publish("row"))
        assert(coroutine.resume(close, own, 600))
        while unserved:stat("dropped") == 0 do
            run("sleep 0.05")
        end
        serve(true)
        assert.are.equal(1, handled)
        while coroutine.status(close) ~= "dead" do
            run("sleep 0.02")
            assert(coroutine.resume(close, true))
        end
    end)

    it("frees large events beside a large heap", function()
        local growth = run("luajit spec/large_events.lua 2>&1")
        assert.is_true(assert(tonumber(growth), growth) < 200, growth .. " MiB")
    end)

    it("gives a program's finalizer no freed handle", function()
        local results = run("timeout 60 luajit spec/finalizers.lua 2>&1 && echo exited")
        assert.are.equal("task\ttrue\ttrue\ttrue\nnil\tnil\tfalse\tnil\nexited", results)
    end)

    it("lets LuaJIT compile none of its pairs() loops", function()
        assert.are.equal("ok", run("luajit spec/hot_options.lua 2>&1"))
    end)

    it("raises the error of Ctrl-C again, and keeps the event #valgrind", function()
        local calls = 0
        local tasks = assert(bus:subscribe("a", { limit = 1 }, function()
            calls = calls + 1
            error(calls == 1 and "interrupted!" or "an expected failure: the download was interrupted!")
        end))
        assert(bus:publish("a"))
        assert.has_error(function() tasks:run(0) end, "interrupted!")
        assert.is_true(tasks:run(PATIENCE))
        assert.are.equal(2, calls)
    end)

    for _, call in ipairs({ "next", "events", "run", "wait", "flush", "request", "publish", "close" }) do
        it("lets Ctrl-C end " .. call .. "()", function()
            local said = run(("timeout -s KILL 60 luajit spec/interrupted.lua %s %s.gone 2>&1"):format(call, socket))
            assert.matches("^waiting\n.*interrupted!", said)
        end)
    end

    it("waits in close() after Ctrl-C has ended an earlier call", function()
        local said = run(("timeout -s KILL 60 luajit spec/interrupted.lua close_again %s.gone 2>&1"):format(socket))
        assert.matches("^waiting\n.*ETIMEDOUT", said)
    end)

    it("waits for room for as long as publish.wait says", function()
        local own = assert(evbus.open({ ["redis.url"] = "unix://" .. socket .. ".gone", ["log.stderr"] = "no",
            ["outbox.events"] = 1, ["publish.wait"] = "120ms" }))
        assert(own:publish("a"))
        local _, message, code = own:publish("a")
        assert.are.equal("EFULL", code)
        assert.matches("no room in the outbox.*after publish.wait=120ms", message)
        assert.matches('"publish_errors":1[,}]', own:stats())
        assert.matches("within 250 ms", (select(2, own:wait(0.25))))
        own:close(0)
    end)

    it("shows no password in its errors", function()
        local function check(settings)
            local _, result, message = pcall(evbus.open, settings)
            if type(result) == "table" then
                result:close(0)
            else
                assert.not_matches("canary", result or message)
            end
        end
        for _, url in ipairs({
            "redis://user:canary@127.0.0.1:1",
            "rediss://:canary@127.0.0.1:1",
            "redis://127.0.0.1:1?password=canary",
            "user:canary@127.0.0.1:1",
            "\"redis://user:canary@127.0.0.1:1\"",
        }) do
            check(url)
            check({ url })
            for _, value in ipairs({ url, url .. "\0" }) do
                check({ [value] = "" })
                for _, key in ipairs({ "redis.url", "redis.host", "redis.username", "tls.ca.file" }) do
                    check({ ["bus.mode"] = "local-only", ["log.stderr"] = "no", [key] = value })
                end
            end
        end
    end)

    it("names no C function in its messages", function()
        local away = assert(evbus.open({ ["redis.url"] = "unix://" .. socket .. ".gone", ["log.stderr"] = "no" }))
        assert(away:publish("a", 1))
        assert.not_matches("evbus_", (select(2, away:claim(""))))
        assert.not_matches("evbus_", (select(2, away:close(0.01))))
        assert.are.equal("the bus is closed", (select(2, away:publish("a", 1))))
    end)

    it("delivers values, JSON and bytes", function()
        local tasks = assert(bus:subscribe("task.*"))
        assert(bus:publish("task.created", { id = 7, name = "Grüße" }))
        local event = only(tasks)
        assert.are.same({ id = 7, name = "Grüße" }, event.data)
        assert.are.equal("task.created shop", event.type .. " " .. event.source)
        assert(bus:publish("task.raw", '{"a" : 1}', { json = true }))
        assert.are.equal('{"a" : 1}', only(tasks).text)
        assert(bus:publish("task.raw", "a\0b", { bytes = true }))
        assert.are.equal("a\0b", only(tasks).data)
        assert(bus:publish("task.empty"))
        assert.is_nil(only(tasks).data)
    end)

    it("delivers false and long numbers unchanged", function()
        local all = assert(bus:subscribe(">"))
        assert(bus:publish("a", false))
        assert.is_false(only(all).data)
        local data = { us = 1766632815123456, list = { 0.1 + 0.2, false, -2 ^ 53, 0.1 }, text = "number1" }
        assert(bus:publish("a", data, { id = data.us }))
        local event = only(all)
        assert.are.same(data, event.data)
        assert.are.equal("1766632815123456", event.id)
        assert.are.equal("number", type(data.us))
        assert(bus:publish("a", 1e14))
        assert.are.equal("100000000000000", only(all).text)
    end)

    it("ends a subscription at its limit", function()
        local two = assert(bus:subscribe("a", { limit = 2 }))
        for i = 1, 3 do
            assert(bus:publish("a", i))
        end
        assert.are.same({ 1, 2 }, { two:next(0).data, two:next(0).data })
        assert.are.equal("ECLOSED", select(3, two:next(1)))
    end)

    it("runs a handler until it stops or no event comes", function()
        local seen, tasks = {}, nil
        tasks = assert(bus:subscribe("a", nil, function(event)
            seen[#seen + 1] = event.data
            if event.data == 2 then
                tasks:stop()
            end
        end))
        assert.are.equal("ETIMEDOUT", select(3, tasks:run(0)))
        for i = 1, 3 do
            assert(bus:publish("a", i))
        end
        assert.is_true(tasks:run(PATIENCE))
        assert.are.same({ 1, 2 }, seen)
    end)

    it("keeps what else an event has", function()
        local all = assert(bus:subscribe(">"))
        local given = { id = "1", source = "me", version = "2.0", correlation = "c", ttl = 60, local_only = true }
        given.attrs = { user = "ann" }
        assert(bus:publish("a", nil, given))
        local event = only(all)
        for _, name in ipairs({ "id", "source", "version", "correlation" }) do
            assert.are.equal(given[name], event[name])
        end
        assert.are.same(given.attrs, event.attrs)
        assert(bus:publish("b", nil, { cause = event }))
        assert.are.equal("c", only(all).correlation)
    end)

    it("tells what is wrong", function()
        local function fails(code, result, message, got)
            assert.is_nil(result)
            assert.are.equal(code, got)
            return message
        end
        assert.is_truthy(fails("EINVAL", evbus.open({ ["redis.prot"] = 1 })):find("redis.prot", 1, true))
        fails("EINVAL", bus:publish("no type"))
        fails("EINVAL", bus:publish("a", "{", { json = true }))
        fails("EINVAL", bus:subscribe("a..b"))
        fails("EINVAL", bus:subscribe("a", { colour = "red" }))
        fails("ENOTSUP", bus:subscribe("a", { group = "crew" }))
        fails("EINVAL", bus:history({ colour = "red" }))
        fails("ENORESPONDER", bus:request("nobody"))
        fails("ETIMEDOUT", assert(bus:subscribe("a")):next(0.01))
        assert.has_error(function() bus:publish("a\0b") end, [[a text has a NUL byte: "a\0b"]])
        assert.has_error(function() bus:publish("a", 1, { colour = "red" }) end, 'events have no option "colour"')
        bus:close()
        fails("EINVAL", bus:publish("a"))
    end)
end)

describe("with Redis", function()
    setup(start_redis)
    teardown(function()
        stop_redis()
        run("rm -r " .. folder)
    end)

    it("sends its outbox at SIGTERM", function()
        assert.matches("143$", run(("exec 2>&1; luajit spec/terminated.lua %s; echo $?"):format(socket)))
        local own = open("reader")
        assert.are.equal(1, #assert(own:history({ type = "terminated.batch" })))
        own:close()
    end)

    it("exceeds the outbox's limit instead of waiting in a coroutine with evbus.poll", function()
        local own, bytes = open("bulk"), ("x"):rep(700000)
        local pid = run(("redis-cli -s %s info server"):format(socket)):match("process_id:(%d+)")
        local function publish()
            return select(3, own:publish("bulk", bytes, { bytes = true, no_history = true })) or "accepted"
        end
        evbus.poll = error
        run("kill -STOP " .. pid)
        local result
        repeat
            result = publish()
        until result ~= "accepted"
        local on_loop = coroutine.wrap(publish)()
        run("kill -CONT " .. pid)
        evbus.poll = nil
        assert.are.same({ "EPARTIAL", "accepted" }, { result, on_loop })
        assert(own:close(30))
    end)

    it("events reach others, also after an outage", function()
        local here, there = open("here"), open("there")
        local tasks = assert(there:subscribe("task.*"))
        assert(there:wait(PATIENCE))
        assert(here:publish("task.created", 1))
        assert.are.equal("here", only(tasks).source)
        stop_redis()
        assert(here:publish("task.created", 2))
        start_redis()
        assert.are.equal(2, only(tasks).data)
        assert(here:flush())
        local found = assert(here:history({ type = "task.*", limit = 10 }))
        assert.are.same({ 2, 1 }, { found[1].data, found[2].data })
        assert(here:close())
        assert(there:close())
    end)

    it("a group refuses a second handler", function()
        local bus, options = open("crew"), { group = "billing" }
        local members = {}
        for i, handler in ipairs({ print, print, false }) do
            members[i] = assert(bus:subscribe("bill", options, handler or nil))
        end
        local refused, message, code = bus:subscribe("bill", options, function() end)
        assert.are.same({ nil, "EINVAL" }, { refused, code })
        assert.matches("already has another handler", message)
        for _, member in ipairs(members) do
            member:close()
        end
        assert(bus:close())
    end)

    it("a job whose loop fails comes again", function()
        local bus = open("crew")
        local jobs = assert(bus:subscribe("job", { group = "crew" }))
        assert(bus:wait(PATIENCE))
        assert(bus:publish("job"))
        local attempts = {}
        local function work()
            for job in jobs:events(3) do
                attempts[#attempts + 1] = job.attempt
                if job.attempt == 1 then
                    error("the first attempt fails", 0)
                end
            end
        end
        assert.has_error(work, "the first attempt fails")
        work()
        assert.are.same({ 1, 2 }, attempts)
        assert(bus:publish("job"))
        local job = assert(jobs:next(PATIENCE))
        assert(job:nack(0))
        assert.are.equal("ENOENT", select(3, job:ack()))
        assert(assert(jobs:next(PATIENCE)):ack())
        jobs:close()
        assert(bus:close())
    end)

    it("a running loop takes over the job of a coroutine that has failed, but not before", function()
        local bus = open("crew")
        local jobs = assert(bus:subscribe("crash", { group = "crew", from = "all" }))
        local function wrapped()
            local iterator = jobs:events(PATIENCE)
            return function() return iterator() end
        end
        local first = coroutine.create(function()
            for job in wrapped() do
                assert(job.data ~= coroutine.yield(), "an expected failure")
            end
        end)
        assert(bus:publish("crash", 1))
        assert(coroutine.resume(first))
        local survivor = jobs:events(PATIENCE)
        assert(bus:publish("crash", 2))
        assert(coroutine.resume(first))
        assert.is_false(coroutine.resume(first, 2))
        local job = survivor()
        assert.are.same({ 2, 2 }, { job.data, job.attempt })
        assert.are.equal(1, jobs:stat("failed"))
        jobs:close()
        assert(bus:close())
    end)

    it("a new loop takes over the job at which another coroutine has left its loop", function()
        local bus = open("crew")
        local jobs = assert(bus:subscribe("left", { group = "crew", from = "all" }))
        assert(bus:publish("left"))
        local first = coroutine.wrap(function()
            for job in jobs:events(PATIENCE) do
                if job.attempt == 1 then
                    break
                end
            end
            coroutine.yield()
        end)
        first()
        assert.are.equal(2, jobs:events(PATIENCE)().attempt)
        first()
        jobs:close()
        assert(bus:close())
    end)

    for kind, options in pairs({ group = {}, durable = { retries = 5 } }) do
        it("a new loop takes over the event of a generator that was left: " .. kind, function()
            local bus, type = open("crew"), "generated." .. kind
            options[kind], options.from = "generator", "all"
            local payments = assert(bus:subscribe(type, options))
            local function first_payment()
                return coroutine.wrap(function()
                    for event in payments:events(PATIENCE) do
                        coroutine.yield(event)
                    end
                end)()
            end
            assert(bus:publish(type))
            collectgarbage("stop")
            finally(function() collectgarbage("restart") end)
            assert.are.equal(1, first_payment().attempt)
            assert.are.equal(2, assert(first_payment()).attempt)
            payments:close()
            assert(bus:close())
        end)
    end

    it("runs in cqueues with the README's evbus.poll", function()
        local readme = run("cat README.md")
        local hook = readme:match("```lua\n(local cqueues.-)```")
        assert(loadstring("local evbus = ...\n" .. hook))(evbus)
        finally(function() evbus.poll = nil end)
        local bus, loop, handled = open("crew"), require("cqueues").new(), 0
        local jobs = assert(bus:subscribe("queued", { group = "crew", from = "all" }))
        for _ = 1, 3 do
            loop:wrap(function()
                for _ in jobs:events() do
                    handled = handled + 1
                    if handled == 10 then
                        jobs:close()
                    end
                end
            end)
        end
        loop:wrap(function()
            for _ = 1, 10 do
                assert(bus:publish("queued"))
                assert(bus:flush())
            end
        end)
        assert(loop:loop(6 * PATIENCE))
        assert.are.same({ 10, true }, { handled, loop:empty() })
        assert(bus:close())
    end)

    it("requests are answered, refused or time out, while a loop goes on", function()
        local asker, responder = open("asker"), open("responder")
        local requests = assert(responder:subscribe("price.get"))
        assert(responder:wait(PATIENCE))
        -- The loop: whoever waits lets the responder work, which is a coroutine.
        local answer = coroutine.wrap(function()
            for request in requests:events() do
                if request.data == "tea" then
                    assert(request:reply({ eur = 3 }))
                elseif request.data == "gold" then
                    assert(request:refuse("we have no such thing"))
                end
            end
        end)
        function evbus.poll()
            if not coroutine.running() then
                answer(true)
                run("sleep 0.01")
                return true
            end
            return coroutine.yield()
        end
        finally(function() evbus.poll = nil end)
        assert.are.same({ eur = 3 }, assert(asker:request("price.get", "tea")).data)
        assert.are.same({ nil, "we have no such thing", "EREMOTE" }, { asker:request("price.get", "gold") })
        assert.are.equal("ETIMEDOUT", select(3, asker:request("price.get", "silence", { timeout = 0.1 })))
        assert(asker:close())
        assert(responder:close())
    end)

    it("an event waits for its time unless it is taken back", function()
        local one, other = open("one"), open("other")
        local due = assert(other:subscribe("reminder"))
        assert(other:wait(5))
        assert(one:publish("reminder", 1, { id = "one", delay = 60 }))
        assert(one:publish("reminder", 2, { delay = 0.2 }))
        assert(one:flush())
        assert.is_true(other:cancel("reminder", "one"))
        assert.is_false(one:cancel("reminder", "one"))
        assert.are.equal(2, assert(due:next(5)).data)
        assert(one:close())
        assert(other:close())
    end)

    it("one bus at a time has a claim", function()
        local one, other = open("one"), open("other")
        assert.is_true(one:claim("report", 60))
        assert.is_false(other:claim("report", 60))
        assert.is_false(one:claim("report", 60))
        assert.is_true(one:renew("report", 60))
        assert.is_false(other:renew("report", 60))
        assert(one:release("report")) -- on its way, for this does not wait
        local till = os.time() + 10
        while not other:claim("report", 60) and os.time() < till do
        end
        assert.is_true(other:renew("report", 60))
        assert(one:close())
        assert(other:close())
    end)

    it("logs warnings unless the environment turns them off", function()
        local command = "EVBUS_REDIS_URL=unix://%s EVBUS_REDIS_PASSWORD=wrong EVBUS_REDIS_USERNAME=nobody %s "
            .. [[luajit -e 'local bus = require("evbus").open(); bus:wait(0.5); bus:close(0)' 2>&1]]
        assert.matches("WRONGPASS", run(command:format(socket, "")))
        assert.are.equal("", run(command:format(socket, "EVBUS_LOG_STDERR=no")))
    end)

    it("a program may end with work outstanding", function()
        local program = [[
            local evbus = require("evbus")
            local bus = assert(evbus.open({ ["redis.url"] = "unix://%s.gone", ["log.stderr"] = "no",
                ["close.timeout"] = "50ms" }))
            local all = assert(bus:subscribe(">"))
            bus:publish("a", 1)
            print(all:next(5).data)
            ]]
        local file = assert(io.open(folder .. "/program.lua", "w"))
        file:write(program:format(socket))
        file:close()
        assert.are.equal("1\n0", run(("timeout 3 luajit %s/program.lua 2>&1; echo $?"):format(folder)))
    end)
end)
