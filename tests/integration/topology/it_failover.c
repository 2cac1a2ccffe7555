/* it_failover.c - events around real failovers: each one that a master has acknowledged reaches the
 * other bus once and in order, also those that its replicas never had. Then the history has it, too:
 * a subscriber that was away would read it there. */
#include "harness/bus.h"
#include "harness/must.h"
#include "harness/sentinel.h"
#include "harness/soon.h"
#include "harness/suite.h"
#include "harness/traffic.h"
#include "harness/until.h"
#include <stdio.h>

enum { PACE_US = 2000 };

static struct sentinels all;
static evbus *from, *to;
static struct traffic *traffic;
static struct recorder recorder;

/* A queue that is full from the start, and that nothing empties before hurry(): it reads the history
 * for itself. What it has not read when the master dies comes when the publisher has sent it again. */
static struct {
    evbus_queue *queue;
    evbus_sub *sub;
    pthread_t thread;
    bool pulled;
    struct recorder got;
} slow;

static void *pull(void *user)
{
    evbus_event *events[32];
    int count;
    (void)user;
    while ((count = evbus_queue_next_many(slow.queue, 1000, events, NULL, 32)) >= 0)
        for (int i = 0; i < count; i++) {
            recorder_handle(slow.sub, events[i], &slow.got);
            evbus_event_unref(events[i]);
        }
    return NULL;
}

static void hurry(void)
{
    if (!slow.pulled)
        ck_assert_int_eq(pthread_create(&slow.thread, NULL, pull, NULL), 0);
    slow.pulled = true;
}

static void begin_slow(void)
{
    recorder_init(&slow.got);
    slow.pulled = false;
    slow.queue = evbus_queue_open(to, "size=100");
    slow.sub = evbus_queue_subscribe(slow.queue, "traffic.*", NULL, 0);
    ck_assert_ptr_nonnull(slow.sub);
    must_confirm(slow.sub);
}

static void end_slow(int64_t sum, const int *published)
{
    struct wait wait = wait_for(SOON);
    hurry();
    while (recorder_received(&slow.got) < sum && wait_more(&wait))
        ;
    recorder_expect_perfect(&slow.got, "a slow queue", TRAFFIC_THREADS, published);
    evbus_close(to, suite_patience(SOON));
    pthread_join(slow.thread, NULL);
    evbus_unsubscribe(slow.sub);
    evbus_queue_free(slow.queue);
    recorder_fini(&slow.got);
}

/* The publisher's failover.window; NULL: the default. */
static void begin(const char *window)
{
    sentinels_start(&all, NULL);
    from = bus_with("sentinel.hosts", all.hosts, window ? "failover.window" : NULL, window, NULL);
    to =
        bus_with("sentinel.hosts", all.hosts, "queue.size", "1000000", "queue.bytes", "1GiB", NULL);
    expect_connected(from, SOON);
    expect_connected(to, SOON);
    recorder_init(&recorder);
    must_subscribe(to, "traffic.*", NULL, recorder_handle, &recorder);
    begin_slow();
    traffic = traffic_start(from, PACE_US);
}

static void let_be_acked(int events)
{
    expect_stat(from, "acked", evbus_stat(from, "acked") + events, SOON);
}

/* Redis may have stored earlier events long before their acknowledgements are counted. */
static void let_new_ones_be_acked(int events)
{
    expect_stat(from, "acked", evbus_stat(from, "published_redis") + events, SOON);
}

static struct server *await_another(const struct server *old)
{
    struct wait wait = wait_for(SOON);
    struct server *now = NULL;
    while ((!now || now == old) && wait_more(&wait))
        now = sentinels_master(&all, 0);
    ck_assert(now && now != old);
    return now;
}

static void expect_history(const char *what, int64_t sum, const int *published)
{
    struct recorder late;
    evbus *bus =
        bus_with("sentinel.hosts", all.hosts, "queue.size", "1000000", "queue.bytes", "1GiB", NULL);
    struct wait wait = wait_for(SOON);
    recorder_init(&late);
    bus_subscribe(bus, "traffic.*", "from=all", recorder_handle, &late);
    while (recorder_received(&late) < sum && wait_more(&wait))
        ;
    recorder_expect_perfect(&late, what, TRAFFIC_THREADS, published);
    bus_end(bus);
    recorder_fini(&late);
}

