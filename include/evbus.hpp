/*
 * evbus.hpp - libevbus for C++17. A function does what its namesake of <evbus.h> does; the manual
 * is evbus(3).
 *  - A failure is thrown as evbus::error. Options are the strings of evbus(3).
 *  - A handler takes a `const evbus::event &` and returns nothing or an evbus::result. An exception
 *    that leaves it counts as result::failed. Its text is written to standard error, becomes
 *    the reason of a dead letter, and may refuse a request: see evbus_languages(7).
 *  - raw() is the C handle, for all that has no function here.
 * `evbus` is the type of C's handle for a bus. Here it is also the scope of all names, as a
 * namespace would be.
 */
#ifndef EVBUS_HPP
#define EVBUS_HPP
#include <evbus.h>

#include <algorithm>
#include <atomic>
#include <chrono>
#include <climits>
#include <cstddef>
#include <cstdint>
#include <cstdio>
#include <functional>
#include <future>
#include <initializer_list>
#include <iterator>
#include <map>
#include <memory>
#include <optional>
#include <stdexcept>
#include <string>
#include <string_view>
#include <type_traits>
#include <utility>
#include <vector>

struct evbus {
    class error;
    class delivery_error;
    class text;  /* any string, as an argument */
    class event; /* a shared handle: copies are the same event */
    class subscription;
    class queue;
    class bus;
    class correlation_guard;

    enum class result { handled = 0, later = EVBUS_LATER, failed = -1 };
    using milliseconds = std::chrono::milliseconds;
    using time_point =
        std::chrono::time_point<std::chrono::system_clock, std::chrono::microseconds>;
    using settings = std::map<std::string, std::string>;         /* see evbus_config(5) */
    static constexpr milliseconds forever = milliseconds::max(); /* a negative timeout is expired */

    struct report {             /* see evbus_publish_report(3) */
        int outcome;            /* EVBUS_ACKED, or EVBUS_LOCAL_DONE */
        std::int64_t receivers; /* -1 if unknown, or EVBUS_DUPLICATE */
    };

    /* Sets the logger of all buses that are opened later; nullptr silences them. `level` is one of
     * EVBUS_LOG_*. Several threads may call `log` at a time, and its exceptions are ignored. It is
     * never destroyed, because a bus can still log after its destructor has returned. */
    using logger = std::function<void(int level, std::string_view line)>;
    static void set_log(int level, logger log);

    /* Text from outside as the value of an option. */
    static std::string quote(const text &value);
    /* The id of a correlation_guard, else that of the running handler's event. */
    static std::optional<std::string> thread_correlation();

    evbus() = delete;
    ~evbus() = delete;

private:
    template <auto free_it>
    struct freeing {
        template <class T>
        void operator()(T *handle) const noexcept
        {
            free_it(handle);
        }
    };
    static void on_log(int level, const char *line, void *user) noexcept;
    static error last_error(int code);
    static int checked(int rc);
    template <class T>
    static T *checked(T *handle);
    static std::string taken(char *string);
    static std::string_view view(const char *string);
    static std::optional<std::string_view> maybe(const char *string);
    static int in_ms(milliseconds timeout);
    static int delay_in_ms(milliseconds delay);
};

class evbus::error : public std::runtime_error
{
public:
    error(int code, const char *sentence) : std::runtime_error(sentence), code_(code) {}
    int code() const noexcept { return code_; } /* EVBUS_E* */

private:
    int code_;
};

/* The delivery report of an event that Redis has not acknowledged. */
class evbus::delivery_error : public error
{
public:
    delivery_error(const error &cause, int outcome) : error(cause), outcome_(outcome) {}
    /* EVBUS_UNKNOWN if the event may have been published. Otherwise EVBUS_FAILED, EVBUS_EXPIRED or
     * EVBUS_EVICTED. */
    int outcome() const noexcept { return outcome_; }

private:
    int outcome_;
};

/* Copies nothing but a std::string_view, which need not end with a NUL. */
class evbus::text
{
public:
    text(const char *string) noexcept : string_(string) {}
    text(const std::string &string) : string_(whole(string).data()) {}
    text(std::string_view string) : copy_(whole(string)), string_(copy_.c_str()) {}
    text(const text &) = delete;
    text &operator=(const text &) = delete;
    operator const char *() const noexcept { return string_; }

private:
    static std::string_view whole(std::string_view string)
    {
        if (string.find('\0') != string.npos)
            throw error(EVBUS_EINVAL, "a text has a NUL inside: only data can, see set_bytes()");
        return string;
    }

