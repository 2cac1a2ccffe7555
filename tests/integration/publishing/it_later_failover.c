/* it_later_failover.c - delayed events while publishers are killed and the master fails over: each
 * one that Redis has acknowledged, and a replica has, is delivered once, and in time if there is a
 * master then. EVB_TEST_LATER=100000: so many, over a minute. */
#include "harness/bus.h"
#include "harness/child.h"
#include "harness/recorder.h"
#include "harness/sentinel.h"
#include "harness/soon.h"
#include "harness/suite.h"
#include "harness/until.h"
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

enum { MOST = 200000, PUBLISHERS = 4 };

/* A file that publishers write and the test reads: it tells what they knew when they were killed. */
struct book {
    atomic_int acked;            /* in sum */
    atomic_uchar is_acked[MOST]; /* by number */
};

static struct book *open_book(const char *path)
{
    int fd = open(path, O_RDWR | O_CREAT | O_CLOEXEC, 0600);
    if (fd < 0 || ftruncate(fd, sizeof(struct book)) != 0)
        return NULL;
    struct book *book = mmap(NULL, sizeof(struct book), PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);
    close(fd);
    return book == MAP_FAILED ? NULL : book;
}

/* ---- a publisher, in a process of its own ---- */

static void on_report(evbus_event *event, int outcome, int error, int64_t receivers, void *user)
{
    struct book *book = user;
    (void)error;
    (void)receivers;
    if (outcome != EVBUS_ACKED)
        return;
    atomic_store(&book->is_acked[event_number(event)], 1);
    atomic_fetch_add(&book->acked, 1);
}

/* Words: the book, the Sentinels, first number, last number, when the first one is due (Unix time in
 * us), the time between two of them (us), how far each may be off (us), a seed. */
static int publish_all(char **word)
{
    struct book *book = open_book(word[0]);
    int first = atoi(word[2]), last = atoi(word[3]);
    int64_t from_us = strtoll(word[4], NULL, 10), step_us = strtoll(word[5], NULL, 10);
    int off_us = atoi(word[6]);
    unsigned seed = (unsigned)strtoul(word[7], NULL, 10);
    evbus_config *config = evbus_config_new();
    evbus_config_set(config, "sentinel.hosts", word[1]);
    evbus_config_set(config, "publish.replicas", "1");
    evbus *bus = evbus_open(config);
    if (!book || evbus_wait_connected(bus, SOON) != 0)
        return EXIT_FAILURE;
    for (int n = first; n <= last; n += PUBLISHERS) {
        char json[40];
        int length = snprintf(json, sizeof json, "{\"p\":0,\"n\":%d}", n);
        evbus_event *event = evbus_event_new("t");
        evbus_event_set_json(event, json, (size_t)length);
        evbus_event_set_due_us(event, from_us + n * step_us + rand_r(&seed) % off_us);
        if (evbus_publish_report(bus, event, 0, on_report, book) < 0)
            return EXIT_FAILURE;
        evbus_event_unref(event);
    }
    evbus_flush(bus, SOON);
    puts("published");
    fflush(stdout);
    return pause(); /* until it is killed */
}

/* ---- the test ---- */

static struct recorder seen;
static int64_t due_us[MOST], came_us[MOST]; /* by number; Unix time */
static _Atomic int64_t last_late_us;

static int note(evbus_sub *sub, evbus_event *event, void *user)
{
    int publisher, n;
    if (event_numbers(event, &publisher, &n) && publisher == 0 && !came_us[n]) {
        due_us[n] = evbus_event_time_us(event);
        came_us[n] = now_wall_us();
        atomic_store(&last_late_us, came_us[n] - due_us[n]);
    }
    return recorder_handle(sub, event, user);
}

static void start_publisher(struct child *child, const struct sentinels *all, const char *path,
                            const long long number[6])
{
    char text[6][32];
    for (int i = 0; i < 6; i++)
        snprintf(text[i], sizeof text[i], "%lld", number[i]);
    child_start(child,
                (const char *const[]){"/proc/self/exe", "publisher", path, all->hosts, text[0],
                                      text[1], text[2], text[3], text[4], text[5], NULL});
}

