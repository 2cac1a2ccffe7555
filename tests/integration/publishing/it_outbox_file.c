/*
 * it_outbox_file.c - outbox.file: a publisher is killed again and again, and Redis is away half of the
 * time; all that publishing had accepted arrives once and in order. EVB_TEST_KILLS: how often, 20 by
 * default. The publisher is this program, called as "it_outbox_file publish SOCKET FILE COUNTERS".
 */
#include "harness/bus.h"
#include "harness/child.h"
#include "harness/recorder.h"
#include "harness/soon.h"
#include "harness/suite.h"
#include "harness/until.h"
#include <fcntl.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

enum { PAUSE_US = 200, KILLS_MAX = 10000 };

struct counters { /* in a file that both processes map */
    _Atomic int begun, accepted;
};

static struct counters *map_counters(const char *path)
{
    int fd = open(path, O_RDWR | O_CREAT | O_CLOEXEC, 0600);
    if (fd < 0 || ftruncate(fd, sizeof(struct counters)) != 0)
        abort();
    void *map = mmap(NULL, sizeof(struct counters), PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);
    if (map == MAP_FAILED)
        abort();
    close(fd);
    return map;
}

/* ---- the publisher ---- */

static int publish_until_killed(char **words)
{
    struct counters *counters = map_counters(words[4]);
    evbus_config *config = patient_config();
    evbus_config_set(config, "redis.path", words[2]);
    evbus_config_set(config, "outbox.file", words[3]);
    evbus_config_set(config, "outbox.full", "reject");
    evbus_config_set(config, "reconnect.backoff.max", "50ms");
    evbus *bus = evbus_open(config);
    if (!bus) {
        fprintf(stderr, "%s\n", evbus_last_error());
        return 1;
    }
    puts("ready");
    fflush(stdout);
    for (;;) {
        int number = atomic_fetch_add(&counters->begun, 1) + 1;
        while (publish_numbered(bus, "t", 0, number) < 0)
            usleep(PAUSE_US);
        atomic_store(&counters->accepted, number);
        usleep(PAUSE_US);
    }
}

/* ---- the test ---- */

static struct server *server;
static struct recorder seen;
static char file[200], counter_file[200];

static void start_publisher(struct child *child)
{
    const char *const words[] = {"/proc/self/exe", "publish", server->socket, file,
                                 counter_file,     NULL};
    child_start(child, words);
    const char *line = child_line(child);
    ck_assert_msg(line && !strcmp(line, "ready"), "the publisher does not start");
}

/* Numbers whose publish had not returned: each may have been accepted or not. */
static int in_doubt[KILLS_MAX], doubts;

static bool is_in_doubt(int number)
{
    for (int i = 0; i < doubts; i++)
        if (in_doubt[i] == number)
            return true;
    return false;
}

static bool all_there(int last)
{
    for (int n = last; n > 0; n--)
        if (!recorder_has(&seen, 0, n) && !is_in_doubt(n))
            return false;
    return true;
}