    std::string copy_;
    const char *string_;
};

/* Its message names the functions of this header. That of a responder stays as it is. */
inline evbus::error evbus::last_error(int code)
{
    std::string message = evbus_last_error();
    if (code == EVBUS_EREMOTE)
        return {code, message.c_str()};
    using names = std::pair<std::string_view, std::string_view>;
    for (const auto &[in_c, here] :
         {names{"evbus_free()", "destroy the bus"}, names{"its _async form", "another thread"},
          names{"evbus_request_async()", "request_async()"}, names{"evbus_request()", "request()"},
          names{"evbus_health_json()", "health_json()"}, names{"evbus_reply_error:", "refuse:"}})
        if (const auto at = message.find(in_c); at != std::string::npos)
            message.replace(at, in_c.size(), here);
    for (const std::string_view prefix : {"evbus_event_", "evbus_sub_", "evbus_queue_", "evbus_"})
        if (message.compare(0, prefix.size(), prefix) == 0)
            message.erase(0, prefix.size());
    return {code, message.c_str()};
}

inline int evbus::checked(int rc)
{
    if (rc < 0)
        throw last_error(rc);
    return rc;
}

template <class T>
T *evbus::checked(T *handle)
{
    if (!handle)
        throw last_error(evbus_last_code());
    return handle;
}

inline std::string evbus::taken(char *string)
{
    return std::unique_ptr<char, freeing<evbus_string_free>>(checked(string)).get();
}

inline std::string_view evbus::view(const char *string)
{
    return string ? std::string_view(string) : std::string_view();
}

inline std::optional<std::string_view> evbus::maybe(const char *string)
{
    return string ? std::optional<std::string_view>(string) : std::nullopt;
}

inline int evbus::in_ms(milliseconds timeout)
{
    if (timeout == forever)
        return -1;
    return static_cast<int>(std::clamp<milliseconds::rep>(timeout.count(), 0, INT_MAX));
}

inline int evbus::delay_in_ms(milliseconds delay)
{
    if (delay.count() > INT_MAX)
        throw error(EVBUS_EINVAL,
                    "the delay of nack() or postpone() must be at most 24.8 days; for "
                    "a longer one, publish an event with set_delay()");
    return delay.count() < 0 ? -1 : static_cast<int>(delay.count());
}

inline void evbus::on_log(int level, const char *line, void *user) noexcept
{
    try {
        (*static_cast<logger *>(user))(level, line);
    } catch (...) { /* it must not unwind through C, and cannot be logged */
    }
}

inline void evbus::set_log(int level, logger log)
{
    auto kept = log ? std::make_unique<logger>(std::move(log)) : nullptr;
    checked(evbus_set_log(nullptr, level, kept ? &on_log : nullptr, kept.get()));
    (void)kept.release();
}

inline std::string evbus::quote(const text &value)
{
    return taken(evbus_quote(value));
}

inline std::optional<std::string> evbus::thread_correlation()
{
    return std::optional<std::string>(maybe(evbus_thread_correlation()));
}

/* Sets the thread's correlation id, and restores the previous one at the end of its scope. It must
 * not live across a co_await, because other coroutines use the thread meanwhile. */
class evbus::correlation_guard
{
public:
    [[nodiscard]] explicit correlation_guard(const text &id) : previous_(take_id())
    {
        if (const int rc = evbus_set_thread_correlation(id); rc < 0) {
            restore();
            throw last_error(rc);
        }
    }
    correlation_guard(const correlation_guard &) = delete;
    correlation_guard &operator=(const correlation_guard &) = delete;
    ~correlation_guard() { restore(); }

private:
    /* Ends the thread's own id and returns it. The getter may instead return the id of the
     * handler's event, which ending leaves at the same address. */
    static std::optional<std::string> take_id()
    {
        const auto address = [] {
            return reinterpret_cast<std::uintptr_t>(evbus_thread_correlation());
        };
        auto id = thread_correlation();
        const std::uintptr_t before = address();
        checked(evbus_set_thread_correlation(nullptr));
        return address() == before ? std::nullopt : id;
    }

