--- An event bus for this process and, through Redis, for others: libevbus for LuaJIT.
-- Functions return nil, a sentence and the name of an EVBUS_ code when they fail. Times are in seconds.
-- An option, setting or attribute that is cjson.null counts as not given, and so does false as the name of a group,
-- durable subscription, leader or claim. An argument that cannot have its intended effect raises an error.
local bit = require("bit")
local ffi = require("ffi")

-- What is used of evbus-ffi.h, word for word: that file is not on every machine that has the library. Who needs more
-- gives ffi.cdef() the file itself.
ffi.cdef([[
typedef struct evbus evbus;
typedef struct evbus_config evbus_config;
typedef struct evbus_event evbus_event;
typedef struct evbus_sub evbus_sub;
typedef struct evbus_queue evbus_queue;
const char *evbus_version(void);
const char *evbus_last_error(void);
int evbus_last_code(void);
void evbus_string_free(char *text);
evbus_config *evbus_config_new(void);
void evbus_config_free(evbus_config *config);
int evbus_config_set(evbus_config *config, const char *key, const char *value);
const char *evbus_config_get(const evbus_config *config, const char *key);
int evbus_config_inherit_env(evbus_config *config, const char *const *vars);
evbus *evbus_open(const evbus_config *config);
int evbus_send_at_sigterm(evbus *bus, int replaces_handler);
void evbus_free(evbus *bus);
int evbus_close(evbus *bus, int timeout_ms);
int evbus_wait_connected(evbus *bus, int timeout_ms);
int evbus_publish_event(evbus *bus, evbus_event *event, int flags);
int evbus_last_obstacle(int64_t *id);
int64_t evbus_sub_stat(const evbus_sub *sub, const char *name);
int evbus_unsubscribe(evbus_sub *sub);
evbus_queue *evbus_queue_open(evbus *bus, const char *options);
evbus_sub *evbus_queue_subscribe(evbus_queue *queue, const char *pattern, const char *options,
                                 int64_t tag);
int evbus_queue_next(evbus_queue *queue, int timeout_ms, evbus_event **event, int64_t *tag);
int evbus_queue_expect_consumer(evbus_queue *queue, int on);
int evbus_queue_fd(evbus_queue *queue);
int evbus_queue_fd_dup(evbus_queue *queue);
void evbus_queue_free(evbus_queue *queue);
evbus_event *evbus_event_new(const char *type);
evbus_event *evbus_event_ref(evbus_event *event);
void evbus_event_unref(evbus_event *event);
int evbus_event_set_id(evbus_event *event, const char *id);
int evbus_event_set_version(evbus_event *event, const char *version);
int evbus_event_set_source(evbus_event *event, const char *source);
int evbus_event_set_correlation(evbus_event *event, const char *id);
int evbus_event_set_cause(evbus_event *event, const evbus_event *cause);
int evbus_event_set_input(evbus_event *event, const evbus_event *input);
int evbus_event_set_json(evbus_event *event, const char *json, size_t length);
int evbus_event_set_bytes(evbus_event *event, const void *bytes, size_t length);
int evbus_event_set_attr(evbus_event *event, const char *name, const char *value);
int evbus_event_set_ttl(evbus_event *event, int64_t ttl_ms);
int evbus_event_set_delay(evbus_event *event, int64_t ms);
const char *evbus_event_type(const evbus_event *event);
const char *evbus_event_id(const evbus_event *event);
const char *evbus_event_version(const evbus_event *event);
const char *evbus_event_source(const evbus_event *event);
const char *evbus_event_node(const evbus_event *event);
const char *evbus_event_correlation(const evbus_event *event);
const char *evbus_event_cause_id(const evbus_event *event);
const char *evbus_event_attr(const evbus_event *event, const char *name);
int evbus_event_attr_count(const evbus_event *event);
const char *evbus_event_attr_name(const evbus_event *event, int index);
const char *evbus_event_timestamp(const evbus_event *event);
int64_t evbus_event_time_us(const evbus_event *event);
const char *evbus_event_data(const evbus_event *event, size_t *length);
int evbus_event_is_json(const evbus_event *event);
const char *evbus_event_position(const evbus_event *event);
int64_t evbus_event_deadline_ms(const evbus_event *event);
int evbus_event_attempt(const evbus_event *event);
int evbus_event_is_last_attempt(const evbus_event *event);
int evbus_event_ack(evbus_event *event);
int evbus_event_nack(evbus_event *event, int delay_ms);
int evbus_event_fail(evbus_event *event, int delay_ms, const char *reason);
int evbus_event_reject(evbus_event *event, const char *reason);
int evbus_event_return(evbus_event *event);
int evbus_event_postpone(evbus_event *event, int delay_ms);
int evbus_reply(evbus *bus, const evbus_event *request, evbus_event *reply);
int evbus_reply_error(evbus *bus, const evbus_event *request, const char *message);
int evbus_release(evbus *bus, const char *key);
int evbus_queue_request(evbus_queue *queue, evbus_event *event, const char *options, int64_t tag);
int evbus_queue_history(evbus_queue *queue, const char *query, int64_t tag);
int evbus_queue_flush(evbus_queue *queue, int64_t tag);
int evbus_queue_claim(evbus_queue *queue, const char *key, int64_t ttl_ms, int64_t tag);
int evbus_queue_renew(evbus_queue *queue, const char *key, int64_t ttl_ms, int64_t tag);
int evbus_queue_cancel(evbus_queue *queue, const char *type, const char *id, int64_t tag);
int evbus_queue_close_bus(evbus_queue *queue, int timeout_ms, int64_t tag);
int evbus_answer_error(const evbus_event *answer);
const char *evbus_answer_text(const evbus_event *answer);
int64_t evbus_answer_result(const evbus_event *answer);
int evbus_answer_count(const evbus_event *answer);
evbus_event *evbus_answer_at(const evbus_event *answer, int index);
char *evbus_stats_json(const evbus *bus);
char *evbus_health_json(const evbus *bus);
char *evbus_metrics_text(const evbus *bus);
]])
ffi.cdef("int close(int fd); int shutdown(int fd, int how); int usleep(unsigned microseconds);")

-- The loader of macOS does not search /usr/local/lib, where `make install` puts the library.
local installed = ffi.os == "OSX" and "/usr/local/lib/libevbus.0.dylib" or "libevbus.so.0"
local lib = ffi.load(os.getenv("EVBUS_LIBRARY") or installed)

