-- Each argument works, is refused by name, or causes one warning.
local ffi, null = require("ffi"), require("cjson").null

local PATIENCE, MONTH = 30, 30 * 86400
local secret = { "canary" }
local named = setmetatable({}, { __tostring = function() return "name" end })

describe("an argument", function()
    local evbus, bus, log

    -- A new instance of the module has not warned yet.
    local function load_module()
        local stderr = { write = function(_, ...) log[#log + 1] = table.concat({ ... }) end }
        log = {}
        return setfenv(assert(loadfile("evbus.lua")), setmetatable({ io = { stderr = stderr } }, { __index = _G }))()
    end

    local function open(key, value)
        assert(evbus.open({ ["bus.mode"] = "local-only", [key] = value })):close()
    end

    local function received()
        local events = assert(bus:subscribe("a"))
        assert(bus:publish("a"))
        return assert(events:next(PATIENCE))
    end

    before_each(function()
        evbus = load_module()
        bus = assert(evbus.open({ ["log.level"] = "error" }))
    end)
    after_each(function()
        bus:close(0)
    end)

    for warning, call in pairs({
        ["the event type: got nil"] = function() assert(bus:publish(nil)) end,
        ["id: got false"] = function() assert(bus:publish("a", 1, { id = false })) end,
        ["id: got cdata"] = function() assert(bus:publish("a", 1, { id = ffi.new("int64_t", 7) })) end,
        ["attrs: got table"] = function() assert(bus:publish("a", 1, { attrs = { canary = secret } })) end,
        ["publish() ignores the option timeout"] = function() assert(bus:publish("a", 1, { timeout = 1 })) end,
        ["json is ignored"] = function() assert(bus:publish("a", "1", { json = true, bytes = true })) end,
        ["request() ignores the option batch"] = function() bus:request("a", 1, { batch = true }) end,
        ["request() ignores a fourth"] = function() bus:request("a", 1, nil, 5) end,
        ["the pattern: got nil"] = function() assert(bus:subscribe()) end,
        ["durable: got true"] = function() bus:subscribe("a", { durable = true }) end,
        ["the handler: got table"] = function() assert(bus:subscribe("a", nil, secret)) end,
        ["ignore the handler"] = function() bus:subscribe("a", print):next(0) end,
        ["type: got false"] = function() bus:history({ type = false }) end,
        ["history() ignores"] = function() bus:history({}, 5) end,
        ["flush() ignores"] = function() assert(bus:flush(5)) end,
        ["the key: got null"] = function() bus:claim(null) end,
        ["the reason: got table"] = function() received():reject(secret) end,
        ["nack() ignores a reason"] = function() received():nack(1, "canary") end,
        ["nack() is shortened"] = function() received():nack(MONTH) end,
        ["redis.password: got false"] = function() open("redis.password", false) end,
        ["open() ignores"] = function() assert(evbus.open({}, secret)):close() end,
    }) do
        it("warns once: " .. warning, function()
            call()
            call()
            assert.are.equal(1, #log)
            assert.matches(warning, log[1], 1, true)
            assert.not_matches("canary", log[1])
        end)
    end

    for message, call in pairs({
        ["the settings must be a table, got number"] = function() evbus.open(6379) end,
        ["the query must be a table, got string"] = function() bus:history("a") end,
        ["the options must be a table, got number"] = function() bus:request("a", 1, 5) end,
        ["ttl must be a number of seconds, got string"] = function() bus:publish("a", 1, { ttl = "5s" }) end,
        ["the data must be a string, got table"] = function() bus:publish("a", {}, { json = true }) end,
        ["cause must be a received event"] = function() assert(bus:publish("a", 1, { cause = "id" })) end,
    }) do
        it("is refused: " .. message, function()
            assert.error_matches(call, message, 1, true)
        end)
    end

    it("is not reported as negative if it is too long", function()
        bus:close()
        bus = assert(evbus.open("memory://too-long"))
        assert.matches("delay of %d+ ms", (select(2, bus:publish("a", 1, { delay = math.huge }))))
        assert.matches("ttl%S* %d+:", (select(2, bus:claim("a", math.huge))))
    end)

    it("causes no warning if it works", function()
        assert(bus:publish(named, 1, { id = 7, attrs = { paid = false }, ttl = math.huge, local_only = true }))
        assert(bus:publish("a", 1, { ttl = false, delay = false, cause = false }))
        assert(bus:publish("a", 1, { ttl = "5" }))
        assert.are.equal("ENORESPONDER", select(3, bus:request("a", 1, { timeout = math.huge })))
        open("history.enabled", false)
        assert(bus:close(MONTH))
        assert.are.same({}, log)
    end)

    it("causes no warning without a log", function()
        local quiet = assert(load_module().open({ ["log.stderr"] = false }))
        assert(quiet:publish(nil))
        quiet:close()
        assert.are.same({}, log)
    end)

    it("can be a URL", function()
        local own = assert(evbus.open("memory://"))
        assert(own:wait(PATIENCE))
        assert.is_true(own:claim("key"))
        assert(own:close(PATIENCE))
    end)

    it("postpones a job by the longest delay if it is longer", function()
        local own = assert(evbus.open({ ["redis.url"] = "memory://", ["log.level"] = "error" }))
        local jobs = assert(own:subscribe("job", { group = "crew" }))
        assert(own:wait(PATIENCE))
        assert(own:publish("job"))
        assert(jobs:next(PATIENCE):postpone(MONTH))
        assert(own:close(PATIENCE))
    end)

    it("can be a handler before the options", function()
        local data
        local once = assert(bus:subscribe("a", function(event) data = event.data end, { limit = 1 }))
        assert(bus:publish("a", 7))
        assert(once:run(PATIENCE))
        assert.are.equal(7, data)
    end)

    it("reaches evbus.poll as a number or nil", function()
        local events, timeouts = assert(bus:subscribe("a")), {}
        function evbus.poll(_, seconds)
            timeouts[#timeouts + 1] = type(seconds)
        end
        events:next(null)
        events:next("5")
        assert.are.same({ "nil", "number" }, timeouts)
    end)
end)
