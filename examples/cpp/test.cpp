// The binding against a real redis-server, which each test starts for itself.
#define DOCTEST_CONFIG_IMPLEMENT_WITH_MAIN
#include <doctest/doctest.h>
#include <evbus.hpp>
#include <evbus_libevent.h>

#include <atomic>
#include <csignal>
#include <cstdlib>
#include <filesystem>
#include <spawn.h>
#include <sys/wait.h>
#include <thread>
#include <unistd.h>
#include <vector>

using namespace std::chrono_literals;

namespace
{
// A redis-server on a socket in a folder of its own.
class server
{
public:
    server()
    {
        std::string name = std::filesystem::temp_directory_path() / "evbus-cpp-XXXXXX";
        REQUIRE(mkdtemp(name.data()));
        folder_ = name;
        start();
    }
    ~server()
    {
        stop();
        std::filesystem::remove_all(folder_);
    }
    server(const server &) = delete;
    server &operator=(const server &) = delete;

    void start()
    {
        const std::string socket = folder_ / "redis", folder = folder_, log = folder_ / "log";
        std::vector<const char *> args{
            "redis-server", "--port",    "0",         "--unixsocket", socket.c_str(), "--dir",
            folder.c_str(), "--logfile", log.c_str(), "--appendonly", "yes",          nullptr};
        REQUIRE(posix_spawnp(&pid_, args[0], nullptr, nullptr, const_cast<char **>(args.data()),
                             environ) == 0);
    }
    void stop()
    {
        if (pid_ == 0)
            return;
        kill(pid_, SIGKILL);
        waitpid(pid_, nullptr, 0);
        pid_ = 0;
    }
    const std::filesystem::path &folder() const { return folder_; }
    std::string url() const { return "unix://" + (folder_ / "redis").string(); }

private:
    std::filesystem::path folder_;
    pid_t pid_ = 0;
};

evbus::bus connected(const server &server, const std::string &name = "test")
{
    evbus::bus bus(
        {{"redis.url", server.url()}, {"bus.name", name}, {"group.retry.delay", "10ms"}});
    bus.wait_connected(10s);
    return bus;
}

evbus::bus local()
{
    return evbus::bus(evbus::settings{});
}

template <class Function>
evbus::error error_of(Function function)
{
    try {
        function();
    } catch (const evbus::error &error) {
        return error;
    }
    return {0, "no error"};
}

template <class Condition>
bool soon(Condition condition)
{
    const auto end = std::chrono::steady_clock::now() + 10s;
    while (!condition() && std::chrono::steady_clock::now() < end)
        std::this_thread::sleep_for(5ms);
    return condition();
}
} // namespace

TEST_CASE("an event reaches a handler with all its fields")
{
    const auto bus = local();
    std::string seen;
    const auto sub = bus.subscribe("task.*", [&seen](const evbus::event &event) {
        seen = std::string(event.type()) + ' ' + std::string(event.field("id").value()) + ' ' +
               std::string(event.attr("tenant").value()) + ' ' + std::string(event.correlation());
        CHECK(event.is_json());
        CHECK_FALSE(event.attr("missing"));
        CHECK_FALSE(event.field("missing"));
        CHECK_FALSE(event.is_request());
        CHECK(event.time() == evbus::time_point(1234567us));
    });
    bus.publish(evbus::event("task.new")
                    .set_json(R"({"id":7})")
                    .set_attr("tenant", "it's")
                    .set_correlation("c1")
                    .set_time(evbus::time_point(1234567us)));
    bus.close(5s);
    CHECK(seen == "task.new 7 it's c1");
    CHECK(sub.stat("delivered") == 1);
    CHECK(sub.pattern() == "task.*");
}

TEST_CASE("no data, empty data and data with a NUL differ")
{
    const auto bus = local();
    const evbus::queue queue(bus);
    const auto sub = queue.subscribe("t");
    bus.publish("t");
    bus.publish(evbus::event("t").set_bytes(""));
    bus.publish(evbus::event("t").set_bytes({"a\0b", 3}));
    CHECK_FALSE(queue.next()->data());
    CHECK(queue.next()->data().value() == "");
    CHECK(queue.next()->data().value() == std::string_view("a\0b", 3));
    CHECK_FALSE(queue.next(0ms));
}

