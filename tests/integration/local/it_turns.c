/* it_turns.c - slow handlers take turns: for scarce room, and for the loop. */
#include "harness/bus.h"
#include "harness/middle.h"
#include "harness/must.h"
#include "harness/soon.h"
#include "harness/suite.h"
#include "harness/until.h"
#include <stdio.h>
#include <stdlib.h>

static void subscribe(evbus *bus, const char *type, const char *options, evbus_event_fn handler,
                      void *user)
{
    must_subscribe(bus, type, options, handler, user);
}

static void publish_jobs(evbus *bus, int count)
{
    for (int job = 0; job < count; job++) {
        char number[16];
        snprintf(number, sizeof number, "%d", job);
        bus_publish(bus, "job", number);
    }
    ck_assert_int_eq(evbus_flush(bus, suite_patience(SOON)), 0);
}

/* ---- jobs that work, and then publish into room for 20 events that drains slowly ---- */

enum { JOBS = 12, OUTPUT_MAX = 40, WORK_US = 1000000, DRAIN_US = 30000, ITEM_BYTES = 16000 };
/* Each success allows two calls again. Both may lack room, but the next one runs singly. */
enum { RUNS_MOST = 3 * JOBS };

static const struct workload {
    const char *workers, *setting, *value;
    int flags, output;
} workloads[] = {
    {"2", "publish.wait", "1m", EVBUS_LOCAL_ONLY, 40},
    {"2", "outbox.full", "reject", 0, 16},
    {"2", "outbox.full", "drop-oldest", 0, 16},
};

static const struct workload *workload;
static atomic_int runs, received, duplicates, seen[JOBS * OUTPUT_MAX];

static int work_and_publish(evbus_sub *sub, evbus_event *job, void *bus)
{
    int first = atoi(evbus_event_data(job, NULL)) * OUTPUT_MAX, rc = 0;
    (void)sub;
    atomic_fetch_add(&runs, 1);
    nap_us(WORK_US);
    for (int n = first; n < first + workload->output && rc >= 0; n++) {
        char json[ITEM_BYTES + 64];
        int length = snprintf(json, sizeof json, "{\"n\":%d,\"text\":\"%*s\"}", n, ITEM_BYTES, "");
        evbus_event *item = evbus_event_new("item");
        ck_assert_int_eq(evbus_event_set_json(item, json, (size_t)length), 0);
        rc = evbus_publish_event(bus, item, workload->flags);
        evbus_event_unref(item);
    }
    return rc < 0 ? rc : 0;
}

static int receive(evbus_sub *sub, evbus_event *item, void *user)
{
    (void)sub, (void)user;
    if (workload->flags == EVBUS_LOCAL_ONLY)
        nap_us(DRAIN_US);
    bool is_new = atomic_fetch_add(&seen[atoi(evbus_event_field(item, "n"))], 1) == 0;
    atomic_fetch_add(is_new ? &received : &duplicates, 1);
    return 0;
}

START_TEST(slow_jobs_run_singly_after_a_shortage)
{
    workload = &workloads[_i];
    struct server *server = server_start(NULL);
    struct middle *link = middle_start();
    struct middle_act slow = {.path = server->socket, .forget = true, .pause_us = DRAIN_US};
    char url[64];
    middle_become(link, &slow, NULL);
    snprintf(url, sizeof url, "redis://127.0.0.1:%d", middle_port(link));
    bool is_local = workload->flags == EVBUS_LOCAL_ONLY;
    evbus *observer = server_bus(server, NULL);
    evbus *member =
        bus_with("redis.url", is_local ? server->url : url, "outbox.events", "20", "workers",
                 workload->workers, workload->setting, workload->value, NULL);
    if (is_local)
        subscribe(member, "item", "deliver=workers size=20", receive, NULL);
    else
        subscribe(observer, "item", NULL, receive, NULL);
    subscribe(member, "job", "group=g deliver=workers key=none retries=0", work_and_publish,
              member);
    publish_jobs(observer, JOBS);
    for (struct wait wait = wait_for(SOON); received < JOBS * workload->output;) {
        ck_assert_int_le(runs, RUNS_MOST);
        ck_assert_int_eq(evbus_stat(member, "group_dead"), 0);
        ck_assert(wait_more(&wait));
    }
    int rc = evbus_close(member, suite_patience(SOON));
    ck_assert_int_eq(rc, evbus_stat(member, "evicted") > 0 ? EVBUS_EFULL : 0);
    printf("workload %d: %d runs, %d duplicates\n", _i, runs, duplicates);
    ck_assert_int_le(runs, RUNS_MOST);
    bus_end(member);
    bus_end(observer);
    middle_free(link);
    server_free(server);
}
END_TEST

/* ---- two groups on one loop ---- */

static int count_slowly(evbus_sub *sub, evbus_event *job, void *count)
{
    nap_us(150000);
    return handle_count(sub, job, count);
}

static int count_quickly(evbus_sub *sub, evbus_event *job, void *count)
{
    nap_us(1000);
    return handle_count(sub, job, count);
}

/* With this history, the copy allows its member 50 ms between two replies. */
START_TEST(copying_group_runs_beside_a_slow_handler)
{
    enum { WARM_UP = 16, COPIED = 10, SLOW_MAX = 100 };
    static atomic_int slow, copied;
    struct server *server = server_start(NULL);
    evbus *publisher = server_bus(server, "history.max.bytes", "8MiB", NULL);
    evbus *member = server_bus(server, "history.max.bytes", "8MiB", NULL);
    subscribe(member, "job", "group=mail", count_slowly, &slow);
    publish_jobs(publisher, 5000);
    subscribe(member, "job", "group=index from=all", count_quickly, &copied);
    expect_count(&slow, slow + WARM_UP, SOON);
    int goal = copied + COPIED, slow_most = slow + SLOW_MAX;
    for (struct wait wait = wait_for(SOON); copied < goal;) {
        ck_assert_int_le(slow, slow_most);
        ck_assert(wait_more(&wait));
    }
    bus_end(member);
    bus_end(publisher);
    server_free(server);
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("turns");
    suite_add_loop(suite, "room", slow_jobs_run_singly_after_a_shortage, 120,
                   sizeof workloads / sizeof *workloads);
    suite_add(suite, "copy", copying_group_runs_beside_a_slow_handler, 120);
    return suite_run(suite, argc, argv);
}