    void restore() noexcept
    {
        if (!previous_ || evbus_set_thread_correlation(previous_->c_str()) < 0)
            evbus_set_thread_correlation(nullptr);
    }

    std::optional<std::string> previous_;
};

class evbus::event
{
public:
    explicit event(const text &type) : raw_(checked(evbus_event_new(type))) {}
    explicit event(evbus_event *owned) noexcept : raw_(owned) {}
    event(const event &other) noexcept : raw_(other.raw_ ? evbus_event_ref(other.raw_) : nullptr) {}
    event(event &&other) noexcept : raw_(std::exchange(other.raw_, nullptr)) {}
    event &operator=(event other) noexcept
    {
        std::swap(raw_, other.raw_);
        return *this;
    }
    ~event() { evbus_event_unref(raw_); }
    evbus_event *raw() const noexcept { return raw_; }
    evbus_event *release() noexcept { return std::exchange(raw_, nullptr); }

    /* The fields of an event that was not published. */
    event &set_json(std::string_view json)
    {
        return set(evbus_event_set_json(raw_, json.data(), json.size()));
    }
    event &set_bytes(std::string_view bytes)
    {
        return set(evbus_event_set_bytes(raw_, bytes.data(), bytes.size()));
    }
    event &set_attr(const text &name, const text &value)
    {
        return set(evbus_event_set_attr(raw_, name, value));
    }
    /* A number, a boolean, an object or an array. */
    event &set_attr_json(const text &name, const text &json)
    {
        return set(evbus_event_set_attr_json(raw_, name, json));
    }
    event &set_id(const text &id) { return set(evbus_event_set_id(raw_, id)); }
    event &set_source(const text &source) { return set(evbus_event_set_source(raw_, source)); }
    event &set_version(const text &version) { return set(evbus_event_set_version(raw_, version)); }
    event &set_correlation(const text &id) { return set(evbus_event_set_correlation(raw_, id)); }
    event &set_cause(const event &cause) { return set(evbus_event_set_cause(raw_, cause.raw_)); }
    event &set_cause_id(const text &id) { return set(evbus_event_set_cause_id(raw_, id)); }
    event &set_input(const event &input) { return set(evbus_event_set_input(raw_, input.raw_)); }
    event &set_ttl(milliseconds ttl) { return set(evbus_event_set_ttl(raw_, ttl.count())); }
    event &set_delay(milliseconds delay) { return set(evbus_event_set_delay(raw_, delay.count())); }
    event &set_time(time_point time)
    {
        return set(evbus_event_set_time_us(raw_, time.time_since_epoch().count()));
    }
    template <class Duration>
    event &set_time(std::chrono::time_point<std::chrono::system_clock, Duration> time)
    {
        return set_time(std::chrono::floor<time_point::duration>(time));
    }

    /* Views are valid as long as the event. */
    std::string_view type() const { return view(evbus_event_type(raw_)); }
    std::string_view id() const { return view(evbus_event_id(raw_)); }
    std::string_view source() const { return view(evbus_event_source(raw_)); }
    std::string_view version() const { return view(evbus_event_version(raw_)); }
    std::string_view correlation() const { return view(evbus_event_correlation(raw_)); }
    std::string_view cause_id() const { return view(evbus_event_cause_id(raw_)); }
    std::optional<std::string_view> node() const { return maybe(evbus_event_node(raw_)); }
    std::optional<std::string_view> position() const { return maybe(evbus_event_position(raw_)); }
    std::optional<std::string_view> attr(const text &name) const
    {
        return maybe(evbus_event_attr(raw_, name));
    }
    bool attr_is_json(const text &name) const { return evbus_event_attr_is_json(raw_, name) > 0; }
    std::map<std::string_view, std::string_view> attrs() const
    {
        std::map<std::string_view, std::string_view> all;
        for (int i = 0; i < evbus_event_attr_count(raw_); i++) {
            const char *name = evbus_event_attr_name(raw_, i);
            all.emplace(name, view(evbus_event_attr(raw_, name)));
        }
        return all;
    }
    /* Of JSON data, such as "items.0.name". */
    std::optional<std::string_view> field(const text &path) const
    {
        return maybe(evbus_event_field(raw_, path));
    }
    std::optional<std::string_view> data() const
    {
        std::size_t length = 0;
        const char *data = evbus_event_data(raw_, &length);
        return data ? std::optional<std::string_view>({data, length}) : std::nullopt;
    }
    bool is_json() const { return evbus_event_is_json(raw_) > 0; }
    int origin() const { return evbus_event_origin(raw_); } /* EVBUS_ORIGIN_* */
    time_point time() const
    {
        return time_point(std::chrono::microseconds(evbus_event_time_us(raw_)));
    }
    bool is_request() const { return evbus_event_deadline_ms(raw_) > 0; }
    std::string to_json() const { return taken(evbus_event_to_json(raw_)); }