TEST_CASE("all kinds of strings are arguments; a view ends where it ends")
{
    const auto bus = local();
    const evbus::queue queue(bus);
    const auto sub = queue.subscribe(std::string_view("t.*|", 3), std::string("limit=3"));
    const std::string type = "t.string";
    bus.publish(type, std::string("1"));
    bus.publish("t.chars", "2");
    bus.publish(std::string_view("t.view.more", 6), std::string_view("34", 1));
    CHECK(queue.next()->type() == "t.string");
    CHECK(queue.next()->type() == "t.chars");
    const auto last = queue.next();
    CHECK(last->type() == "t.view");
    CHECK(last->data().value() == "3");
    CHECK(evbus::quote("it's") == "'it''s'");
}

TEST_CASE("an error has the code and the library's sentence")
{
    const auto bus = local();
    const auto type = error_of([&bus] { bus.publish("task created"); });
    CHECK(type.code() == EVBUS_EINVAL);
    CHECK(std::string(type.what()).find("0x20 at offset 4") != std::string::npos);
    CHECK(error_of([&bus] { bus.publish(std::string("a\0b", 3)); }).code() == EVBUS_EINVAL);
    CHECK(error_of([] { evbus::bus({{"redis.prot", "1"}}); }).code() == EVBUS_EINVAL);
    const auto nothing = [](const evbus::event &) {};
    CHECK(error_of([&] { (void)bus.subscribe("a", "sope=local", nothing); }).code() ==
          EVBUS_EINVAL);
    CHECK(error_of([&] { bus.claim("key", 1s, 1s); }).code() == EVBUS_EAWAY);
}

TEST_CASE("a handler is freed with its subscription, and only then")
{
    const auto bus = local();
    auto kept = std::make_shared<int>(0);
    {
        auto only_moves = std::make_unique<int>(1);
        const auto sub = bus.subscribe(
            "t", [kept, one = std::move(only_moves)](const evbus::event &) { *kept += *one; });
        CHECK(kept.use_count() == 2);
        bus.publish("t");
        bus.flush(5s);
        REQUIRE(soon([&sub] { return sub.stat("delivered") == 1; }));
    }
    CHECK(kept.use_count() == 1);
    CHECK(*kept == 1);
    CHECK_THROWS_AS((void)bus.subscribe("a b", [kept](const evbus::event &) {}), evbus::error);
    CHECK(kept.use_count() == 1);
}

TEST_CASE("a handler may end its own subscription")
{
    const auto bus = local();
    auto kept = std::make_shared<int>(0);
    std::optional<evbus::subscription> sub;
    sub = bus.subscribe("t", [&sub, kept](const evbus::event &) {
        sub.reset();
        ++*kept;
    });
    bus.publish("t");
    bus.publish("t");
    CHECK(soon([&kept] { return kept.use_count() == 1; }));
    CHECK(*kept == 1);
}

TEST_CASE("events cross processes, and an outage")
{
    server server;
    const auto here = connected(server, "here"), there = connected(server, "there");
    const evbus::queue queue(there);
    const auto sub = queue.subscribe("task.*", "scope=redis");
    sub.wait(10s);
    here.publish("task.one", "1");
    const auto one = queue.next(10s);
    REQUIRE(one);
    CHECK(one->source() == "here");
    CHECK(one->node() == std::string_view(evbus_node(here.raw())));
    CHECK(one->origin() == EVBUS_ORIGIN_REDIS);

    server.stop();
    REQUIRE(soon([&here] { return evbus_mode(here.raw()) == EVBUS_MODE_DEGRADED; }));
    CHECK((here.publish("task.two", "2") & EVBUS_SENT_OUTBOX) != 0);
    server.start();
    here.flush(20s);
    const auto two = queue.next(20s);
    REQUIRE(two);
    CHECK(two->type() == "task.two");
}

