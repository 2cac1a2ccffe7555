/* it_tool_memory.c - the log, the health report and the tool say what fills Redis. */
#include "harness/bus.h"
#include "harness/must.h"
#include "harness/program.h"
#include "harness/soon.h"
#include "harness/suite.h"
#include "harness/until.h"
#include <string.h>

#define LARGEST "the largest group without members is old, with 30 jobs"
#define DELETE  "evbus groups delete 'job.large' old"

enum { BYTES = 100000 };

static struct server *server;
static evbus *bus;
static atomic_int handled;

static evbus *open_bus(void)
{
    evbus *opened = server_bus(server, "redis.ping.interval", "100ms", NULL);
    expect_connected(opened, SOON);
    return opened;
}

static void set_up(void)
{
    server = server_start(NULL);
    program_set_patience();
    bus = open_bus();
    log_watch(bus);
}

static void tear_down(void)
{
    bus_end(bus);
    server_free(server);
}

static void subscribe_and_stop(const char *type, const char *options)
{
    evbus *stopped = open_bus();
    must_subscribe(stopped, type, options, handle_count, &handled);
    must_close(stopped);
}

static void publish(const char *type, int count, int bytes)
{
    static char data[BYTES + 1];
    memset(data, '1', (size_t)bytes);
    data[0] = data[bytes - 1] = '"';
    data[bytes] = '\0';
    for (int i = 0; i < count; i++)
        bus_publish(bus, type, data);
    must(evbus_flush(bus, suite_patience(SOON)) == 0);
}

/* The words end at the first null pointer. */
static struct program *run_tool(char *const words[static 4])
{
    char *argv[8] = {(char *)program_built("evbus"), "-s", server->socket};
    memcpy(argv + 3, words, 4 * sizeof *words);
    struct program *tool = program_start_tool(nullptr, argv);
    program_end(tool);
    return tool;
}

/* One group has more jobs, and one with a member has more bytes. */
START_TEST(full_redis_names_the_largest_group_without_members)
{
    subscribe_and_stop("job.large", "group=old");
    subscribe_and_stop("job.small", "group=many");
    must_subscribe(bus, "job.live", "group=paused", handle_count, &handled);
    must(evbus_group_pause(bus, "job.live", "paused", suite_patience(SOON)) == 1);
    publish("job.large", 30, BYTES);
    publish("job.small", 100, 10);
    publish("job.live", 40, BYTES);
    ck_assert_int_eq(server_command(server, "CONFIG SET maxmemory 4mb"), 0);

    EXPECT_SOON(log_count(LARGEST, DELETE) == 1);
    struct program *doctor = run_tool((char *[4]){"doctor"});
    ck_assert_msg(strstr(doctor->out, LARGEST) && strstr(doctor->out, DELETE), "%s", doctor->out);
    program_free(doctor);
    ck_assert_int_eq(log_count(LARGEST), 1);
}
END_TEST

/* The checkpoint has been unused for 13 days, and no event has its type. */
START_TEST(stopped_checkpoint_shows_what_it_keeps)
{
    publish("other", 30, BYTES);
    subscribe_and_stop("order", "durable=retired");
    publish("other", 30, BYTES);
    server_command(
        server, "EVAL %s 1 evbus:durable:{0}:retired",
        "local length, ends = redis.call('HGET', KEYS[1], 'lifetime'):match('(.*) (.*)') "
        "ends = string.format('%.0f', ends - 13 * 86400000) "
        "redis.call('HSET', KEYS[1], 'lifetime', length .. ' ' .. ends) "
        "redis.call('PEXPIREAT', KEYS[1], ends)");
    struct program *tool = run_tool((char *[4]){"durables"});
    ck_assert_msg(strstr(tool->err, "retired has no holder, and keeps about 3 MB"), "%s",
                  tool->err);
    program_free(tool);
}
END_TEST

static int reject(evbus_sub *, evbus_event *job, void *)
{
    return evbus_event_reject(job, "invalid");
}

START_TEST(retry_says_when_the_group_has_no_member)
{
    bool has_member = _i == 2;
    evbus *worker = open_bus();
    must_subscribe(worker, _i ? "job.*" : "job.a", "group=g", reject, nullptr);
    publish("job.a", 1, 10);
    expect_stat(worker, "group_dead", 1, SOON);
    if (!has_member)
        must(evbus_close(worker, suite_patience(SOON)) == 0);

    struct program *tool = run_tool((char *[4]){"dead", "retry", "--all", "--group=g"});
    ck_assert_int_eq(tool->status, 0);
    ck_assert_msg(!strstr(tool->err, "the group g has no member") == has_member, "%s", tool->err);
    program_free(tool);
    bus_end(worker);
}
END_TEST

static bool is_degraded(const evbus *checked)
{
    char *health = evbus_health_json(checked);
    bool found = strstr(health, "\"status\":\"degraded\"") && strstr(health, "has evicted keys");
    evbus_string_free(health);
    return found;
}

START_TEST(eviction_degrades_only_a_bus_whose_jobs_it_can_take)
{
    server_command(server, "CONFIG SET maxmemory 4mb");
    server_command(server, "CONFIG SET maxmemory-policy allkeys-lru");
    evbus *worker = open_bus();
    must_subscribe(worker, "job", "group=g", handle_count, &handled);
    ck_assert(!is_degraded(worker));

    server_command(server, "SETRANGE cache 5000000 x");
    EXPECT_SOON(is_degraded(worker));
    ck_assert(!is_degraded(bus));
    server_command(server, "CONFIG SET maxmemory-policy volatile-lru");
    EXPECT_SOON(!is_degraded(worker));
    bus_end(worker);
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("what fills Redis");
    suite_use_fixture(set_up, tear_down);
    suite_add(suite, nullptr, full_redis_names_the_largest_group_without_members, 120);
    suite_add(suite, nullptr, stopped_checkpoint_shows_what_it_keeps, 120);
    suite_add_loop(suite, nullptr, retry_says_when_the_group_has_no_member, 120, 3);
    suite_add(suite, nullptr, eviction_degrades_only_a_bus_whose_jobs_it_can_take, 120);
    return suite_run(suite, argc, argv);
}