local codes = {
    [-1] = "ENOMEM", [-2] = "EINVAL", [-3] = "ETIMEDOUT", [-4] = "EAWAY", [-5] = "EFULL", [-6] = "ETOOBIG",
    [-7] = "ECLOSED", [-8] = "ENOENT", [-9] = "EPARSE", [-10] = "ETLS", [-11] = "EAUTH", [-12] = "EDENIED",
    [-13] = "ENOTSUP", [-14] = "EDEADLK", [-15] = "EFORK", [-16] = "ENORESPONDER", [-17] = "EREMOTE", [-18] = "ESYS",
    [-19] = "EPARTIAL",
}
local ETIMEDOUT, EFULL = -3, -5
local flags = { local_only = 1, redis_only = 2, no_history = 4, batch = 8 }

-- The coroutines that are in a group's handler. Events that they publish are exempt from backlog limits.
local FOLLOW_UP, in_job = 16, setmetatable({}, { __mode = "k" })

-- The input of each coroutine: the event whose acknowledgement waits for what the coroutine publishes. That is the
-- event of its handler, or else the last one that it took with next(). A forgotten event must still be collected.
local handled_inputs, taken_inputs = setmetatable({}, { __mode = "kv" }), setmetatable({}, { __mode = "kv" })

-- The causes of what a coroutine publishes: the event of its handler, and those of its loops by their iterators.
local handled_causes, loop_causes = setmetatable({}, { __mode = "kv" }), setmetatable({}, { __mode = "k" })

local function this_coroutine()
    return coroutine.running() or "main"
end

local has_cjson, cjson = pcall(require, "cjson")

local evbus = {
    version = ffi.string(lib.evbus_version()),
    codes = codes,
    flags = flags,
    --- Encodes and decodes JSON: cjson, or another table with these two functions.
    json = has_cjson and cjson or nil,
    --- For programs with a loop and coroutines: function(fd, seconds) that returns true when the descriptor can be
    -- read, and false when the time is up (nil: no limit). Without it, waiting blocks.
    poll = nil,
}

local Bus, Subscription, Event = {}, {}, {}
Bus.__index, Subscription.__index = Bus, Subscription

-- ---- values for C and from it ----

-- Patterns for the C functions in the library's messages, and their replacements.
local lua_names = {
    { "; call again, or evbus_free%(%)", "" },
    { "^no bus %(NULL%): .*", "the bus is closed" },
    { "evbus_request%(%)", "request()" },
    { "evbus_health_json%(%)", "health()" },
    { "^evbus_[%l_]+: ", "" },
}

-- The results of a function that has failed. The message of a responder stays as it is.
local function failure(chars, number)
    local message, code = ffi.string(chars), codes[number]
    for _, names in ipairs(code == "EREMOTE" and {} or lua_names) do
        message = message:gsub(names[1], names[2])
    end
    return nil, message, code
end

local function failed()
    return failure(lib.evbus_last_error(), lib.evbus_last_code())
end

local function succeeded(result)
    if result < 0 then
        return failed()
    end
    return true
end

-- A number with all its digits. tostring() and cjson keep only 14.
local function digits(number)
    if number % 1 == 0 and math.abs(number) <= 2 ^ 63 then
        return ("%.0f"):format(number)
    end
    -- Most computed fractions need 16 or 17 digits.
    local long = ("%.16g"):format(number)
    if tonumber(long) ~= number then
        return ("%.17g"):format(number)
    end
    local short = ("%.15g"):format(number)
    return tonumber(short) == number and short or long
end

-- C would cut the text off at a NUL. For a value that may hold a password, the error shows `label` instead.
local function text(value, label)
    value = type(value) == "number" and digits(value) or tostring(value)
    if value:find("\0", 1, true) then
        error("a text has a NUL byte: " .. (label or ("%q"):format(value)), 0)
    end
    return value
end

local function string_or_nil(chars)
    return chars ~= nil and ffi.string(chars) or nil
end

-- Also recognizes ngx.null.
local function is_null(value)
    return type(value) == "userdata" and ffi.cast("void *", value) == nil
end

local function kind_of(value)
    if is_null(value) then
        return "null"
    end
    return type(value) == "boolean" and tostring(value) or type(value)
end

-- A message names a parameter and a kind of value, never the value itself.
local function refuse_argument(name, expected, value)
    error(("%s must be %s, got %s"):format(name, expected, kind_of(value)), 0)
end

local function has_metamethod(value, name)
    local metatable = debug.getmetatable(value)
    return metatable ~= nil and rawget(metatable, name) ~= nil
end

local function has_own_text(value)
    if type(value) == "cdata" then -- all share one metatable; a 64-bit integer gets a suffix
        return not tostring(value):find("^cdata<") and not tostring(value):find("^%-?%d+U?LL$")
    end
    return type(value) == "string" or type(value) == "number" or has_metamethod(value, "__tostring")
end

local function check_text(value, name)
    if not has_own_text(value) then
        refuse_argument(name, "a string", value)
    end
end

local function text_argument(value, name)
    check_text(value, name)
    return text(value)
end

local is_name = { group = true, durable = true, leader = true, claim = true }

-- A copy of the options, settings or attributes without those that count as not given.
local function given(values, name, false_is_absent)
    local copy = {}
    if not values or is_null(values) then
        return copy
    elseif type(values) ~= "table" and not pcall(pairs, values) then
        refuse_argument(name, "a table", values)
    end

    for key, value in pairs(values) do
        if not is_null(value) and not (value == false and false_is_absent and false_is_absent[key]) then
            copy[key] = value
        end
    end
    return copy
end

-- The library's limits.
local LONGEST_WAIT_MS, LONGEST_REQUEST_MS, LONGEST_SPAN_MS = 2 ^ 31 - 1, 86400000, 2 ^ 53

local function milliseconds(seconds, name, default)
    if not seconds or is_null(seconds) then
        return default
    elseif not tonumber(seconds) and not has_metamethod(seconds, "__mul") then
        refuse_argument(name, "a number of seconds", seconds)
    end
    return math.max(0, math.ceil(tonumber(seconds * 1000)))
end

local function at_most(number, limit)
    return number > limit and limit or number
end

-- In milliseconds; -1 if it is not given.
local function redelivery_delay(seconds, name)
    local delay_ms = milliseconds(seconds, name, -1)
    if delay_ms > LONGEST_WAIT_MS then
        error(name .. " must be at most 24.8 days; for a longer one, publish an event with the option delay", 0)
    end
    return delay_ms
end

local function json()
    return evbus.json or error("JSON needs lua-cjson, or another module in evbus.json", 0)
end

local CJSON_DIGITS = 14