/* Returns when all have published, but for the first one: that is killed on its way. */
static struct book *publish(struct child child[PUBLISHERS], const struct sentinels *all, int count,
                            int first_ms, int spread_ms)
{
    char path[100];
    snprintf(path, sizeof path, "%s/book", suite_folder());
    struct book *book = open_book(path);
    ck_assert_ptr_nonnull(book);
    long long from_us = now_wall_us() + first_ms * INT64_C(1000);
    long long step_us = spread_ms * INT64_C(1000) / count, seed = suite_seed("it_later_failover");
    for (int i = 0; i < PUBLISHERS; i++)
        start_publisher(&child[i], all, path,
                        (long long[]){i + 1, count, from_us, step_us, 10 * step_us, seed + i});
    for (struct wait w = wait_for(SOON); atomic_load(&book->acked) < count / 4 && wait_more(&w);)
        continue;
    child_kill(&child[0]);
    for (int i = 1; i < PUBLISHERS; i++)
        ck_assert_ptr_nonnull(child_line(&child[i]));
    return book;
}

static void await(long count, int ms)
{
    for (struct wait w = wait_for(ms); recorder_received(&seen) < count && wait_more(&w);)
        continue;
    ck_assert_int_ge(recorder_received(&seen), count);
}

static bool has_none_left(void *all)
{
    struct server *master = sentinels_master(all, 0);
    return master && server_command(master, "ZCARD evbus:later:{0}") == 0 &&
           server_command(master, "XLEN evbus:later:{0}:taken") == 0;
}

/* The events that had to wait for a master are published. After a slow failover, that is all. */
static bool has_caught_up(void *all)
{
    return atomic_load(&last_late_us) < 50000 || has_none_left(all);
}

/* After the master was killed. */
static void fail_over(struct sentinels *all, evbus *bus)
{
    expect_mode(bus, EVBUS_MODE_DEGRADED, SOON);
    sentinels_fail_over(all);
    expect_connected(bus, SOON);
}

/* What goes through Redis then comes behind all others. */
static void await_the_last(evbus *bus, struct sentinels *all, int ms)
{
    ck_assert(until(has_none_left, all, ms));
    evbus_event *last = event_numbered("t", 1, 1, 0);
    ck_assert_int_gt(evbus_publish_event(bus, last, EVBUS_REDIS_ONLY), 0);
    evbus_event_unref(last);
    for (struct wait w = wait_for(ms); !recorder_has(&seen, 1, 1) && wait_more(&w);)
        continue;
    ck_assert(recorder_has(&seen, 1, 1));
}

static int by_value(const void *a, const void *b)
{
    int64_t x = *(const int64_t *)a, y = *(const int64_t *)b;
    return x < y ? -1 : x > y;
}

static double p99_ms(int64_t *late_us, int count)
{
    qsort(late_us, (size_t)count, sizeof *late_us, by_value);
    return count ? (double)late_us[count * 99 / 100] / 1000 : 0;
}

/* How late they were; those due while there was no master, or when its successor had just come and
 * had them all to give out, after it had come. On a busy machine, the first events fall due while
 * Redis is still storing the others, until `stored_us`: they are a backlog too. */
static void judge(const struct book *book, int count, int64_t stored_us, int64_t gone_us,
                  int64_t back_us)
{
    static int64_t late_us[MOST], waited_us[MOST];
    int lost = 0, early = 0, late = 0, waited = 0, acked = 0;
    int late_ms = suite_promise(50);
    int backlog_ms = suite_promise(1000); /* events that fall due meanwhile queue behind it */
    for (int n = 1; n <= count; n++) {
        acked += book->is_acked[n];
        lost += book->is_acked[n] && !came_us[n];
        if (!came_us[n])
            continue;
        early += came_us[n] < due_us[n] - 2000; /* the text has milliseconds */
        int64_t free_us = due_us[n] > gone_us - late_ms * INT64_C(1000) ? back_us : stored_us;
        if (due_us[n] < free_us + backlog_ms * INT64_C(1000))
            waited_us[waited++] = came_us[n] - (due_us[n] > free_us ? due_us[n] : free_us);
        else
            late_us[late++] = came_us[n] - due_us[n];
    }
    double p99 = p99_ms(late_us, late), after = p99_ms(waited_us, waited);
    printf("figure: %d delayed events, %d acknowledged: lost=%d doubled=%ld early=%d, late by %.1f "
           "ms (p99); %d had to wait, as in the %.1f s without a master: %.1f ms after it (p99)\n",
           count, acked, lost, seen.doubled, early, p99, waited, (double)(back_us - gone_us) / 1e6,
           after);
    ck_assert_int_eq(lost, 0);
    ck_assert_int_eq(seen.doubled, 0);
    ck_assert_int_eq(early, 0);
    ck_assert_double_lt(p99, late_ms);
    ck_assert_double_lt(after, backlog_ms);
}