TEST_CASE("a job whose handler throws comes again")
{
    const server server;
    const auto bus = connected(server);
    std::atomic<int> attempts = 0;
    const auto sub = bus.subscribe("job", "group=workers", [&attempts](const evbus::event &job) {
        attempts = job.attempt();
        if (job.attempt() < 3)
            throw std::runtime_error("not yet");
    });
    sub.wait(10s);
    bus.publish("job");
    CHECK(soon([&sub] { return sub.stat("delivered") == 1; }));
    CHECK(attempts == 3);
    CHECK(sub.stat("failed") == 2);
}

TEST_CASE("a group refuses a second handler")
{
    const server server;
    const auto bus = connected(server);
    const auto check = [&bus](const auto &first, const auto &second) {
        const auto one = bus.subscribe("job", "group=g", first);
        const auto same = bus.subscribe("job", "group=g", first);
        CHECK(error_of([&] { (void)bus.subscribe("job", "group=g", second); }).code() ==
              EVBUS_EINVAL);
    };
    const auto invoice = [](const evbus::event &) {};
    const auto book = [](const evbus::event &) { throw std::runtime_error("unused"); };
    using function = std::function<void(const evbus::event &)>;
    check(invoice, book);
    check(+invoice, +book);
    check(function(invoice), function(book));
    check(function(+invoice), function(+book));
}

TEST_CASE("a dead letter has the text of the exception")
{
    const server server;
    const auto bus = connected(server);
    const evbus::queue queue(bus);
    const auto letters = queue.subscribe("job.dead");
    const auto sub = bus.subscribe("job", "group=workers retries=0", [](const evbus::event &) {
        throw std::runtime_error("db is down");
    });
    sub.wait(10s);
    bus.publish("job");
    const auto letter = queue.next(10s);
    REQUIRE(letter);
    CHECK(letter->attr("dead.reason") == "db is down");
}

TEST_CASE("a job comes again when an exception leaves the loop over its queue")
{
    const server server;
    const auto bus = connected(server);
    const evbus::queue queue(bus);
    const auto sub = queue.subscribe("job", "group=workers ack=call");
    sub.wait(10s);
    bus.publish("job");
    const auto work = [&queue] {
        for (const evbus::event &job : queue) {
            if (job.attempt() == 1)
                throw std::runtime_error("not yet");
            job.ack();
            return job.attempt();
        }
        return 0;
    };
    CHECK_THROWS_AS(work(), std::runtime_error);
    CHECK(work() == 2);
}

TEST_CASE("a job can be settled later")
{
    const server server;
    const auto bus = connected(server);
    std::promise<evbus::event> promise;
    const auto sub = bus.subscribe("job", "group=workers", [&promise](const evbus::event &job) {
        if (job.attempt() > 1)
            return evbus::result::handled;
        promise.set_value(job);
        return evbus::result::later;
    });
    sub.wait(10s);
    bus.publish("job");
    auto job = promise.get_future().get();
    job.nack(0ms);
    CHECK(soon([&sub] { return sub.stat("delivered") == 2; }));
    CHECK(error_of([&job] { job.ack(); }).code() == EVBUS_ENOENT);
}

TEST_CASE("a request ends with a reply or an error")
{
    const server server;
    const auto here = connected(server), there = connected(server);
    const auto sub = there.subscribe("price.get", [&there](const evbus::event &request) {
        if (request.data() == R"("tea")")
            there.reply(request, evbus::event("price.is").set_json("3"));
        else
            there.refuse(request, "we have no such thing");
    });
    sub.wait(10s);
    const auto ask = [](const char *json) { return evbus::event("price.get").set_json(json); };
    CHECK(here.request(ask(R"("tea")"), 10s).data() == "3");
    CHECK(here.request_async(ask(R"("tea")"), "timeout=10s").get().type() == "price.is");
    const auto refused = error_of([&] { here.request(ask("1"), 10s); });
    CHECK(refused.code() == EVBUS_EREMOTE);
    CHECK(std::string(refused.what()) == "we have no such thing");
    CHECK(error_of([&] { here.request_async(ask("1")).get(); }).code() == EVBUS_EREMOTE);
    CHECK(error_of([&] { here.request(evbus::event("nobody"), 10s); }).code() ==
          EVBUS_ENORESPONDER);
}