START_TEST(killed_again_and_again)
{
    struct child child;
    int kills = suite_number("EVB_TEST_KILLS", 1, KILLS_MAX, suite_scaled(20)), lost = 0;
    unsigned seed = suite_seed("it_outbox_file");
    snprintf(file, sizeof file, "%s/outbox", suite_folder());
    snprintf(counter_file, sizeof counter_file, "%s/counters", suite_folder());
    struct counters *counters = map_counters(counter_file);
    server = server_start("appendonly yes\nappendfsync always\n");
    recorder_init(&seen);
    evbus *to = server_bus(server, "reconnect.backoff.max", "50ms", NULL);
    bus_subscribe(to, "t", "size=1000000", recorder_handle, &seen);
    expect_connected(to, SOON);
    for (int i = 0; i < kills; i++) {
        if (i % 4 == 1)
            server_kill_between_writes(server);
        if (i % 4 == 3)
            server_run(server);
        start_publisher(&child);
        nap_us(1000 + rand_r(&seed) % 60000);
        child_kill(&child);
        int begun = atomic_load(&counters->begun);
        if (begun > atomic_load(&counters->accepted))
            in_doubt[doubts++] = begun;
    }
    if (!server->pid)
        server_run(server);
    start_publisher(&child);
    int last = atomic_load(&counters->accepted);
    for (struct wait w = wait_for(SOON); !all_there(last) && wait_more(&w);)
        continue;
    child_kill(&child);
    for (int n = 1; n <= last; n++)
        lost += !recorder_has(&seen, 0, n) && !is_in_doubt(n);
    printf("figure: %d kills: accepted=%d in_doubt=%d lost=%d doubled=%ld reordered=%ld\n", kills,
           last, doubts, lost, seen.doubled, seen.reordered);
    ck_assert_int_eq(lost, 0);
    ck_assert_int_eq(seen.doubled, 0);
    ck_assert_int_eq(seen.reordered, 0);
    bus_end(to);
    server_free(server);
    recorder_fini(&seen);
}
END_TEST

/* A bus that is closed in an outage leaves its events to the next one, and says so. */
static void on_report(evbus_event *event, int outcome, int error, int64_t receivers, void *user)
{
    (void)event;
    (void)receivers;
    ck_assert_int_eq(outcome, EVBUS_UNKNOWN);
    ck_assert_int_eq(error, EVBUS_ECLOSED);
    ck_assert_ptr_nonnull(strstr(evbus_last_error(), "outbox.file"));
    ++*(int *)user;
}

START_TEST(closed_in_an_outage)
{
    int reports = 0, last = 100;
    snprintf(file, sizeof file, "%s/closed-%d", suite_folder(), _i);
    server = server_plan(false, NULL);
    recorder_init(&seen);
    evbus *from = server_bus(server, "outbox.file", file, "outbox.sync", _i ? "always" : "none",
                             "outbox.age", "1ms", NULL);
    for (int n = 1; n <= last; n++) {
        evbus_event *event = event_numbered("t", 0, n, 10);
        ck_assert_int_eq(evbus_publish_report(from, event, 0, on_report, &reports) &
                             EVBUS_SENT_OUTBOX,
                         EVBUS_SENT_OUTBOX);
        evbus_event_unref(event);
    }
    nap_us(50000);
    bus_end(from);
    ck_assert_int_eq(reports, last);
    server_run(server);
    evbus *to = server_bus(server, NULL);
    bus_subscribe(to, "t", NULL, recorder_handle, &seen);
    expect_connected(to, SOON);
    from = server_bus(server, "outbox.file", file, NULL);
    ck_assert_int_gt(publish_numbered(from, "t", 0, ++last), 0); /* behind them */
    for (struct wait w = wait_for(SOON); recorder_received(&seen) < last && wait_more(&w);)
        continue;
    recorder_expect_perfect(&seen, "the next one", 1, &last);
    ck_assert_int_eq(evbus_flush(from, SOON), 0);
    bus_end(from);
    from = server_bus(server, "outbox.file", file, NULL);
    ck_assert_int_eq(evbus_stat(from, "outbox_events"), 0);
    bus_end(from);
    bus_end(to);
    server_free(server);
    recorder_fini(&seen);
}
END_TEST