    /* For members of a group. */
    int attempt() const { return evbus_event_attempt(raw_); }
    void ack() const { checked(evbus_event_ack(raw_)); }
    void nack(milliseconds delay = milliseconds(-1)) const
    {
        checked(evbus_event_nack(raw_, delay_in_ms(delay)));
    }
    /* Redelivers it after the delay. It has not failed, and this attempt does not count. */
    void postpone(milliseconds delay) const
    {
        checked(evbus_event_postpone(raw_, delay_in_ms(delay)));
    }
    /* Makes it a dead letter without a retry. */
    void reject(const text &reason) const { checked(evbus_event_reject(raw_, reason)); }

private:
    event &set(int rc)
    {
        checked(rc);
        return *this;
    }

    evbus_event *raw_;
};

/* Destroying it waits for its handler, except inside handlers. The bus may be gone by then. */
class evbus::subscription
{
public:
    explicit subscription(evbus_sub *owned) noexcept : raw_(owned) {}
    evbus_sub *raw() const noexcept { return raw_.get(); }
    /* Until Redis has confirmed it. */
    void wait(milliseconds timeout) const { checked(evbus_sub_wait(raw(), in_ms(timeout))); }
    std::string_view pattern() const { return view(evbus_sub_pattern(raw())); }
    std::int64_t stat(const text &name) const { return evbus_sub_stat(raw(), name); }

private:
    std::unique_ptr<evbus_sub, freeing<evbus_unsubscribe>> raw_;
};

class evbus::bus
{
public:
    /* With the environment's settings; with these above them, as evbus_config_inherit_env() combines
     * both; or with the handle that C has opened. */
    bus() : raw_(open({})) {}
    explicit bus(const settings &settings) : raw_(open(settings)) {}
    bus(std::initializer_list<settings::value_type> settings) : bus(evbus::settings(settings)) {}
    explicit bus(::evbus *owned) noexcept : raw_(owned) {}
    ::evbus *raw() const noexcept { return raw_.get(); }

    /* Return EVBUS_SENT_* bits. They block while a full outbox or backlog drains. If the outbox
     * has stalled or the reserve is used up, the other receivers get the event, and they throw
     * EVBUS_EPARTIAL. */
    int publish(const text &type, const text &json = nullptr) const
    {
        return checked(evbus_publish(raw(), type, json));
    }
    int publish(const event &event, int flags = 0) const
    {
        return checked(evbus_publish_event(raw(), event.raw(), flags));
    }
    /* Publishes with EVBUS_CONFIRM. The future throws delivery_error. Do not wait for it on the
     * bus's loop, where handlers run by default: that deadlocks. */
    [[nodiscard]] std::future<report> publish_report(const event &event, int flags = 0) const
    {
        auto promise = std::make_unique<std::promise<report>>();
        auto future = promise->get_future();
        flags |= EVBUS_CONFIRM | EVBUS_REPORT_TIMEOUT;
        checked(evbus_publish_report(raw(), event.raw(), flags, &bus::on_delivery_report,
                                     promise.get()));
        (void)promise.release();
        return future;
    }