TEST_CASE("the history, newest first, outlives its bus")
{
    const server server;
    std::vector<evbus::event> events;
    {
        const auto bus = connected(server);
        for (const char *json : {"1", "2", "3"})
            bus.publish("order.new", json);
        bus.flush(10s);
        events = bus.history("type=order.* limit=2", 10s);
        CHECK(bus.history("type=none", 10s).empty());
        CHECK_THROWS_AS(bus.history("typ=order", 10s), evbus::error);
    }
    REQUIRE(events.size() == 2);
    CHECK(events[0].data() == "3");
    CHECK(events[1].data() == "2");
    CHECK(events[1].position());
}

TEST_CASE("an event waits for its time unless it is taken back")
{
    const server server;
    const auto here = connected(server), there = connected(server);
    const evbus::queue due(there);
    const auto sub = due.subscribe("reminder");
    sub.wait(10s);
    here.publish(evbus::event("reminder").set_id("one").set_json("1").set_delay(1min));
    here.publish(evbus::event("reminder").set_json("2").set_delay(200ms));
    here.flush(10s);
    CHECK(there.cancel("reminder", "one", 10s));
    CHECK_FALSE(here.cancel("reminder", "one", 10s));
    const auto event = due.next(10s);
    REQUIRE(event);
    CHECK(event->data() == "2");
}

TEST_CASE("one bus holds a claim")
{
    const server server;
    const auto here = connected(server), there = connected(server);
    CHECK(here.claim("report", 1min, 10s));
    CHECK_FALSE(there.claim("report", 1min, 10s));
    CHECK_FALSE(here.claim("report", 1min, 10s));
    CHECK(here.renew("report", 1min, 10s));
    CHECK_FALSE(there.renew("report", 1min, 10s));
    here.release("report");
    CHECK(soon(
        [&there] { return there.claim("report", 1min, 10s) || there.renew("report", 1min, 10s); }));
}

TEST_CASE("a loop passes on its event's correlation id, and a kept event does not")
{
    const auto bus = local();
    const evbus::queue inputs(bus), outputs(bus);
    const auto in = inputs.subscribe("in"), out = outputs.subscribe("out");
    bus.publish(evbus::event("in").set_id("once"));
    bus.publish(evbus::event("in").set_id("loop"));

    std::vector<evbus::event> kept{*inputs.next()};
    bus.publish(evbus::event("out").set_id("after next"));
    for (const auto &event : inputs) {
        kept.push_back(event);
        bus.publish("out");
        break;
    }
    bus.publish(evbus::event("out").set_id("after break"));
    for (const char *expected : {"after next", "loop", "after break"})
        CHECK(outputs.next()->correlation() == expected);
}

TEST_CASE("a loop over a queue ends with the bus")
{
    auto bus = std::make_unique<evbus::bus>(evbus::settings{});
    const evbus::queue queue(*bus);
    const auto sub = queue.subscribe("t.>");
    for (int i = 0; i < 100; i++)
        bus->publish("t.x", std::to_string(i));
    CHECK(queue.fd() >= 0);
    std::thread closer([&bus] { bus.reset(); });
    int count = 0;
    for (const evbus::event &event : queue)
        CHECK(event.data() == std::to_string(count++));
    closer.join();
    CHECK(count == 100);
    CHECK(error_of([&queue] { queue.next(); }).code() == EVBUS_ECLOSED);
}

TEST_CASE("a loop skips final answers, yields requested ones, and ends with the last subscription")
{
    const auto bus = local();
    const evbus::queue queue(bus);
    (void)queue.subscribe("gone", "ack=explicit");
    CHECK(queue.next(30s)->type() == "evbus.answer");
    (void)queue.subscribe("gone", "ack=explicit");
    const auto sub = queue.subscribe("job", "ack=explicit limit=1");
    REQUIRE(evbus_queue_flush(queue.raw(), 0) == 0);
    std::string types;
    for (const auto &event : queue) {
        types += std::string(event.type()) + ' ';
        if (event.type() == "job")
            event.ack();
        else
            bus.publish("job");
    }
    CHECK(types == "evbus.answer job ");
}