/* Redis has never heard of it when its process ends. */
START_TEST(published_later)
{
    int last = 3;
    snprintf(file, sizeof file, "%s/later", suite_folder());
    server = server_plan(false, NULL);
    recorder_init(&seen);
    evbus *from = server_bus(server, "outbox.file", file, NULL);
    for (int n = 1; n <= last; n++) {
        evbus_event *event = event_numbered("t", 0, n, 10);
        ck_assert_int_eq(evbus_event_set_delay(event, n == last ? 0 : 20 + n), 0);
        ck_assert_int_gt(evbus_publish_event(from, event, 0), 0);
        evbus_event_unref(event);
    }
    bus_end(from);
    server_run(server);
    evbus *to = server_bus(server, "redis.ping.interval", "1m", NULL); /* it does not look again */
    bus_subscribe(to, "t", NULL, recorder_handle, &seen);
    expect_connected(to, SOON);
    server_stop(server); /* the events are overdue when the bus connects */
    from = server_bus(server, "outbox.file", file, "redis.ping.interval", "1m", NULL);
    ck_assert_int_eq(evbus_wait_connected(from, 50), EVBUS_ETIMEDOUT);
    server_continue(server);
    for (struct wait w = wait_for(5000); recorder_received(&seen) < last && wait_more(&w);)
        continue;
    ck_assert_int_eq(recorder_lost(&seen, 0, last), 0);
    ck_assert_int_eq(seen.doubled, 0);
    ck_assert_int_eq(evbus_flush(from, SOON), 0); /* it may be the bus that published them */
    ck_assert_int_eq(evbus_stat(from, "outbox_events"), 0);
    bus_end(from);
    bus_end(to);
    server_free(server);
    recorder_fini(&seen);
}
END_TEST

START_TEST(refused_with_a_sentence)
{
    static const struct {
        const char *key, *value, *path, *why;
    } rows[] = {{"outbox.full", "off", "x", "remove one of them"},
                {"outbox.age", "1s", "no/such/folder", "No such file"},
                {"outbox.age", "1s", "no-such-directory/", "create it first"}};
    server = server_plan(false, NULL);
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        snprintf(file, sizeof file, "%s/%s", suite_folder(), rows[i].path);
        evbus_config *config =
            server_config(server, "outbox.file", file, rows[i].key, rows[i].value, NULL);
        ck_assert_ptr_null(evbus_open(config));
        ck_assert_msg(strstr(evbus_last_error(), "outbox.file") != NULL, "%s", evbus_last_error());
        evbus_config_free(config);
    }
    snprintf(file, sizeof file, "%s/shared", suite_folder());
    evbus *first = server_bus(server, "outbox.file", file, NULL);
    evbus_config *config = server_config(server, "outbox.file", file, NULL);
    ck_assert_ptr_null(evbus_open(config));
    ck_assert_ptr_nonnull(strstr(evbus_last_error(), "another bus is using it"));
    evbus_config_free(config);
    bus_end(first);
    server_free(server);
}
END_TEST

START_TEST(close_releases_the_file)
{
    evbus *buses[3];
    server = server_plan(false, NULL);
    snprintf(file, sizeof file, "%s/released", suite_folder());
    for (int i = 0; i < 3; i++) {
        buses[i] = server_bus(server, "outbox.file", file, "outbox.bytes", "4MiB", NULL);
        ck_assert_int_ge(evbus_publish(buses[i], "job", "1"), 0);
        ck_assert_int_eq(evbus_close(buses[i], suite_patience(30000)), 0);
    }
    for (int i = 2; i >= 0; i--) /* none may overwrite what its successor has written */
        bus_end(buses[i]);
    evbus *last = server_bus(server, "outbox.file", file, "outbox.bytes", "4MiB", NULL);
    expect_stat(last, "outbox_events", 3, 30000);
    bus_end(last);
    server_free(server);
}
END_TEST

int main(int argc, char **argv)
{
    if (argc == 5 && !strcmp(argv[1], "publish"))
        return publish_until_killed(argv);
    Suite *suite = suite_create("outbox file");
    suite_add(suite, "killed_again_and_again", killed_again_and_again, 3600);
    suite_add_loop(suite, NULL, closed_in_an_outage, 60, 2);
    suite_add(suite, "close_releases_the_file", close_releases_the_file, 60);
    suite_add(suite, "published_later", published_later, 60);
    suite_add(suite, "refused_with_a_sentence", refused_with_a_sentence, 60);
    return suite_run(suite, argc, argv);
}