    template <class Handler>
    [[nodiscard]] subscription subscribe(const text &pattern, Handler &&handler) const
    {
        return subscribe(pattern, nullptr, std::forward<Handler>(handler));
    }
    template <class Handler>
    [[nodiscard]] subscription subscribe(const text &pattern, const text &options,
                                         Handler &&handler) const
    {
        using Kept = std::pair<responder, std::decay_t<Handler>>;
        auto kept =
            std::make_unique<Kept>(responder_of(pattern, options), std::forward<Handler>(handler));
        const std::string all = with_identity(view(options), kept->second);
        subscription sub(
            checked(evbus_subscribe(raw(), pattern, all.c_str(), &bus::handle<Kept>, kept.get())));
        evbus_sub_on_free(sub.raw(), [](void *user) { delete static_cast<Kept *>(user); });
        (void)kept.release();
        return sub;
    }

    /* The reply. The error is EVBUS_ENORESPONDER, EVBUS_EREMOTE or another one of evbus_request(3). */
    event request(const event &question, milliseconds timeout) const
    {
        if (timeout.count() <= 0)
            throw error(EVBUS_ETIMEDOUT, "the request was not sent, because no time is left");
        return event(checked(evbus_request(raw(), question.raw(), in_ms(timeout))));
    }
    /* The same without waiting. Not to be waited for on the bus's loop. */
    std::future<event> request_async(const event &question, const text &options = nullptr) const
    {
        auto promise = std::make_unique<std::promise<event>>();
        auto reply = promise->get_future();
        checked(evbus_request_async(raw(), question.raw(), options, &bus::answer, promise.get()));
        (void)promise.release();
        return reply;
    }
    void reply(const event &request, const event &reply) const
    {
        checked(evbus_reply(raw(), request.raw(), reply.raw()));
    }
    void refuse(const event &request, const text &message) const
    {
        checked(evbus_reply_error(raw(), request.raw(), message));
    }

    /* Newest first. */
    std::vector<event> history(const text &query, milliseconds timeout) const
    {
        const std::unique_ptr<evbus_list, freeing<evbus_list_free>> list(
            checked(evbus_history(raw(), query, in_ms(timeout))));
        const int count = evbus_list_count(list.get());
        std::vector<event> events;
        events.reserve(static_cast<std::size_t>(count));
        for (int i = 0; i < count; i++)
            events.emplace_back(evbus_event_ref(evbus_list_at(list.get(), i)));
        return events;
    }

    /* Takes back an event with a delay: whether one waited under that id. */
    bool cancel(const text &type, const text &id, milliseconds timeout) const
    {
        return checked(evbus_cancel(raw(), type, id, in_ms(timeout))) == 1;
    }

    /* Whether this call has won the key. False while it is held, even by this bus. */
    bool claim(const text &key, milliseconds ttl, milliseconds timeout) const
    {
        return checked(evbus_claim(raw(), key, ttl.count(), in_ms(timeout))) == 1;
    }
    /* Makes a claim last for `ttl` from now. False if this bus does not hold the key. */
    bool renew(const text &key, milliseconds ttl, milliseconds timeout) const
    {
        return checked(evbus_renew(raw(), key, ttl.count(), in_ms(timeout))) == 1;
    }
    void release(const text &key) const { checked(evbus_release(raw(), key)); }

    void wait_connected(milliseconds timeout) const
    {
        checked(evbus_wait_connected(raw(), in_ms(timeout)));
    }
    void flush(milliseconds timeout) const { checked(evbus_flush(raw(), in_ms(timeout))); }
    /* Drains the outbox and the backlogs. Without it, the destructor only sends the outbox. */
    void close(milliseconds timeout) const { checked(evbus_close(raw(), in_ms(timeout))); }

    bool ready() const { return evbus_ready(raw()) > 0; }
    std::string health_json() const { return taken(evbus_health_json(raw())); }
    std::string stats_json() const { return taken(evbus_stats_json(raw())); }
    std::string metrics_text() const { return taken(evbus_metrics_text(raw())); }

    /* For later connections. nullptr restores the password of the settings. */
    void set_password(const text &password) const { checked(evbus_set_password(raw(), password)); }

private:
    /* What a failed handler needs to refuse a request. */
    struct responder {
        ::evbus *bus;
        bool is_observer;
        bool has_claim;
    };

    responder responder_of(const text &pattern, const text &options) const
    {
        const std::string_view types = view(pattern);
        return {raw(), types.find_first_of("*>") != types.npos || types.rfind("glob:", 0) == 0,
                view(options).find("claim=") != types.npos};
    }