-- Replaces each number that may need more digits with a string: the marker, then the digits. Copies only the
-- tables that change.
local function mark_numbers(value, marker)
    if type(value) == "number" then
        local written = digits(value)
        return #written > CJSON_DIGITS and marker .. written or value
    elseif type(value) ~= "table" then
        return value
    end
    local copy
    for key, item in next, value do
        local marked = mark_numbers(item, marker)
        if type(marked) ~= "number" and not rawequal(marked, item) then
            copy = copy or {}
            copy[key] = marked
        end
    end
    if not copy then
        return value
    end
    for key, item in next, value do
        copy[key] = copy[key] or item
    end
    return setmetatable(copy, getmetatable(value))
end

-- JSON in which no number is rounded.
local function encode(value)
    local rounded, marker = json().encode(value), "number"
    if json() ~= cjson then
        return rounded
    end
    while rounded:find(marker, 1, true) do
        marker = marker .. marker
    end
    local marked = mark_numbers(value, marker)
    if rawequal(marked, value) then
        return rounded
    end
    return (cjson.encode(marked):gsub('"' .. marker .. '([^"]*)"', "%1"))
end

-- A shorter integer is always below 2^53.
local UNSAFE_DIGITS = 16

local precedes_number = {}
for character in ("-:,[ \t\r\n"):gmatch(".") do
    precedes_number[character:byte()] = true
end

local function is_digit_at(encoded, at)
    local byte = at > 0 and encoded:byte(at) or 0
    return byte >= 48 and byte <= 57
end

-- Whether the digits from `first` on could be an integer above 2^53, not part of a fraction or a hash.
local function is_unsafe_integer(encoded, first)
    if first > 1 and not precedes_number[encoded:byte(first - 1)] then
        return false
    elseif encoded:byte(first) ~= 57 and not is_digit_at(encoded, first + UNSAFE_DIGITS) then -- 57 is "9"
        return false
    end
    local _, last = encoded:find("^%d+", first)
    return last - first + 1 >= UNSAFE_DIGITS and not encoded:find('^[%a."]', last + 1)
end

-- Reads every sixteenth byte. The first one that falls into a run of digits examines it.
local function may_have_unsafe_integer(encoded)
    for at = UNSAFE_DIGITS, #encoded, UNSAFE_DIGITS do
        local first = at + 1
        while first > at - UNSAFE_DIGITS and is_digit_at(encoded, first - 1) do
            first = first - 1
        end
        if first <= at and first > at - UNSAFE_DIGITS and is_unsafe_integer(encoded, first) then
            return true
        end
    end
    return false
end

local function quote_if_rounded(token)
    local is_rounded = #token >= UNSAFE_DIGITS and token:find("^%-?%d+$") and digits(tonumber(token)) ~= token
    return is_rounded and '"' .. token .. '"' or token
end

-- Decodes JSON. An integer that would print with other digits becomes a string.
local function decode(encoded)
    if may_have_unsafe_integer(encoded) then
        -- Without these escapes, each quote begins or ends a string.
        encoded = encoded:gsub('\\["\\]', { ['\\"'] = "\\u0022", ["\\\\"] = "\\u005c" })
        encoded = encoded:gsub('([^"]*)("?[^"]*"?)', function(outside, quoted)
            return outside:gsub("%-?%d[%d.eE+-]*", quote_if_rounded) .. quoted
        end)
    end
    return json().decode(encoded)
end

-- The options that take any text besides the names. The library checks a boolean for the others.
local takes_text = { type = true, id = true, correlation = true }