START_TEST(killed_publishers_and_a_failover)
{
    int count = suite_number("EVB_TEST_LATER", 100, MOST / 4 * 3 - 1, 900) / 3 * PUBLISHERS;
    int first_ms = count > 20000 ? 15000 : 1500;
    int spread_ms = count > 20000 ? 60000 : 9000, ms = first_ms + spread_ms + SOON;
    struct sentinels all;
    struct child child[PUBLISHERS];
    sentinels_start(&all, NULL);
    recorder_init(&seen);
    evbus *to = bus_with("sentinel.hosts", all.hosts, "publish.replicas", "1", NULL);
    bus_subscribe(to, "t", "size=1000000", note, &seen);
    expect_connected(to, SOON);
    struct book *book = publish(child, &all, count, first_ms, spread_ms);
    int64_t stored_us = now_wall_us();
    evbus_event *own = evbus_event_new("own"); /* this bus looks after delayed events, too */
    ck_assert_int_eq(evbus_event_set_delay(own, 100), 0);
    ck_assert_int_gt(evbus_publish_event(to, own, 0), 0);
    evbus_event_unref(own);

    int acked = atomic_load(&book->acked);
    await(acked / 10, ms);
    child_kill(&child[1]);
    await(acked / 5, ms);
    int64_t gone_us = now_wall_us();
    server_kill(all.data[0]);
    fail_over(&all, to);
    int64_t back_us = now_wall_us();
    await(acked * 4 / 5, ms);
    ck_assert(until(has_caught_up, &all, ms));
    child_kill(&child[2]);
    await(acked * 9 / 10, ms);
    child_kill(&child[3]);
    await_the_last(to, &all, ms);
    judge(book, count, stored_us, gone_us, back_us);
    bus_end(to);
    recorder_fini(&seen);
    sentinels_end(&all);
    munmap(book, sizeof *book);
}
END_TEST

/* The replicas sleep when the events' time comes, and the master that knows it is gone when they wake
 * up. */
START_TEST(a_master_that_told_nobody)
{
    enum { COUNT = 50, DELAY_MS = 1500 };
    struct sentinels all;
    sentinels_start(&all, NULL);
    recorder_init(&seen);
    evbus *bus = bus_with("sentinel.hosts", all.hosts, "publish.replicas", "1", NULL);
    bus_subscribe(bus, "t", NULL, recorder_handle, &seen);
    expect_connected(bus, SOON);
    int64_t at_us = now_wall_us() + DELAY_MS * 1000;
    for (int n = 1; n <= COUNT; n++) {
        evbus_event *event = event_numbered("t", 0, n, 0);
        ck_assert_int_eq(evbus_event_set_due_us(event, at_us), 0);
        ck_assert_int_gt(evbus_publish_event(bus, event, 0), 0);
        evbus_event_unref(event);
    }
    ck_assert_int_eq(evbus_flush(bus, SOON), 0); /* a replica has them */
    server_stop(all.data[1]);
    server_stop(all.data[2]);
    server_command(all.data[0], "CLIENT KILL TYPE replica");
    while (now_wall_us() < at_us + 100000)
        nap_us(10000);
    server_kill(all.data[0]);
    server_continue(all.data[1]);
    server_continue(all.data[2]);
    fail_over(&all, bus);
    await(COUNT, SOON);
    await_the_last(bus, &all, SOON);
    bus_end(bus);
    ck_assert_int_eq(recorder_lost(&seen, 0, COUNT), 0);
    ck_assert_int_eq(seen.doubled, 0);
    recorder_fini(&seen);
    sentinels_end(&all);
}
END_TEST

int main(int argc, char **argv)
{
    if (argc == 10 && !strcmp(argv[1], "publisher"))
        return publish_all(argv + 2);
    Suite *suite = suite_create("delayed events and a failover");
    suite_add(suite, "killed_publishers_and_a_failover", killed_publishers_and_a_failover, 300);
    suite_add(suite, "a_master_that_told_nobody", a_master_that_told_nobody, 60);
    return suite_run(suite, argc, argv);
}