    /* The library refuses a second handler in one group. It can distinguish handlers of different
     * types, such as lambdas, but needs the option `handler` for the others. */
    template <class Handler>
    static std::string with_identity(std::string_view options, const Handler &handler)
    {
        const std::size_t id = identity(handler);
        const bool adds = id != 0 && options.find("group") != options.npos &&
                          options.find("handler=") == options.npos;
        return (adds ? "handler=" + std::to_string(id) + " " : std::string()).append(options);
    }
    template <class Handler>
    static std::size_t identity(const Handler &handler) noexcept
    {
        if constexpr (std::is_pointer_v<Handler>)
            return std::hash<Handler>()(handler);
        else
            return 0;
    }
    template <class Signature>
    static std::size_t identity([[maybe_unused]] const std::function<Signature> &handler) noexcept
    {
#ifdef __cpp_rtti
        const auto *function = handler.template target<Signature *>();
        return function ? identity(*function) : handler.target_type().hash_code();
#else
        return 0;
#endif
    }

    static ::evbus *open(const settings &settings)
    {
        const std::unique_ptr<evbus_config, freeing<evbus_config_free>> config(
            checked(evbus_config_new()));
        for (const auto &[key, value] : settings)
            checked(evbus_config_set(config.get(), text(key), text(value)));
        checked(evbus_config_inherit_env(config.get(), nullptr));
        return checked(evbus_open(config.get()));
    }

    template <class Kept>
    static int handle(evbus_sub *, evbus_event *raw, void *user) noexcept
    {
        /* Borrowed: no reference is taken or given back. */
        struct loan {
            event lent;
            ~loan() { lent.release(); }
        } const loan{event(raw)};
        using Handler = typename Kept::second_type;
        auto &[owner, handler] = *static_cast<Kept *>(user);
        try {
            if constexpr (std::is_void_v<std::invoke_result_t<Handler &, const event &>>) {
                handler(loan.lent);
                return static_cast<int>(result::handled);
            } else {
                const result result = handler(loan.lent);
                return static_cast<int>(result);
            }
        } catch (const std::exception &exception) {
            return fail(owner, raw, exception.what());
        } catch (...) {
            return fail(owner, raw, "an unknown exception");
        }
    }

    /* Logs the reason and fails a group's event. Refuses a request, unless the handler only
     * observes it or a group runs it again. */
    static int fail(const responder &owner, evbus_event *raw, const char *reason) noexcept
    {
        (void)std::fprintf(stderr, "evbus: the handler of %s %s failed: %s\n",
                           evbus_event_type(raw), evbus_event_id(raw), reason);
        evbus_event_fail(raw, -1, reason);
        if (evbus_event_deadline_ms(raw) <= 0 || owner.is_observer ||
            evbus_event_is_last_attempt(raw) != 1)
            return static_cast<int>(result::failed);
        evbus_reply_error(owner.bus, raw, reason);
        /* Only success ends the retries of a claim. */
        return static_cast<int>(owner.has_claim ? result::handled : result::failed);
    }

    static void on_delivery_report(evbus_event *, int outcome, int code, std::int64_t receivers,
                                   void *user) noexcept
    {
        const std::unique_ptr<std::promise<report>> promise(
            static_cast<std::promise<report> *>(user));
        if (code == 0)
            promise->set_value({outcome, receivers});
        else
            promise->set_exception(
                std::make_exception_ptr(delivery_error(last_error(code), outcome)));
    }

    static void answer(evbus_event *reply, int code, void *user) noexcept
    {
        const std::unique_ptr<std::promise<event>> promise(
            static_cast<std::promise<event> *>(user));
        if (reply)
            promise->set_value(event(evbus_event_ref(reply)));
        else
            promise->set_exception(std::make_exception_ptr(last_error(code)));
    }

    std::unique_ptr<::evbus, freeing<evbus_free>> raw_;
};

/*
 * Events that a thread takes when it is ready: by next(), or by a loop over the queue. Subscribe to
 * groups with "ack=call": a job has then failed unless its ack() was called. Otherwise it is handled
 * when its thread takes the next event.
 *
 * A loop ends when the bus is closed and the queue is empty. It skips the final answer of a
 * subscription with "ack=explicit", and ends there if no subscription or event remains.
 */