static void end(const char *what)
{
    int published[TRAFFIC_THREADS];
    traffic_stop(traffic);
    traffic_expect_even(traffic, what);
    int64_t sum = 0;
    for (int i = 0; i < TRAFFIC_THREADS; i++)
        sum += published[i] = atomic_load(&traffic->threads[i].published);
    struct wait wait = wait_for(SOON);
    while (recorder_received(&recorder) < sum && wait_more(&wait))
        ;
    printf("figure: %s: %lld events, resent %lld, failovers %lld, gaps %lld\n", what,
           (long long)sum, (long long)evbus_stat(from, "resent"),
           (long long)evbus_stat(from, "failovers"), (long long)evbus_stat(to, "gaps"));
    recorder_expect_perfect(&recorder, what, TRAFFIC_THREADS, published);
    expect_history("its history", sum, published);
    end_slow(sum, published);
    traffic_free(traffic);
    bus_end(from);
    bus_end(to);
    recorder_fini(&recorder);
    sentinels_end(&all);
}

START_TEST(one_after_the_other)
{
    begin(NULL);
    struct server *master = all.data[0], *next;
    let_be_acked(300);
    sentinels_fail_over(&all);
    next = await_another(master);
    let_be_acked(300);
    sentinels_detect_failures(&all, 500);
    server_stop(next);
    master = await_another(next);
    server_continue(next);
    let_be_acked(300);
    server_kill(master);
    await_another(master);
    let_be_acked(300);
    end("failovers by command, SIGSTOP and kill -9");
}
END_TEST

/* The replicas sleep while the master acknowledges events, and it is gone when they wake up. */
START_TEST(what_the_replicas_lack)
{
    begin("60s");
    let_be_acked(300);
    server_stop(all.data[1]);
    server_stop(all.data[2]);
    server_command(all.data[0], "CLIENT KILL TYPE replica");
    let_new_ones_be_acked(300);
    server_kill(all.data[0]);
    hurry();
    server_continue(all.data[1]);
    server_continue(all.data[2]);
    sentinels_fail_over(&all);
    await_another(all.data[0]);
    let_be_acked(300);
    ck_assert_int_ge(evbus_stat(from, "resent"), 200);
    end("a master that kept events to itself");
}
END_TEST

/* Some of what it acknowledged reached no replica. Until the Sentinels act, its silence lasts longer
 * than failover.window, with connections that seem to be fine. */
START_TEST(a_long_silence)
{
    begin(NULL);
    let_be_acked(300);
    server_stop(all.data[1]);
    server_stop(all.data[2]);
    server_command(all.data[0], "CLIENT KILL TYPE replica");
    let_new_ones_be_acked(300);
    sentinels_detect_failures(&all, 5000);
    server_stop(all.data[0]);
    hurry();
    server_continue(all.data[1]);
    server_continue(all.data[2]);
    await_another(all.data[0]);
    let_be_acked(300);
    ck_assert_int_ge(evbus_stat(from, "resent"), 200);
    end("a master that is silent for long");
}
END_TEST

/* The connection breaks, and comes back to the same master, before that dies. */
START_TEST(a_break_before_it)
{
    begin(NULL);
    let_be_acked(300);
    server_stop(all.data[1]);
    server_stop(all.data[2]);
    server_command(all.data[0], "CLIENT KILL TYPE replica");
    let_new_ones_be_acked(300);
    int64_t connects = evbus_stat(from, "connects");
    server_command(all.data[0], "CLIENT KILL TYPE normal");
    expect_stat(from, "connects", connects + 1, SOON);
    sentinels_detect_failures(&all, 500);
    server_kill(all.data[0]);
    hurry();
    server_continue(all.data[1]);
    server_continue(all.data[2]);
    await_another(all.data[0]);
    let_be_acked(300);
    end("a break before the failover");
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("failover");
    suite_add(suite, "one_after_the_other", one_after_the_other, 120);
    suite_add(suite, "what_the_replicas_lack", what_the_replicas_lack, 120);
    suite_add(suite, "a_long_silence", a_long_silence, 120);
    suite_add(suite, "a_break_before_it", a_break_before_it, 120);
    return suite_run(suite, argc, argv);
}