-- "key='value'" for each pair whose key is one of `only`, or, with `but`, is none of them.
local function options_of(pairs_given, only, but)
    local options = {}
    for key, value in pairs(pairs_given) do
        if (only == nil or only[key]) and not (but and but[key]) then
            if is_name[key] and not has_own_text(value) then -- Redis may hold work under the old name
                local old = ('a string (earlier versions used the name "%s")'):format(text(value))
                refuse_argument("the option " .. key, old, value)
            elseif type(value) ~= "boolean" or takes_text[key] then
                check_text(value, "the option " .. text(key))
            end
            options[#options + 1] = ("%s='%s'"):format(text(key), text(value):gsub("'", "''"))
        end
    end
    return table.concat(options, " ")
end

-- ---- handles ----

-- When the state closes, LuaJIT finalizes all cdata, even if a later finalizer of the program can still reach it. A
-- handle's finalizer therefore clears its owner's field, so that later calls pass NULL, which the library refuses.
local owners = setmetatable({}, { __mode = "kv" })

-- Returns a function that makes a table the owner of the handle in this field, and returns the table.
local function owning(field, free)
    local function finalize(raw)
        local owner = owners[raw]
        if owner then
            owner[field] = nil
        end
        free(raw)
    end
    return function(owner)
        owners[ffi.gc(owner[field], finalize)] = owner
        return owner
    end
end

local function close_descriptor(descriptor)
    ffi.C.close(descriptor[0])
end

local own_bus, own_event = owning("raw", lib.evbus_free), owning("raw", lib.evbus_event_unref)
local own_subscription, own_queue = owning("raw", lib.evbus_unsubscribe), owning("queue", lib.evbus_queue_free)
local own_descriptor = owning("descriptor", close_descriptor)

-- ---- events ----

-- The garbage collector does not see the events' data, which the library holds. It therefore gets extra work for each
-- STEP_BYTES of data: a quarter of what Lua strings would cause, because these steps have no pause between cycles.
local STEP_BYTES, unseen_bytes, data_length = 4 * 2 ^ 20, 0, ffi.new("size_t[1]")

local function count_memory(raw)
    if lib.evbus_event_data(raw, data_length) ~= nil then
        unseen_bytes = unseen_bytes + tonumber(data_length[0])
    end
    if unseen_bytes >= STEP_BYTES then
        if select(2, pcall(collectgarbage, "isrunning")) then -- a step would restart it; LuaJIT 2.0 cannot say
            collectgarbage("step", unseen_bytes / 1024 / 4)
        end
        unseen_bytes = 0
    end
end

local setters = {
    id = lib.evbus_event_set_id,
    source = lib.evbus_event_set_source,
    version = lib.evbus_event_set_version,
    correlation = lib.evbus_event_set_correlation,
}

local is_unset_by_false = { ttl = true, delay = true, cause = true, timeout = true }
local has_bytes = { string = true, userdata = true, cdata = true } -- such as a string.buffer

local function set_data(raw, data, options)
    if data == nil then
        return 0
    elseif (options.bytes or options.json and data) and not has_bytes[type(data)] then
        refuse_argument("with the option json or bytes, the data", "a string", data)
    elseif options.bytes then
        if options.json then
            error("the options json and bytes conflict; set only one of them", 0)
        end
        return lib.evbus_event_set_bytes(raw, data, #data)
    end
    data = options.json and data or encode(data)
    return lib.evbus_event_set_json(raw, data, #data)
end

-- Whether the value is the iterator, or a function that wraps it.
local function refers_to(value, iterator)
    if type(value) ~= "function" then
        return false
    end
    for index = 1, debug.getinfo(value, "u").nups do
        if rawequal(select(2, debug.getupvalue(value, index)), iterator) then
            return true
        end
    end
    return value == iterator
end

-- The event of the innermost of these loops that this coroutine is still inside. Lua does not report a `break`, but it
-- ends the scope of the loop's hidden variable, which holds the iterator.
local function innermost_event(events)
    local level, index, found = 2, 1, nil
    while index > 1 or not found and debug.getinfo(level, "l") do
        local name, value = debug.getlocal(level, index)
        if name == "(for generator)" then
            for iterator, event in pairs(events) do
                found = refers_to(value, iterator) and event or found
            end
        end
        level, index = name and level or level + 1, name and index + 1 or 1
    end
    return found
end
jit.off(innermost_event) -- as for the other loops with pairs()

-- The event that this coroutine is handling, or nil. After next(), unrelated work may follow, so only an unfinished
-- input counts.
local function current_cause()
    local caller = this_coroutine()
    if handled_causes[caller] then
        return handled_causes[caller]
    end
    local event = loop_causes[caller] and innermost_event(loop_causes[caller])
    if event then
        return event
    end
    loop_causes[caller] = nil
    event = taken_inputs[caller]
    return event and not event.is_finished and event or nil
end

local function set_loop_cause(iterator, event)
    local caller = this_coroutine()
    loop_causes[caller] = loop_causes[caller] or setmetatable({}, { __mode = "kv" })
    loop_causes[caller][iterator] = event
end

-- The library takes the cause from the first call, and the input from the last unfinished one. Without the first, it
-- would take the thread's event, which may be another coroutine's.
local function set_inputs(raw, input, cause)
    local current = current_cause()
    local result = lib.evbus_event_set_input(raw, current and current.raw)
    result = result == 0 and input and lib.evbus_event_set_input(raw, input.raw) or result
    return result == 0 and cause and lib.evbus_event_set_input(raw, cause.raw) or result
end

local function set_attrs(raw, attrs)
    local result = 0
    for name, value in pairs(given(attrs, "attrs")) do
        if type(value) ~= "boolean" then
            check_text(value, "a value in attrs")
        end
        result = math.min(result, lib.evbus_event_set_attr(raw, text_argument(name, "a key in attrs"), text(value)))
    end
    return result
end

-- The event for C, and its flags. It is a follow-up of `input`, unless its cause is an unfinished input.
local function new_event(method, event_type, data, options, input)
    options = given(options, "the options", is_unset_by_false)
    if options.cause and (type(options.cause) ~= "table" or not options.cause.raw) then
        return nil, "cause must be a received event, got " .. kind_of(options.cause), "EINVAL"
    elseif options.timeout and method ~= "request" then
        error(method .. "() takes no option timeout; only request() takes it", 0)
    end

    local raw = lib.evbus_event_new(text_argument(event_type, "the event type"))
    if raw == nil then
        return failed()
    end
    ffi.gc(raw, lib.evbus_event_unref)
    local result, sum = set_data(raw, data, options), 0
    if result == 0 and options.cause then -- first, so that the other options override its ids
        result = lib.evbus_event_set_cause(raw, options.cause.raw)
    end
    for key, value in pairs(options) do
        if result < 0 then
            return failed()
        elseif setters[key] then
            result = setters[key](raw, text_argument(value, key))
        elseif key == "ttl" and (tonumber(value) or 0) < 0 then -- as 0, it would mean no limit
            error("ttl must not be negative", 0)
        elseif key == "ttl" then
            result = lib.evbus_event_set_ttl(raw, at_most(milliseconds(value, key), LONGEST_SPAN_MS))
        elseif key == "delay" then
            result = lib.evbus_event_set_delay(raw, at_most(milliseconds(value, key), LONGEST_SPAN_MS))
        elseif key == "cause" then
            sum = sum + (value.is_job and FOLLOW_UP or 0)
        elseif key == "attrs" then
            result = set_attrs(raw, value)
        elseif flags[key] and value and method ~= "publish" then
            error(("%s() takes no option %s; only publish() takes it"):format(method, key), 0)
        elseif flags[key] then
            sum = sum + (value and flags[key] or 0)
        elseif key ~= "json" and key ~= "bytes" and key ~= "timeout" then
            error(("events have no option %q"):format(key), 0)
        end
    end
    if result < 0 or set_inputs(raw, input, options.cause) < 0 then
        return failed()
    end
    count_memory(raw)
    return raw, sum
end

-- A compiled pairs() loop can skip keys, and an event would silently lose options. This is a fault of LuaJIT 2.1, fixed
-- by its commit dad04f17 ("Fix trace join to BC_JLOOP originating from BC_ITERN"), which Debian 12 lacks.
for _, iterates in ipairs({ given, mark_numbers, options_of, set_attrs, new_event }) do
    jit.off(iterates)
end

-- Read when they are asked for.
local fields = {}
local texts = { "type", "id", "version", "source", "node", "correlation", "cause_id", "timestamp", "position" }
for _, name in ipairs(texts) do
    local read = lib["evbus_event_" .. name]
    fields[name] = function(event)
        return string_or_nil(read(event.raw))
    end
end

function fields.time(event)
    return tonumber(lib.evbus_event_time_us(event.raw)) / 1e6
end

function fields.attempt(event)
    return lib.evbus_event_attempt(event.raw)
end

function fields.is_json(event)
    return lib.evbus_event_is_json(event.raw) == 1
end

function fields.attrs(event)
    local attrs = {}
    for i = 0, lib.evbus_event_attr_count(event.raw) - 1 do
        local name = lib.evbus_event_attr_name(event.raw, i)
        attrs[ffi.string(name)] = ffi.string(lib.evbus_event_attr(event.raw, name))
    end
    return attrs
end

--- The data as it came: JSON or any bytes.
function fields.text(event)
    local length = ffi.new("size_t[1]")
    local data = lib.evbus_event_data(event.raw, length)
    return data ~= nil and ffi.string(data, length[0]) or nil
end

--- The data as a Lua value.
function fields.data(event)
    if event.is_json then
        return decode(event.text)
    end
    return event.text
end

function Event.__index(event, name)
    if not fields[name] then
        return Event[name]
    end
    local value = fields[name](event)
    rawset(event, name, value)
    return value
end

local function received(bus, raw, is_job)
    count_memory(raw)
    return setmetatable(own_event({ bus = bus, raw = raw, is_job = is_job }), Event)
end

--- Tells the group that the event is handled.
function Event:ack()
    self.is_finished = true
    return succeeded(lib.evbus_event_ack(self.raw))
end

--- Tells the group that handling the event has failed: it comes again after the delay (nil: the usual one).
function Event:nack(delay, extra)
    if type(extra) == "string" then
        error("nack() takes no reason; raise an error in a handler, or use reject()", 0)
    end
    local delay_ms = redelivery_delay(delay, "the delay of nack()")
    self.is_finished = true
    return succeeded(lib.evbus_event_nack(self.raw, delay_ms))
end

--- Redelivers a group's job after the delay. It has not failed, and this attempt does not count.
function Event:postpone(delay)
    local delay_ms = redelivery_delay(delay, "the delay of postpone()")
    self.is_finished = true
    return succeeded(lib.evbus_event_postpone(self.raw, delay_ms))
end

--- Makes a group's event a dead letter without a retry.
function Event:reject(reason)
    reason = reason ~= nil and text_argument(reason, "the reason") or nil
    self.is_finished = true
    return succeeded(lib.evbus_event_reject(self.raw, reason))
end

--- Answers a request; the arguments are those of Bus:publish().
function Event:reply(data, options)
    local reply, message, code = new_event("reply", self.type, data, options)
    if not reply then
        return nil, message, code
    end
    return succeeded(lib.evbus_reply(self.bus.raw, self.raw, reply))
end

--- Answers a request with an error.
function Event:refuse(message)
    return succeeded(lib.evbus_reply_error(self.bus.raw, self.raw, text_argument(message, "the message")))
end

-- ---- waiting ----

-- Ctrl-C takes effect only in interpreted Lua code, so no call of the library waits for longer than this.
local SLICE_MS = 100

-- Repeats wait(milliseconds, ...) while it returns `pending`, for up to left_ms.
local function wait_in_slices(left_ms, pending, wait, ...)
    local result
    repeat
        result = wait(math.min(left_ms, SLICE_MS), ...)
        left_ms = left_ms - SLICE_MS
    until result ~= pending or left_ms <= 0
    return result
end
jit.off(wait_in_slices)

local NO_WAIT, OBSTACLE_NONE, OBSTACLE_PASSING, LONGEST_PAUSE_MS = 32, 0, 1, 5

local function lacks_room(result)
    return result == EFULL and lib.evbus_last_obstacle(nil) == OBSTACLE_PASSING
end

-- Repeats a publish call that has found no room, for as long as the setting publish.wait allows. The library itself
-- waits only for the last slice, and counts the failure.
local function publish_when_room(bus, event, flag_sum)
    local left_ms, pause_ms = bus.publish_wait_ms - SLICE_MS, 0.1
    local result = EFULL
    while left_ms > 0 and lacks_room(result) do
        ffi.C.usleep(pause_ms * 1000)
        left_ms, pause_ms = left_ms - pause_ms, math.min(2 * pause_ms, LONGEST_PAUSE_MS)
        result = lib.evbus_publish_event(bus.raw, event, flag_sum + NO_WAIT)
    end
    if result == EFULL and lib.evbus_last_obstacle(nil) ~= OBSTACLE_NONE then
        result = lib.evbus_publish_event(bus.raw, event, flag_sum)
    end
    if result >= 0 then
        return true
    end
    local _, message, code = failed()
    return nil, (message:gsub("publish%.wait=%d+", "publish.wait=" .. bus.publish_wait_ms, 1)), code
end
jit.off(publish_when_room)

local unit_ms = { [""] = 0, ms = 1, s = 1000, m = 60000, h = 3600000, d = 86400000 }

local function setting_ms(config, key)
    local number, unit = ffi.string(lib.evbus_config_get(config, key)):match("(%d+)(%l*)")
    return number * unit_ms[unit]
end

-- ---- queues ----

local function new_queue(bus, options)
    local queue = lib.evbus_queue_open(bus.raw, options)
    if queue == nil then
        return failed()
    end
    return ffi.gc(queue, lib.evbus_queue_free)
end

-- Frees now what would be freed when it is collected.
local function release(free, raw)
    if raw ~= nil then
        free(ffi.gc(raw, nil))
    end
end

local function poll_queue(source, poll, timeout)
    return (poll(lib.evbus_queue_fd(source.queue), timeout))
end

local function take(timeout_ms, queue, event)
    return lib.evbus_queue_next(queue, timeout_ms, event, nil)
end

-- Takes an event from source.queue, and blocks unless there is a `poll`. wait() calls that function; if it also returns
-- an error, the queue may be gone.
local function next_event(source, poll, wait, timeout)
    local event, blocks_ms = ffi.new("evbus_event *[1]"), poll and 0 or milliseconds(timeout, "the timeout", math.huge)
    local n = take(math.min(blocks_ms, SLICE_MS), source.queue, event)
    if n == 0 and blocks_ms > SLICE_MS then
        n = wait_in_slices(blocks_ms - SLICE_MS, 0, take, source.queue, event)
    end
    if not timeout or is_null(timeout) then
        timeout = nil
    end
    timeout = tonumber(timeout) or timeout
    local in_time = poll and timeout ~= 0
    while n == 0 and in_time do
        local message, code
        in_time, message, code = wait(source, poll, timeout)
        if message then
            return nil, message, code
        end
        n = take(0, source.queue, event)
    end
    if n == 0 then
        return nil, "nothing came in time", "ETIMEDOUT"
    elseif n < 0 then
        return failed()
    end
    return event[0]
end

-- Starts something with a queue of its own, and waits for the answer.
local function ask(bus, poll, start, ...)
    local queue, message, code = new_queue(bus)
    if not queue then
        return nil, message, code
    end
    local arguments = { ... }
    arguments[#arguments + 1] = 0
    if start(queue, unpack(arguments)) < 0 then
        return failed()
    end
    local source = own_queue({ queue = queue })
    local answer
    answer, message, code = next_event(source, poll, poll_queue)
    release(lib.evbus_queue_free, source.queue)
    if not answer then
        return nil, message, code
    end
    ffi.gc(answer, lib.evbus_event_unref)
    if lib.evbus_answer_error(answer) ~= 0 then
        return failure(lib.evbus_answer_text(answer), lib.evbus_answer_error(answer))
    end
    local events = {}
    for i = 0, lib.evbus_answer_count(answer) - 1 do
        events[i + 1] = received(bus, lib.evbus_event_ref(lib.evbus_answer_at(answer, i)))
    end
    return events, tonumber(lib.evbus_answer_result(answer))
end

-- ---- the bus ----

local function setting_takes_text(name)
    local scratch = ffi.gc(lib.evbus_config_new(), lib.evbus_config_free)
    return lib.evbus_config_set(scratch, name, "text") == 0
end

-- For settings that the library has accepted, so that their names hold no secret.
local function check_settings(settings)
    for key, value in pairs(settings) do
        if type(value) ~= "boolean" or setting_takes_text(text(key)) then
            check_text(value, "the setting " .. text(key))
        end
    end
end

--- Opens a bus with a Redis URL or a table of the settings of evbus_config(5), above those of the environment.
-- Warnings go to standard error unless log.stderr is "no".
function evbus.open(settings, extra)
    if type(settings) == "string" then
        settings = { ["redis.url"] = settings }
    end
    settings = not is_null(settings) and settings
    local config = ffi.gc(lib.evbus_config_new(), lib.evbus_config_free)
    if not os.getenv("EVBUS_LOG_STDERR") then
        lib.evbus_config_set(config, "log.stderr", "yes")
    end
    settings = given(settings, "the settings")
    for key, value in pairs(settings) do
        local name = text(key, "the name of a setting")
        if lib.evbus_config_set(config, name, text(value, "the value of " .. name)) < 0 then
            return failed()
        end
    end
    if lib.evbus_config_inherit_env(config, nil) < 0 then
        return failed()
    end

    check_settings(settings)
    if type(extra) == "table" then
        error("open() takes no second argument; put all settings, including redis.url, into the first", 0)
    end

    local publish_wait_ms = setting_ms(config, "publish.wait")
    if publish_wait_ms > SLICE_MS then -- publish_when_room() waits for the rest
        lib.evbus_config_set(config, "publish.wait", SLICE_MS .. "ms")
    end
    local raw = lib.evbus_open(config)
    if raw == nil then
        return failed()
    end
    lib.evbus_send_at_sigterm(raw, 0) -- the bus also works without that
    local subscriptions = setmetatable({}, { __mode = "k" })
    return setmetatable(own_bus({ raw = raw, publish_wait_ms = publish_wait_ms, subscriptions = subscriptions }), Bus)
end

-- While close() lets other coroutines run, a handler that waits in evbus.poll is certain to continue, however busy they
-- are. The library would take it for stopped, and drop its backlog.
local function report_consumer(subscription)
    if subscription.handler and subscription.queue and subscription.bus.is_closing_in_poll then
        lib.evbus_queue_expect_consumer(subscription.queue, math.min(subscription.waiters, 1))
    end
end

--- Waits until Redis has all that was published, and ends the bus. With evbus.poll, handlers in other coroutines finish
-- their events meanwhile.
function Bus:close(timeout)
    local timeout_ms = at_most(milliseconds(timeout, "the timeout", 5000), LONGEST_WAIT_MS)
    local poll = self.has_handlers and coroutine.running() and evbus.poll
    self.is_closing_in_poll = poll and true
    for subscription in pairs(self.subscriptions) do
        report_consumer(subscription)
    end
    local closed, message, code = ask(self, poll, lib.evbus_queue_close_bus, timeout_ms)
    if code == "ECLOSED" then -- an earlier call has begun closing, so no queue can be opened
        closed, message, code = succeeded(lib.evbus_close(self.raw, timeout_ms))
    end
    release(lib.evbus_free, self.raw)
    self.raw = nil
    if not closed then
        return nil, message, code
    end
    return true
end

--- Waits until the bus is connected and Redis has confirmed the subscriptions.
function Bus:wait(timeout)
    local timeout_ms = milliseconds(timeout, "the timeout", math.huge)
    local connected, message, code = succeeded(wait_in_slices(timeout_ms, ETIMEDOUT, function(slice_ms)
        return lib.evbus_wait_connected(self.raw, slice_ms)
    end))
    if not connected then -- the library knows only the last slice
        return nil, (message:gsub("within %d+ ms", ("within %.0f ms"):format(timeout_ms), 1)), code
    end
    return true
end

--- Publishes an event. The data is encoded as JSON, unless options have json=true (a string that is JSON already) or
-- bytes=true. Other options: id, source, version, correlation, cause (an event), attrs (a table), ttl, delay, and the
-- flags. Options take precedence over the correlation id and trace attributes of the cause.
-- It waits while a full outbox or backlog drains, except in a coroutine with evbus.poll. The error EPARTIAL names a
-- full receiver that has missed the event.
function Bus:publish(event_type, data, options)
    local caller = this_coroutine()
    local input = handled_inputs[caller] or taken_inputs[caller]
    local event, sum, code = new_event("publish", event_type, data, options, input)
    if not event then
        return nil, sum, code
    end
    sum = bit.bor(sum, in_job[caller] and FOLLOW_UP or 0)
    local waits_long = self.publish_wait_ms > SLICE_MS
    local is_on_loop = evbus.poll and caller ~= "main" and self.publish_wait_ms == 0
    local result = lib.evbus_publish_event(self.raw, event, sum + ((waits_long or is_on_loop) and NO_WAIT or 0))
    if waits_long and result == EFULL then
        return publish_when_room(self, event, sum)
    end
    return succeeded(result)
end

--- Publishes a request and returns the reply. The options are those of publish(), and timeout.
function Bus:request(event_type, data, options, extra)
    if type(extra) == "number" then
        error("request() takes no fourth argument; use the option timeout", 0)
    end
    local caller = this_coroutine()
    local input = handled_inputs[caller] or taken_inputs[caller]
    local event, message, code = new_event("request", event_type, data, options, input)
    if not event then
        return nil, message, code
    end
    local timeout_ms = milliseconds(given(options, "the options").timeout, "the timeout")
    local waits = timeout_ms and ("timeout=%dms"):format(at_most(timeout_ms, LONGEST_REQUEST_MS)) or ""
    local events
    events, message, code = ask(self, evbus.poll, lib.evbus_queue_request, event, waits)
    if not events then
        return nil, message, code
    end
    return events[1]
end

--- Finds past events, the newest first: { type = "task.*", since = "10m", limit = 50 }, see evbus_history(3).
function Bus:history(query, extra)
    if type(extra) == "number" then
        error("history() takes no second argument; it has no timeout, and limit belongs in the query", 0)
    end
    return ask(self, evbus.poll, lib.evbus_queue_history, options_of(given(query, "the query")))
end

--- Takes back an event that was published with a delay. False: none waits under that id.
function Bus:cancel(event_type, id)
    event_type, id = text_argument(event_type, "the event type"), text_argument(id, "id")
    local done, result, code = ask(self, evbus.poll, lib.evbus_queue_cancel, event_type, id)
    if not done then
        return nil, result, code
    end
    return result == 1
end

--- Waits until Redis has all published events, or reports dropped ones. It fails with ETIMEDOUT after 60 seconds,
-- unless outbox.age or outbox.file is set; the events then stay in the outbox.
function Bus:flush(extra)
    if type(extra) == "number" then
        error("flush() takes no timeout; it waits for 60 seconds, or as long as outbox.age says", 0)
    end
    local done, message, code = ask(self, evbus.poll, lib.evbus_queue_flush)
    if not done then
        return nil, message, code
    end
    return true
end

local function hold(self, call, key, ttl)
    key = text_argument(key, "the key")
    local ttl_ms = at_most(milliseconds(ttl, "ttl", 0), LONGEST_SPAN_MS)
    local done, result, code = ask(self, evbus.poll, call, key, ttl_ms)
    if not done then
        return nil, result, code
    end
    return result == 1
end

--- Claims a key for `ttl` seconds. Returns false if it is held, even by this bus.
function Bus:claim(key, ttl)
    return hold(self, lib.evbus_queue_claim, key, ttl)
end

--- Makes a claim last for `ttl` seconds from now. Returns false if this bus does not hold the key.
function Bus:renew(key, ttl)
    return hold(self, lib.evbus_queue_renew, key, ttl)
end

--- Frees a key that claim() has taken.
function Bus:release(key)
    return succeeded(lib.evbus_release(self.raw, text_argument(key, "the key")))
end

local function told(read)
    return function(bus)
        local chars = read(bus.raw)
        if chars == nil then
            return failed()
        end
        return ffi.string(ffi.gc(chars, lib.evbus_string_free))
    end
end

--- Statistics and health as JSON text, and for Prometheus.
Bus.stats = told(lib.evbus_stats_json)
Bus.health = told(lib.evbus_health_json)
Bus.metrics = told(lib.evbus_metrics_text)

-- ---- subscriptions ----

local of_queue = { size = true, bytes = true, full = true }

--- Subscribes to a pattern: "task.created", "task.*" (one more word), "task.>" (one or more), ">" (all). The options
-- are those of evbus_queue(3): { group = "crew" }. With a handler, call run() instead of next() or events(); the
-- options can then include leader, claim and poll. The handler may also come second.
function Bus:subscribe(pattern, options, handler)
    if type(options) == "function" then
        options, handler = handler, options
    elseif handler and type(handler) ~= "function" and not has_metamethod(handler, "__call") then
        refuse_argument("the handler", "a function", handler)
    end
    pattern, options = text_argument(pattern, "the pattern"), given(options, "the options", is_name)

    local queue, message, code = new_queue(self, options_of(options, of_queue))
    if not queue then
        return nil, message, code
    end
    local others = options_of(options, nil, of_queue)
    local retries_in_place = options.retries and not options.group and not options.ack
    if handler or retries_in_place then
        others, self.has_handlers = others .. " ack=explicit", true
    elseif options.group then
        others = others .. " ack=call"
    end
    if handler and options.group and not options.handler then -- the library refuses a second one in the group
        others = ("%s handler=%p"):format(others, handler)
    end
    local raw = lib.evbus_queue_subscribe(queue, pattern, others, 0)
    if raw == nil then
        return failed()
    end
    local remaining = not retries_in_place and tonumber(options.limit) or math.huge
    local subscription = own_subscription({
        bus = self, raw = raw, queue = queue, handler = handler, in_group = options.group, remaining = remaining,
        is_observer = pattern:find("[*>]") or pattern:find("^glob:"), has_claim = options.claim,
        has_inputs = options.group or options.claim or options.durable or options.leader,
        retries_in_place = retries_in_place, leaving_fails = options.group or tonumber(options.retries) ~= 0,
        -- By coroutine, the event of its last next(). `unfinished` keeps it from being collected, unless it is a job.
        latest = setmetatable({}, { __mode = "kv" }), unfinished = setmetatable({}, { __mode = "k" }),
        loops = {}, -- those that have yet to complete an event
        waiters = 0, -- the coroutines that are in evbus.poll
    })
    self.subscriptions[subscription] = true
    return setmetatable(own_queue(subscription), Subscription)
end

-- The descriptor outlives the queue while coroutines wait for it. It is then readable, which wakes them.
local function release_descriptor(subscription)
    if not subscription.queue and subscription.waiters == 0 then
        release(close_descriptor, subscription.descriptor)
        subscription.descriptor = nil
    end
end

local SHUT_RD = 0

-- Only one coroutine learns of the end from the queue, so it wakes the others. Returns the results of next().
local function mark_ended(subscription, message)
    subscription.ended = true
    if subscription.waiters > 0 then
        ffi.C.shutdown(subscription:fd(), SHUT_RD)
    end
    return nil, message or "the subscription has ended", "ECLOSED"
end

local function poll_subscription(subscription, poll, timeout)
    local fd = subscription:fd()
    if fd < 0 then
        return failed()
    end
    subscription.waiters = subscription.waiters + 1
    report_consumer(subscription)
    local in_time = poll(fd, timeout)
    subscription.waiters = subscription.waiters - 1
    report_consumer(subscription)
    release_descriptor(subscription)
    if subscription.ended then
        return nil, "the subscription has ended", "ECLOSED"
    end
    return in_time
end

-- Whether it is the error that the luajit program raises for Ctrl-C. A handler may have added a traceback.
local function is_interrupt(reason)
    local line = reason:match("[^\n]*")
    return line == "interrupted!" or line:find(":%d+: interrupted!$") ~= nil
end

local function handle(subscription, event)
    local caller = this_coroutine()
    local outer_job, outer_input, outer_cause = in_job[caller], handled_inputs[caller], handled_causes[caller]
    handled_causes[caller] = event
    in_job[caller] = outer_job or subscription.in_group
    handled_inputs[caller] = subscription.has_inputs and event or outer_input
    local handled, reason = pcall(subscription.handler, event)
    in_job[caller], handled_inputs[caller], handled_causes[caller] = outer_job, outer_input, outer_cause
    if handled then
        lib.evbus_event_ack(event.raw)
        return
    end
    reason = tostring(reason)
    if is_interrupt(reason) then
        lib.evbus_event_return(event.raw)
        error(reason, 0)
    end
    io.stderr:write(("evbus: the handler of %s %s failed: %s\n"):format(event.type, event.id, reason))
    local is_request = lib.evbus_event_deadline_ms(event.raw) > 0
    if is_request and not subscription.is_observer and lib.evbus_event_is_last_attempt(event.raw) == 1 then
        lib.evbus_reply_error(event.bus.raw, event.raw, reason)
        if subscription.has_claim then -- only an acknowledgement ends its retries
            lib.evbus_event_ack(event.raw)
        end
    end
    lib.evbus_event_fail(event.raw, -1, reason)
end

--- Calls the handler for one event after another. Returns true when the subscription or the bus has ended, and fails
-- with ETIMEDOUT if no event comes in time (nil: no limit). An error in the handler goes to standard error, fails the
-- event and may refuse a request: see evbus_languages(7). The error of Ctrl-C is raised again instead, and the event
-- is redelivered without using an attempt.
function Subscription:run(timeout)
    assert(self.handler, "run() needs a handler: pass one to subscribe()")
    while not self.ended do
        local raw, message, code = next_event(self, evbus.poll, poll_subscription, timeout)
        if not raw and code ~= "ECLOSED" then
            return nil, message, code
        end
        local event = raw and received(self.bus, raw, self.in_group)
        if not event or event.type == "evbus.answer" then
            mark_ended(self)
        else
            handle(self, event)
        end
    end
    return true
end

--- Ends run() after the current event, which still counts. close() would leave that event to the next process.
function Subscription:stop()
    release(lib.evbus_unsubscribe, self.raw)
    self.raw = nil
end

--- A statistic of evbus_sub_stat(3), such as "dropped" or "leading"; -1 for an unknown name.
function Subscription:stat(name)
    return tonumber(lib.evbus_sub_stat(self.raw, text_argument(name, "the name of a statistic")))
end

--- Returns the next event, if one comes in time (nil: no limit). With group or retries, it needs event:ack().
-- After close(), or the last event that the option limit allows, it fails with ECLOSED.
function Subscription:next(timeout)
    if self.handler then
        error("next() and events() would not call the handler; call run()", 0)
    end
    local caller, is_spent = this_coroutine(), self.remaining <= 0
    if self.latest[caller] then
        self.latest[caller].is_finished = true
    end
    self.unfinished[caller], self.latest[caller] = nil, nil
    if self.ended then
        return nil, "the subscription has ended", "ECLOSED"
    end
    -- This also completes the previous event of a durable subscription.
    local event, message, code = next_event(self, evbus.poll, poll_subscription, is_spent and 0 or timeout)
    if is_spent and code == "ETIMEDOUT" then
        return mark_ended(self, "the subscription has reached its limit")
    elseif not event then
        return nil, message, code
    end
    self.remaining = self.remaining - 1
    event = received(self.bus, event, self.in_group)
    if self.retries_in_place and event.type == "evbus.answer" then
        return mark_ended(self)
    elseif self.has_inputs then
        taken_inputs[caller] = event
    end
    self.unfinished[caller] = not self.in_group and event or nil
    self.latest[caller] = event
    return event
end

local function has_died(loop)
    local owner = loop.owner[1]
    return loop.is_in_coroutine and (not owner or coroutine.status(owner) == "dead")
end

-- Whether another coroutine is still inside the loop. Lua does not report a `break`, but it ends the scope of the
-- loop's hidden variable, which holds the iterator. Coroutines cannot inspect the main thread.
local function runs_elsewhere(loop)
    local owner = loop.owner[1]
    if not owner or owner == coroutine.running() or coroutine.status(owner) == "dead" then
        return false
    end
    local level, index = 0, 1
    while debug.getinfo(owner, level, "l") do
        local name, value = debug.getlocal(owner, level, index)
        if refers_to(value, loop.iterator) then
            return true
        elseif name then
            index = index + 1
        else
            level, index = level + 1, 1
        end
    end
    return false
end

local function was_left(loop)
    return not runs_elsewhere(loop)
end

-- Has the events of the selected loops redelivered, or without `selects`, those of all loops.
local function leave_loops(subscription, selects)
    for loop, event in pairs(subscription.loops) do
        if not selects or selects(loop) then
            subscription.loops[loop] = nil
            if subscription.leaving_fails and was_left(loop) then
                event:nack()
            else
                lib.evbus_event_return(event.raw)
            end
        end
    end
end
jit.off(leave_loops) -- as for the other loops with pairs()

-- A generator that was left looks like a coroutine that is still working, until it is collected. Collecting is slow, so
-- this forces it only when no event has come for a slice.
local function next_or_collect(subscription, timeout)
    local event, message, code = subscription:next(SLICE_MS / 1000)
    if code ~= "ETIMEDOUT" then
        return event, message, code
    end
    collectgarbage()
    leave_loops(subscription, has_died)
    return subscription:next(milliseconds(timeout, "the timeout") and timeout - SLICE_MS / 1000)
end

--- For loops that end when no event comes in time: for event in subscription:events(timeout) do ... end
-- With group or retries, an event is handled when its loop continues, and several coroutines may each run a loop. If a
-- loop is left, the next call of events() or close() has its event redelivered; in a group, or with retries above 0,
-- that is a failed attempt. If its coroutine has ended or was collected, any other loop's next step does the same.
function Subscription:events(timeout)
    leave_loops(self, was_left)
    local timeout_ms = milliseconds(timeout, "the timeout", math.huge)
    local may_collect = timeout_ms > SLICE_MS and not (self.in_group and evbus.poll)
    local loop = { owner = setmetatable({}, { __mode = "v" }) }
    function loop.iterator()
        if self.loops[loop] then
            self.loops[loop]:ack()
            self.loops[loop] = nil
        end
        if next(self.loops) then
            leave_loops(self, has_died)
        end
        local event, message, code
        if may_collect and next(self.loops) then
            event, message, code = next_or_collect(self, timeout)
        else
            event, message, code = self:next(timeout)
        end
        if not event and code ~= "ETIMEDOUT" and code ~= "ECLOSED" then
            error(message, 0)
        elseif self.in_group or self.retries_in_place then
            self.loops[loop], loop.owner[1] = event, coroutine.running()
            loop.is_in_coroutine = loop.owner[1] ~= nil
        end
        set_loop_cause(loop.iterator, event)
        return event
    end
    return loop.iterator
end

--- A descriptor for poll(2) and others: when it can be read, take events(0). Never read or close it.
function Subscription:fd()
    if not self.descriptor then
        local fd = lib.evbus_queue_fd_dup(self.queue)
        if fd < 0 then
            return fd
        end
        self.descriptor = ffi.new("int[1]", fd)
        own_descriptor(self)
    end
    return self.descriptor[0]
end

--- Ends the subscription, and the loops and calls that wait for it. The group gets back what was not handled.
function Subscription:close()
    leave_loops(self)
    release(lib.evbus_unsubscribe, self.raw)
    release(lib.evbus_queue_free, self.queue)
    self.raw, self.queue, self.ended, self.latest, self.unfinished = nil, nil, true, {}, {}
    release_descriptor(self)
end

return evbus