TEST_CASE("a loop continues for a subscription without ack=explicit, and takes its last events")
{
    const auto bus = local();
    const evbus::queue queue(bus);
    const evbus::subscription plain(evbus_queue_subscribe(queue.raw(), "a", "limit=2", 7));
    std::optional other(queue.subscribe("b", "ack=explicit"));
    CHECK(evbus_queue_stat(queue.raw(), "subscriptions") == 2);
    bus.publish("a");
    bus.publish("a");
    other.reset();
    CHECK(std::distance(queue.begin(), queue.end()) == 2);
}

TEST_CASE("next_until() returns at its deadline, also if that has passed")
{
    using clock = std::chrono::steady_clock;
    const auto bus = local();
    const evbus::queue queue(bus);
    const auto sub = queue.subscribe("a");
    const auto deadline = clock::now() + 20ms;
    CHECK_FALSE(queue.next_until(deadline));
    CHECK(clock::now() >= deadline);
    CHECK_FALSE(queue.next_until(std::chrono::system_clock::now() - 1s));
    CHECK_FALSE(queue.next_until(clock::time_point::min()));
    for (const auto time : {deadline, clock::time_point::max()}) {
        bus.publish("a");
        CHECK(queue.next_until(time));
    }
}

TEST_CASE("a bus with work outstanding ends at once, and its requests with an error")
{
    const auto begin = std::chrono::steady_clock::now();
    std::future<evbus::event> reply;
    {
        server server;
        const auto bus = connected(server);
        const auto sub = bus.subscribe("ask", [](const evbus::event &) {});
        sub.wait(10s);
        server.stop();
        reply = bus.request_async(evbus::event("ask"));
        for (int i = 0; i < 1000; i++)
            bus.publish("task", "1");
        const auto late = error_of([&bus] { bus.close(10ms); });
        CHECK(late.code() == EVBUS_ETIMEDOUT);
        CHECK(std::string(late.what()).find("call again, or destroy the bus") != std::string::npos);
    }
    CHECK(error_of([&reply] { reply.get(); }).code() == EVBUS_ECLOSED);
    CHECK(std::chrono::steady_clock::now() - begin < 10s);
}

TEST_CASE("health and statistics are JSON")
{
    const auto bus = local();
    CHECK(bus.ready());
    CHECK(bus.health_json().front() == '{');
    CHECK(bus.stats_json().back() == '}');
}

TEST_CASE("a correlation guard restores the previous id")
{
    // An inherited id would look like the thread's.
    evbus::bus bus(evbus::settings{{"bus.mode", "local-only"}, {"correlation.inherit", "no"}});
    std::vector<std::string> seen;
    const auto record = bus.subscribe("out", "deliver=inline", [&](const evbus::event &event) {
        seen.emplace_back(event.correlation() == event.id() ? "none" : event.correlation());
    });
    const auto forward = bus.subscribe("in", "deliver=inline", [&](const evbus::event &) {
        {
            const evbus::correlation_guard guard("handler");
            bus.publish("out");
        }
        CHECK(evbus::thread_correlation() == "outer"); // of the event
        bus.publish("out");
    });
    {
        const evbus::correlation_guard outer("outer");
        {
            const evbus::correlation_guard inner("inner");
            bus.publish("out");
        }
        CHECK(error_of([] { const evbus::correlation_guard empty(""); }).code() == EVBUS_EINVAL);
        bus.publish("out");
        bus.publish("in");
    }
    CHECK(!evbus::thread_correlation());
    CHECK(seen == std::vector<std::string>{"inner", "outer", "handler", "none"});
}

TEST_CASE("messages name the functions of the header")
{
    const auto error = error_of([] { evbus::event("plain").ack(); });
    CHECK(std::string(error.what()).rfind("ack: ", 0) == 0);
}

TEST_CASE("no error shows a password")
{
    for (const std::string url : {
             "redis://user:canary@127.0.0.1:1",
             "rediss://:canary@127.0.0.1:1",
             "redis://127.0.0.1:1?password=canary",
             "user:canary@127.0.0.1:1",
             "\"redis://user:canary@127.0.0.1:1\"",
         })
        for (const auto &value : {url, url + '\0'})
            for (const char *key :
                 {"redis.url", "redis.host", "redis.username", "tls.ca.file", url.c_str()}) {
                const auto open = [&] {
                    evbus::bus(evbus::settings{{key, value}, {"bus.mode", "local-only"}});
                };
                const std::string message = error_of(open).what();
                CHECK_MESSAGE(message.find("canary") == message.npos, message);
            }
}