class evbus::queue
{
public:
    class iterator
    {
    public:
        using iterator_category = std::input_iterator_tag;
        using value_type = event;
        using difference_type = std::ptrdiff_t;
        using pointer = const event *;
        using reference = const event &;

        iterator() = default;
        explicit iterator(const queue *queue)
            : queue_(queue), ends_(*queue->ends_), loop_(queue->raw(), &iterator::end_loop)
        {
            ++*this;
        }
        reference operator*() const noexcept { return *event_; }
        pointer operator->() const noexcept { return &*event_; }
        iterator &operator++()
        {
            event_.reset(); /* before the wait for the next one */
            event_ = queue_->next_in_loop(ends_);
            if (event_)
                evbus_queue_set_cause(queue_->raw(), event_->raw());
            return *this;
        }
        void operator++(int) { ++*this; }
        bool operator==(const iterator &other) const noexcept
        {
            return event_.has_value() == other.event_.has_value();
        }
        bool operator!=(const iterator &other) const noexcept { return !(*this == other); }

    private:
        /* Events published after the loop inherit no ids from an event that the program keeps. */
        static void end_loop(evbus_queue *raw) noexcept { evbus_queue_set_cause(raw, nullptr); }

        const queue *queue_ = nullptr;
        std::size_t ends_ = 0;              /* the queue's count when the loop began */
        std::shared_ptr<evbus_queue> loop_; /* the last copy of the iterator calls end_loop() */
        std::optional<event> event_;
    };

    explicit queue(const bus &bus, const text &options = nullptr)
        : raw_(checked(evbus_queue_open(bus.raw(), options)))
    {
    }
    evbus_queue *raw() const noexcept { return raw_.get(); }
    [[nodiscard]] subscription subscribe(const text &pattern, const text &options = nullptr) const
    {
        return subscription(checked(evbus_queue_subscribe(raw(), pattern, options, 0)));
    }
    /* Returns std::nullopt if the timeout expires. */
    std::optional<event> next(milliseconds timeout = forever) const
    {
        evbus_event *next = nullptr;
        if (checked(evbus_queue_next(raw(), in_ms(timeout), &next, nullptr)) == 0)
            return std::nullopt;
        return std::make_optional<event>(next);
    }
    /* The same with a deadline. Once that has passed, it takes only an event that is waiting. */
    template <class Clock, class Duration>
    std::optional<event> next_until(std::chrono::time_point<Clock, Duration> deadline) const
    {
        using span = std::chrono::duration<double, std::milli>; /* cannot overflow */
        for (;;) {
            const span left = span(deadline.time_since_epoch()) - Clock::now().time_since_epoch();
            auto found =
                next(std::chrono::ceil<milliseconds>(std::clamp(left, span(0), span(INT_MAX))));
            if (found || left <= span(0))
                return found;
        }
    }
    iterator begin() const { return iterator(this); }
    iterator end() const { return {}; }
    /* For poll(). */
    int fd() const { return checked(evbus_queue_fd(raw())); }

private:
    /* Only one loop takes a final answer. The others check `ends_` at this interval. */
    static constexpr int end_check_ms = 500;

    static bool is_final_answer(const event &found)
    {
        return found.type() == "evbus.answer" && view(evbus_answer_text(found.raw())) == "ended";
    }

    bool has_subscriptions() const { return evbus_queue_stat(raw(), "subscriptions") > 0; }

    std::optional<event> next_in_loop(std::size_t ends_before) const
    {
        for (;;) {
            const bool is_ending = *ends_ != ends_before && !has_subscriptions();
            evbus_event *next = nullptr;
            const int rc = evbus_queue_next(raw(), is_ending ? 0 : end_check_ms, &next, nullptr);
            if (rc == EVBUS_ECLOSED || (rc == 0 && is_ending))
                return std::nullopt;
            if (checked(rc) == 0)
                continue;
            event found(next);
            if (!is_final_answer(found))
                return found;
            if (!has_subscriptions())
                ++*ends_;
        }
    }

    std::unique_ptr<evbus_queue, freeing<evbus_queue_free>> raw_;
    /* How often a loop has seen the last subscription end. A pointer keeps the queue movable. */
    std::unique_ptr<std::atomic_size_t> ends_ = std::make_unique<std::atomic_size_t>(0);
};
#endif
