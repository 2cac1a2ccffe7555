-- Each argument works, or is refused by name.
local evbus, ffi, null = require("evbus"), require("ffi"), require("cjson").null

local PATIENCE, MONTH = 30, 30 * 86400
local secret = { "canary" }
local named = setmetatable({}, { __tostring = function() return "name" end })

describe("an argument", function()
    local bus

    local function open(key, value)
        assert(evbus.open({ ["bus.mode"] = "local-only", [key] = value })):close()
    end

    local function received()
        local events = assert(bus:subscribe("a"))
        assert(bus:publish("a"))
        return assert(events:next(PATIENCE))
    end

    before_each(function()
        bus = assert(evbus.open({ ["log.level"] = "error" }))
    end)
    after_each(function()
        evbus.poll = nil
        bus:close(0)
    end)

    for message, call in pairs({
        ["the event type must be a string, got nil"] = function() assert(bus:publish(nil)) end,
        ["id must be a string, got false"] = function() assert(bus:publish("a", 1, { id = false })) end,
        ["id must be a string, got cdata"] = function() assert(bus:publish("a", 1, { id = ffi.new("int64_t", 7) })) end,
        ["attrs must be a string"] = function() assert(bus:publish("a", 1, { attrs = { canary = secret } })) end,
        ["publish() takes no option timeout"] = function() assert(bus:publish("a", 1, { timeout = 1 })) end,
        ["json and bytes conflict"] = function() assert(bus:publish("a", "1", { json = true, bytes = true })) end,
        ["request() takes no option batch"] = function() bus:request("a", 1, { batch = true }) end,
        ["request() takes no fourth"] = function() bus:request("a", 1, nil, 5) end,
        ["the pattern must be a string"] = function() assert(bus:subscribe()) end,
        ['used the name "true"'] = function() bus:subscribe("a", { durable = true }) end,
        ["the handler must be a function"] = function() assert(bus:subscribe("a", nil, secret)) end,
        ["would not call the handler"] = function() bus:subscribe("a", print):next(0) end,
        ["type must be a string"] = function() bus:history({ type = false }) end,
        ["history() takes no"] = function() bus:history({}, 5) end,
        ["flush() takes no"] = function() assert(bus:flush(5)) end,
        ["the key must be a string, got null"] = function() bus:claim(null) end,
        ["the reason must be a string"] = function() received():reject(secret) end,
        ["nack() takes no reason"] = function() received():nack(1, "canary") end,
        ["nack() must be at most 24.8 days"] = function() received():nack(MONTH) end,
        ["redis.password must be a string"] = function() open("redis.password", false) end,
        ["open() takes no"] = function() assert(evbus.open({}, secret)):close() end,
        ["ttl must not be negative"] = function() bus:publish("a", 1, { ttl = -1 }) end,
        ["the settings must be a table, got number"] = function() evbus.open(6379) end,
        ["the query must be a table, got string"] = function() bus:history("a") end,
        ["the options must be a table, got number"] = function() bus:request("a", 1, 5) end,
        ["ttl must be a number of seconds, got string"] = function() bus:publish("a", 1, { ttl = "5s" }) end,
        ["the data must be a string, got table"] = function() bus:publish("a", {}, { json = true }) end,
        ["cause must be a received event"] = function() assert(bus:publish("a", 1, { cause = "id" })) end,
    }) do
        it("is refused: " .. message, function()
            assert.error_matches(call, message, 1, true)
            assert.not_matches("canary", select(2, pcall(call)))
        end)
    end

    it("is not reported as negative if it is too long", function()
        bus:close()
        bus = assert(evbus.open("memory://too-long"))
        assert.matches("delay of %d+ ms", (select(2, bus:publish("a", 1, { delay = math.huge }))))
        assert.matches("ttl%S* %d+:", (select(2, bus:claim("a", math.huge))))
    end)

    it("is accepted if it works", function()
        assert(bus:publish(named, 1, { id = 7, attrs = { paid = false }, ttl = math.huge, local_only = true }))
        assert(bus:publish("a", 1, { ttl = false, delay = false, cause = false }))
        assert(bus:publish("a", 1, { ttl = "5" }))
        assert.are.equal("ENORESPONDER", select(3, bus:request("a", 1, { timeout = math.huge })))
        open("history.enabled", false)
        assert(bus:close(MONTH))
    end)

    it("can be a URL", function()
        local own = assert(evbus.open("memory://"))
        assert(own:wait(PATIENCE))
        assert.is_true(own:claim("key"))
        assert(own:close(PATIENCE))
    end)

    it("leaves a job unfinished if its delay is too long", function()
        local own = assert(evbus.open({ ["redis.url"] = "memory://", ["log.level"] = "error" }))
        local jobs = assert(own:subscribe("job", { group = "crew" }))
        assert(own:wait(PATIENCE))
        assert(own:publish("job"))
        local job = assert(jobs:next(PATIENCE))
        assert.error_matches(function() job:postpone(MONTH) end, "at most 24.8 days")
        assert(job:postpone(24 * 86400))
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

describe("an integer in the data", function()
    local function decoded(encoded)
        local bus = assert(evbus.open({ ["bus.mode"] = "local-only" }))
        local events = assert(bus:subscribe("a"))
        assert(bus:publish("a", encoded, { json = true }))
        local data = assert(events:next(PATIENCE)).data
        bus:close(0)
        return data
    end

    it("is a string if it would be rounded, wherever it stands", function()
        for _, id in ipairs({ "9007199254740993", "-1234567890123456789", "18446744073709551615" }) do
            assert.are.equal(id, decoded(id))
            for padding = 0, 16 do
                local encoded = ([=[["\\","\"",%s{"id":%s}]]=]):format((" "):rep(padding), id)
                assert.are.same({ "\\", '"', { id = id } }, decoded(encoded))
            end
        end
    end)

    it("is found beside fractions and long strings of digits", function()
        local seats = ("0110"):rep(50000)
        for _, id in ipairs({ "9007199254740993", "10000000000000001" }) do
            for _, space in ipairs({ "", "\t", "\r\n", "     " }) do
                local encoded = ('["%s",0.5000000000000000,1799423551566000,%s%s%s]'):format(seats, space, id, space)
                assert.are.same({ seats, 0.5, 1799423551566000, id }, decoded(encoded))
            end
        end
    end)

    it("keeps its digits with the conversion of the README", function()
        local ids = { "123456789012345678", "1152921504606847000", "1152921504606846976", "10000000000000000000" }
        for i, id in ipairs(decoded("[" .. table.concat(ids, ",") .. "]")) do
            assert.are.equal(ids[i], type(id) == "number" and ("%.0f"):format(id) or id)
        end
    end)

    it("is unchanged otherwise", function()
        local encoded = '[9007199254740991,1152921504606846976,9007199254740993.5,":9007199254740993,"]'
        assert.are.same({ 2 ^ 53 - 1, 2 ^ 60, 2 ^ 53 + 2, ":9007199254740993," }, decoded(encoded))
    end)
end)