TEST_CASE("an event takes the system clock's time")
{
    const auto now = std::chrono::system_clock::now();
    CHECK(evbus::event("a").set_time(now).time() ==
          std::chrono::floor<std::chrono::microseconds>(now));
}

TEST_CASE("a delay beyond the library's range is refused")
{
    const auto is_too_long = [](std::chrono::hours delay) {
        const evbus::error error = error_of([delay] { evbus::event("a").postpone(delay); });
        return std::string_view(error.what()).find("24.8 days") != std::string_view::npos;
    };
    CHECK(!is_too_long(24 * 24h));
    CHECK(is_too_long(25 * 24h));
}

TEST_CASE("a deadline that has passed times out")
{
    evbus::bus bus(evbus::settings{{"bus.mode", "local-only"}});
    const evbus::queue queue(bus);
    const auto subscription = queue.subscribe("a");
    for (const auto left : {-1ms, -250ms}) {
        CHECK(!queue.next(left));
        CHECK(error_of([&] { bus.request(evbus::event("a"), left); }).code() == EVBUS_ETIMEDOUT);
    }

    std::thread publisher([&bus] {
        std::this_thread::sleep_for(50ms);
        bus.publish("a", "1");
    });
    CHECK(queue.next(evbus::forever));
    publisher.join();
}

TEST_CASE("a delivery report has the outcome and the receivers")
{
    const server server;
    const evbus::event event("task");
    const auto report = connected(server).publish_report(event).get();
    CHECK(report.outcome == EVBUS_ACKED);
    CHECK(report.receivers == 0);
    CHECK(event.position());

    const auto bus = local();
    CHECK(bus.publish_report(evbus::event("task"), EVBUS_LOCAL_ONLY).get().outcome ==
          EVBUS_LOCAL_DONE);
    CHECK(error_of([&] { (void)bus.publish_report(event, EVBUS_LOCAL_ONLY); }).code() ==
          EVBUS_EINVAL);
}

TEST_CASE("the destructor sends the outbox")
{
    const server server;
    const evbus::settings settings{{"redis.url", server.url()}, {"close.timeout", "1m"}};
    auto report = evbus::bus(settings).publish_report(evbus::event("task"));
    CHECK(report.get().outcome == EVBUS_ACKED);
}

// An event in the outbox file may still be published by the next process.
TEST_CASE("a delivery report tells a failure from an unknown outcome")
{
    server server;
    server.stop();
    for (const int outcome : {EVBUS_FAILED, EVBUS_UNKNOWN}) {
        evbus::settings settings{
            {"redis.url", server.url()}, {"outbox.bytes", "1MiB"}, {"close.timeout", "50ms"}};
        if (outcome == EVBUS_UNKNOWN)
            settings["outbox.file"] = server.folder() / "outbox";
        auto report = evbus::bus(settings).publish_report(evbus::event("task"));

        try {
            report.get();
            FAIL("the report is a success");
        } catch (const evbus::delivery_error &error) {
            CHECK(error.outcome() == outcome);
            CHECK(error.code() == EVBUS_ECLOSED);
        }
    }
}

TEST_CASE("a logger may throw, and can be removed")
{
    static std::atomic_int lines{0};
    CHECK(error_of([] { evbus::set_log(99, nullptr); }).code() == EVBUS_EINVAL);
    evbus::set_log(EVBUS_LOG_INFO, [](int level, std::string_view line) {
        lines += level == EVBUS_LOG_INFO && line == "logged: closed";
        throw std::runtime_error("the disk is full");
    });
    const evbus::settings settings{{"bus.name", "logged"}};
    evbus::bus(settings).close(30s);
    CHECK(lines == 1);

    evbus::set_log(EVBUS_LOG_INFO, nullptr);
    evbus::bus(settings).close(30s);
    CHECK(lines == 1);
}
