/* test_replay.c - one subscription reads the history by itself: what it is refused at the door,
 * what comes to it and when, what is told where some of it is gone. A history in memory answers. */
#include "base/clock.h"
#include "base/list.h"
#include "fixtures/bus.h"
#include "harness/keeper.h"
#include <dlfcn.h>
#include <netdb.h>

static struct keeper *keeper;
static evbus_sub *sub, *gaps;
static char last_gap[1000];

static int last_seq; /* of the publisher's last event */

static void put(int count, bool heard)
{
    char text[200];
    while (count--) {
        snprintf(text, sizeof text,
                 "{\"node\":\"fedcba9876543210\",\"local\":true,\"seq\":%17d,\"eventId\":\"x%d\","
                 "\"type\":\"t\",\"version\":\"1.0\",\"data\":1}",
                 last_seq + 1, last_seq + 1);
        last_seq++;
        heard ? keeper_add(keeper, "evbus:events:t", text)
              : keeper_put(keeper, "evbus:events:t", text);
    }
}

static int on_t(evbus_sub *one, evbus_event *event, void *user)
{
    (void)one;
    (void)user;
    tell("%s%d ", evbus_event_origin(event) == EVBUS_ORIGIN_REPLAY ? "r" : "t",
         (int)event->position.n);
    return 0;
}

/* "gap:<cause>:<at most>:<pattern> " */
static int on_gap(evbus_sub *one, evbus_event *event, void *user)
{
    char cause[20];
    int count;
    const char *text = evbus_event_data(event, NULL);
    (void)one;
    (void)user;
    ck_assert_int_eq(
        sscanf(strstr(text, "\"count\""), "\"count\":%d,\"cause\":\"%19[a-z-]", &count, cause), 2);
    tell("gap:%s:%d%s ", cause, count, strstr(text, "\"pattern\":\"t\"") ? ":t" : "");
    snprintf(last_gap, sizeof last_gap, "%s", text);
    return 0;
}

static void begin(void)
{
    setup();
    keeper = keeper_start(server);
    bus = open_on(1, "reconnect.backoff", "1ms", "reconnect.backoff.max", "5ms", NULL);
    await_mode(EVBUS_MODE_HYBRID);
    gaps = evbus_subscribe(bus, "evbus.gap", "deliver=inline", on_gap, NULL);
}

static void end(void)
{
    evbus_unsubscribe(sub);
    evbus_unsubscribe(gaps);
    sub = NULL;
    evbus_free(bus);
    bus = NULL;
    turn();
    keeper_free(keeper);
    teardown();
}

static void hold(const char *options)
{
    sub = evbus_subscribe(bus, "t", options, on_t, NULL);
    ck_assert_msg(sub != NULL, "%s", evbus_last_error());
}

/* ---- the door ---- */

static const struct {
    const char *key, *value, *options;
    int error;
    const char *says;
} refusals[] = {
    {NULL, NULL, "from=yesterday", EVBUS_EINVAL, "subscription option from"},
    {NULL, NULL, "from=all scope=local", EVBUS_EINVAL, "from with scope=local"},
    {NULL, NULL, "durable=d scope=local", EVBUS_EINVAL, "durable with scope=local"},
    {"bus.mode", "local-only", "from=all", EVBUS_ENOTSUP, "from: this bus has no history"},
    {"bus.mode", "local-only", "durable=d", EVBUS_ENOTSUP, "durable: this bus has no history"},
    {"history.enabled", "no", "from=10m", EVBUS_ENOTSUP, "history.enabled"},
};

START_TEST(refused)
{
    evbus *other = refusals[_i].key ? open_on(1, refusals[_i].key, refusals[_i].value, NULL) : bus;
    ck_assert_ptr_null(evbus_subscribe(other, "t", refusals[_i].options, on_t, NULL));
    ck_assert_int_eq(evbus_last_code(), refusals[_i].error);
    ck_assert_msg(strstr(evbus_last_error(), refusals[_i].says) != NULL, "%s", evbus_last_error());
    if (other != bus)
        evbus_free(other);
}
END_TEST

/* ---- reading ---- */

static const struct {
    const char *from, *story;
} places[] = {
    {"from=all", "r1 r2 r3 t4 "}, {"from=1000002-2", "r3 t4 "},
    {"from=1000003-3", "t4 "},    {"from=1970-01-01T00:16:40.003Z", "r3 t4 "},
    {"from=now", "t4 "},
};

START_TEST(then_live)
{
    int live_state = 0;
    char fourth[] = "4 ";
    put(3, false);
    hold(places[_i].from);
    while (evbus_sub_wait(sub, 0) != live_state || (_i < 4 && !keeper_count(keeper, KEEPER_READ)))
        event_base_loop(base, EVLOOP_ONCE);
    run_for(base, 5);
    put(1, true);
    await(fourth);
    expect(places[_i].story);
}
END_TEST

static void put_two(void *unused)
{
    (void)unused;
    put(2, true);
}

/* They come with the page, as live events or within it: each once, in order. */
START_TEST(live_meanwhile)
{
    char fifth[] = "5 ";
    put(3, false);
    keeper_after(keeper, KEEPER_READ, put_two, NULL);
    hold("from=all");
    await(fifth);
    run_for(base, 5);
    int n = 0;
    for (char *rest, *word = strtok_r(story, " ", &rest); word; word = strtok_r(NULL, " ", &rest))
        ck_assert_int_eq(atoi(word + 1), ++n);
    ck_assert_int_eq(n, 5);
}
END_TEST

static bool is_full(void *queue)
{
    return evbus_queue_stat(queue, "queued") == 3;
}

static void pull_until(evbus_queue *queue, const char *word)
{
    evbus_event *event;
    for (int64_t end_ms = evb_clock_mono_ms() + suite_patience(10000); !is_told((void *)word);) {
        ck_assert_int_lt(evb_clock_mono_ms(), end_ms);
        turn();
        if (evbus_queue_next(queue, 0, &event, NULL) != 1)
            continue;
        on_t(sub, event, NULL);
        evbus_event_unref(event);
    }
}

static bool keeps_up(void *unused)
{
    (void)unused;
    return evbus_stat(bus, "history_lag_ms") == 0;
}

/* Into a small queue it reads as there is room, and nothing is dropped. */
START_TEST(no_more_than_has_room)
{
    char three_asked[] = " 1 + 3 ";
    put(10, false);
    evbus_queue *queue = evbus_queue_open(bus, "size=3");
    sub = evbus_queue_subscribe(queue, "t", "from=all", 0);
    ck_assert(run_until(base, is_full, queue, suite_patience(10000)));
    ck_assert_ptr_nonnull(strstr(keeper_last(keeper, KEEPER_READ), three_asked));
    ck_assert_int_eq(keeper_count(keeper, KEEPER_READ), 1);
    ck_assert_int_gt(evbus_stat(bus, "history_lag_ms"), 0);
    char *text = evbus_metrics_text(bus);
    ck_assert_ptr_nonnull(strstr(text, "pattern=\"t\"} "));
    evbus_string_free(text);
    pull_until(queue, "r10 ");
    expect("r1 r2 r3 r4 r5 r6 r7 r8 r9 r10 ");
    ck_assert(run_until(base, keeps_up, NULL, suite_patience(10000)));
    ck_assert_int_eq(evbus_queue_stat(queue, "dropped"), 0);
    evbus_queue_free(queue);
}
END_TEST

static void lose(int way)
{
    put(5, false);
    if (way == 0)
        keeper_trim(keeper, 2);
    else if (way == 1)
        keeper_delete(keeper);
    else if (way == 2)
        keeper_roll_back(keeper, 4);
    put(way == 1, false);
}

/* Gaps of one subscription bear its pattern. */
START_TEST(gaps_are_told)
{
    static const char *const want[] = {"gap:trimmed:1:t r4 r5 ", "gap:evicted:3:t r6 ",
                                       "gap:rolled-back:-1:t r1 ", "gap:refused:-1:t "};
    char last[20];
    snprintf(last, sizeof last, "%s", strrchr(want[_i], _i < 3 ? 'r' : 'g'));
    lose(_i);
    if (_i == 3)
        keeper_answer(keeper, KEEPER_READ, "-NOPERM no\r\n", 0);
    hold("from=1000002-2");
    await(last);
    run_for(base, 5);
    expect(want[_i]);
    ck_assert_msg(strstr(last_gap, "\"to\":\"1970-"), "%s", last_gap); /* the server's time */
}
END_TEST

/* Where another server's clock was ahead, the window has at least this one moment. */
START_TEST(begins_in_the_future)
{
    char from[40], to[40], told[] = "gap:";
    put(1, true);
    hold("from=4102444800000-7");
    await(told);
    ck_assert_int_eq(sscanf(last_gap, "{\"from\":\"%39[^\"]\",\"to\":\"%39[^\"]\"", from, to), 2);
    ck_assert_str_eq(from, "2100-01-01T00:00:00.000Z");
    ck_assert_msg(strcmp(from, to) < 0, "%s", last_gap);
}
END_TEST

/* All keys are deleted, and again while it reads: of the first time it knows nothing, and needs not
 * to, for what it reads tells which history it is. */
START_TEST(flushed_while_it_reads)
{
    char fifth[] = "t5 ";
    hold(NULL);
    while (evbus_sub_wait(sub, 0) != 0)
        event_base_loop(base, EVLOOP_ONCE);
    put(3, true);
    keeper_flush(keeper);
    put(5, true);
    await(fifth);
    expect("t1 t2 t3 t1 t2 t3 t4 t5 ");
    evbus_queue *queue = evbus_queue_open(bus, "size=3");
    evbus_sub *reads = evbus_queue_subscribe(queue, "t", "from=all", 0);
    ck_assert(run_until(base, is_full, queue, suite_patience(10000)));
    keeper_flush(keeper);
    put(2, false);
    pull_until(queue, "gap:");
    ck_assert_msg(strstr(story, "gap:flushed:-1:t"), "%s", story);
    story[0] = '\0';
    evbus_unsubscribe(reads);
    evbus_queue_free(queue);
}
END_TEST

static void add_numbered(int seq, const char *time)
{
    char text[250];
    snprintf(text, sizeof text,
             "{\"node\":\"aaaaaaaaaaaaaaaa\",\"local\":true,\"seq\":%17d,\"eventId\":\"y%d\","
             "\"type\":\"t\",\"timestamp\":\"%s\",\"version\":\"1.0\",\"data\":%d}",
             seq, seq, time, seq);
    keeper_add(keeper, "evbus:events:t", text);
}

/* Its queue was full when all keys were deleted. Publishers without an answer send again what it had
 * before: that does not come twice. */
START_TEST(flushed_while_it_lags)
{
    static const char before[] = "2020-01-01T00:00:00.000Z", later[] = "2100-01-01T00:00:00.000Z";
    run_for(base, 20 * _i); /* the subscription may be younger than the connection */
    evbus_queue *queue = evbus_queue_open(bus, "size=3 full=lag");
    evbus_sub *lags = evbus_queue_subscribe(queue, "t", NULL, 0);
    evbus_event *event;
    int last = 0, count = 0;
    while (evbus_sub_wait(lags, 0) != 0)
        event_base_loop(base, EVLOOP_ONCE);
    for (int seq = 1; seq <= 4; seq++)
        add_numbered(seq, before);
    ck_assert(run_until(base, is_full, queue, suite_patience(10000)));
    while (evbus_stat(bus, "received") < 4)
        event_base_loop(base, EVLOOP_ONCE);
    keeper_flush(keeper);
    for (int seq = 2; seq <= 3; seq++)
        add_numbered(seq, before);
    add_numbered(5, later);
    for (int64_t end_ms = evb_clock_mono_ms() + 10000; last != 5 && evb_clock_mono_ms() < end_ms;) {
        event_base_loop(base, EVLOOP_NONBLOCK);
        while (evbus_queue_next(queue, 0, &event, NULL) == 1) {
            int seq = atoi(evbus_event_data(event, NULL));
            ck_assert_msg(seq > last, "%d after %d", seq, last);
            last = seq;
            count++;
            evbus_event_unref(event);
        }
    }
    ck_assert_int_eq(last, 5);
    ck_assert_int_ge(count, 4);
    evbus_unsubscribe(lags);
    evbus_queue_free(queue);
}
END_TEST

static bool has_received(void *count)
{
    return evbus_stat(bus, "received") == *(int *)count;
}

static evbus_queue *lag_after_three_of(int count)
{
    evbus_queue *queue = evbus_queue_open(bus, "size=3");
    sub = evbus_queue_subscribe(queue, "t", NULL, 0);
    while (evbus_sub_wait(sub, 0) != 0)
        event_base_loop(base, EVLOOP_ONCE);
    put(count, true);
    ck_assert(run_until(base, has_received, &count, suite_patience(10000)));
    return queue;
}

/* The subscription's own position survives, so only the bus can know that events are gone. */
START_TEST(a_rollback_ahead_of_a_lagging_subscription_is_reported)
{
    char told[] = "gap:rolled-back:-1 ";
    evbus_queue *queue = lag_after_three_of(8);
    keeper_roll_back(keeper, 2);
    scripted_close(server, SCRIPTED_PUBLISHER | SCRIPTED_SUBSCRIBER);
    await(told);
    pull_until(queue, "r6 ");
    expect("gap:rolled-back:-1 t1 t2 t3 r4 r5 r6 ");
    evbus_queue_free(queue);
}
END_TEST

/* The last two events have not arrived live, so only a page has shown that they exist. */
START_TEST(a_rollback_of_the_end_that_a_page_named_is_reported)
{
    evbus_queue *queue = lag_after_three_of(20);
    put(2, false);
    pull_until(queue, "r4 ");
    keeper_roll_back(keeper, _i ? 2 : 0);
    put(3, false);
    scripted_close(server, SCRIPTED_PUBLISHER | SCRIPTED_SUBSCRIBER);
    pull_until(queue, "r23 ");
    ck_assert_int_eq(evbus_stat(bus, "gaps"), _i);
    ck_assert_int_eq(strstr(story, "gap:rolled-back") != NULL, _i);
    evbus_queue_free(queue);
}
END_TEST

/* Nobody knows how much was lost before its position: the gap covers the minute that is reread. */
START_TEST(a_gap_covers_the_rollback_when_no_step_is_left)
{
    char told[] = "gap:";
    put(5, false);
    keeper_roll_back(keeper, 3);
    put(3, false);
    hold("from=1000005-5");
    await(told);
    ck_assert_msg(strstr(last_gap, "\"from\":\"1970-01-01T00:15:40.005Z"), "%s", last_gap);
}
END_TEST

/* An end while it reads: nothing more comes, nothing is left. */
START_TEST(ends_while_it_reads)
{
    put(3, false);
    keeper_answer(keeper, KEEPER_READ, "", 0); /* silence */
    hold("from=all");
    while (!keeper_count(keeper, KEEPER_READ))
        event_base_loop(base, EVLOOP_ONCE);
    if (_i) {
        evbus_unsubscribe(sub);
        sub = NULL;
        turn();
    }
    expect("");
}
END_TEST

/* Every allocation that an event costs here is refused in turn, once or until it is over: it
 * comes for all that, and so does the next one. */
START_TEST(refused_memory)
{
    static const char *const ways[] = {NULL, "from=all", "durable=d", "size=3"};
    const char *options = ways[_i / 2];
    bool failed = true;
    char word[20];
    hold(options);
    while (evbus_sub_wait(sub, 0) != 0)
        event_base_loop(base, EVLOOP_ONCE);
    run_for(base, 5);
    for (int n = 0, count = 0; failed; n++) {
        ck_assert_int_lt(n, 200);
        put(1, true);
        failing_at(n, _i % 2);
        for (int i = 0; i < 5; i++)
            turn();
        failed = failing_off();
        put(1, true);
        count += 2;
        for (int i = count - 1; i <= count; i++) {
            snprintf(word, sizeof word, "%d ", i);
            ck_assert_msg(run_until(base, is_told, word, suite_patience(10000)),
                          "%d of allocation %d never came: %s", i, n, story);
        }
        const char *first = strchr(story, ' ');
        ck_assert_msg(options && !strcmp(options, "durable=d")
                          ? true
                          : first && strchr(first + 1, ' ') == story + strlen(story) - 1,
                      "allocation %d: %s", n, story);
        story[0] = '\0';
    }
}
END_TEST

static int words_in(const char *text)
{
    int count = 0;
    while ((text = strchr(text, ' '))) {
        text++;
        count++;
    }
    return count;
}

static bool has_two_words(void *text)
{
    return words_in(text) >= 2;
}

/* An event that comes by two names, of a node not heard of before: it is known by its number, or
 * not taken. Both subscriptions have it once. */
START_TEST(refused_memory_to_know_it)
{
    bool failed = true;
    char text[200];
    hold(NULL);
    evbus_sub *other = evbus_subscribe(bus, ">", NULL, on_t, NULL);
    while (evbus_sub_wait(sub, 0) != 0 || evbus_sub_wait(other, 0) != 0)
        event_base_loop(base, EVLOOP_ONCE);
    run_for(base, 5);
    for (int n = 0; failed; n++) {
        ck_assert_int_lt(n, 200);
        snprintf(text, sizeof text,
                 "{\"node\":\"fedcba98%08x\",\"local\":true,\"seq\":%17d,\"eventId\":\"x\","
                 "\"type\":\"t\",\"version\":\"1.0\",\"data\":1}",
                 (unsigned)n, 1);
        keeper_add(keeper, "evbus:events:t", text);
        failing_at(n, false);
        for (int i = 0; i < 5; i++)
            turn();
        failed = failing_off();
        ck_assert_msg(run_until(base, has_two_words, story, suite_patience(10000)),
                      "allocation %d: %s", n, story);
        run_for(base, 5);
        ck_assert_msg(words_in(story) == 2, "allocation %d: %s", n, story);
        story[0] = '\0';
    }
    evbus_unsubscribe(other);
}
END_TEST

static bool has_a_word(void *text)
{
    return words_in(text) >= 1;
}

/* Own events come to it by their echo. */
START_TEST(refused_memory_for_an_echo)
{
    bool failed = true;
    hold("from=all");
    while (evbus_sub_wait(sub, 0) != 0)
        event_base_loop(base, EVLOOP_ONCE);
    run_for(base, 5);
    for (int n = 0; failed; n++) {
        ck_assert_int_lt(n, 200);
        ck_assert_int_gt(evbus_publish(bus, "t", "1"), 0);
        failing_at(n, false);
        for (int i = 0; i < 5; i++)
            turn();
        failed = failing_off();
        ck_assert_msg(run_until(base, has_a_word, story, suite_patience(10000)),
                      "the event of allocation %d never came", n);
        run_for(base, 5);
        ck_assert_msg(words_in(story) == 1, "allocation %d: %s", n, story);
        story[0] = '\0';
    }
}
END_TEST

static int refused_at;

static void refuse(void *unused)
{
    (void)unused;
    failing_at(refused_at, false);
}

/* The same where it is read: each once, and in order. */
START_TEST(refused_memory_while_it_reads)
{
    char want[] = "r1 r2 r3 r4 r5 ", last[] = "5 ";
    bool failed = true;
    evbus_free(bus);
    bus = open_on(1, "reconnect.backoff", "1ms", "reconnect.backoff.max", "5ms",
                  "redis.ping.interval", "20ms", NULL);
    await_mode(EVBUS_MODE_HYBRID);
    put(5, false);
    for (refused_at = 0; failed; refused_at++) {
        ck_assert_int_lt(refused_at, 200);
        keeper_after(keeper, KEEPER_READ, refuse, NULL);
        hold(_i ? "from=all size=3" : "from=all");
        int before = keeper_count(keeper, KEEPER_READ);
        while (keeper_count(keeper, KEEPER_READ) == before)
            event_base_loop(base, EVLOOP_ONCE);
        for (int i = 0; i < 5; i++)
            turn();
        failed = failing_off();
        await(last);
        ck_assert_msg(!strcmp(story, want), "allocation %d: %s", refused_at, story);
        story[0] = '\0';
        evbus_unsubscribe(sub);
        sub = NULL;
        turn();
    }
}
END_TEST

/* ---- a subscription that began in the middle of a publisher's events ---- */

static const struct late_start {
    const char *history;
    enum { CONNECTED, BEFORE_BARRIER, AFTER_BARRIER, BARRIER_LOST } heard; /* when event 4 comes */
    int lost;     /* events that a rollback removes and the publisher resends */
    bool trimmed; /* the new master no longer has anything from before the rollback */
    const char *gap;
    const char *host; /* NULL: a Unix socket */
} late_starts[] = {
    {"yes", CONNECTED, 3, false, "gap:rolled-back:-1 ", NULL},
    {"yes", BEFORE_BARRIER, 3, false, "gap:rolled-back:-1 ", NULL},
    {"yes", BEFORE_BARRIER, 3, false, "gap:rolled-back:-1 ", "localhost"},
    {"yes", BEFORE_BARRIER, 0, false, "", NULL},
    {"yes", AFTER_BARRIER, 1, false, "", NULL}, /* the lost event is resent */
    {"yes", AFTER_BARRIER, 0, false, "", NULL},
    {"yes", CONNECTED, 3, true, "gap:trimmed:1 ", NULL},
    {"no", CONNECTED, 3, false, "gap:outage:-1 ", NULL},
};

/* Every name has several addresses: 127.0.0.1, once for each socket type. */
int getaddrinfo(const char *node, const char *service, const struct addrinfo *hints,
                struct addrinfo **list)
{
    __typeof__(getaddrinfo) *real = (__typeof__(getaddrinfo) *)dlsym(RTLD_NEXT, "getaddrinfo");
    (void)node;
    (void)hints;
    return real("127.0.0.1", service, &(struct addrinfo){.ai_family = AF_INET}, list);
}

static bool is_confirmed(void *unused)
{
    (void)unused;
    return evbus_sub_wait(sub, 0) == 0;
}

static bool has_barrier(void *count)
{
    return keeper_count(keeper, KEEPER_FENCE) > *(int *)count;
}

static void delay_reply(void *unused)
{
    (void)unused;
    scripted_deafen(server, SCRIPTED_PUBLISHER, true);
}

static bool is_back(void *connects)
{
    return evbus_stat(bus, "connects") > *(int64_t *)connects && !bus->partition->redis.asks.count;
}

static void pull_number(evbus_queue *queue, int number)
{
    evbus_event *event;
    int64_t end_ms = evb_clock_mono_ms() + suite_patience(10000);
    for (int last = 0; last != number; turn()) {
        ck_assert_msg(evb_clock_mono_ms() < end_ms, "%s", story);
        if (evbus_queue_next(queue, 0, &event, NULL) != 1)
            continue;
        tell("%d ", last = (int)event->seq);
        evbus_event_unref(event);
    }
}

/* Events 1 to 3 precede the subscription, which receives event 4. */
static evbus_queue *start_late(const struct late_start *how, const char *options)
{
    char port[8];
    evbus_unsubscribe(gaps);
    evbus_free(bus);
    turn();
    int barriers = keeper_count(keeper, KEEPER_FENCE);
    put(3, false);
    if (how->heard == BEFORE_BARRIER)
        keeper_answer(keeper, KEEPER_FENCE, "", 1);
    if (how->heard == BARRIER_LOST)
        keeper_answer(keeper, KEEPER_FENCE,
                      "*15\r\n:1\r\n$3\r\n1.5\r\n$9\r\n1000003-3\r\n$9\r\n1000001-1\r\n"
                      ":3\r\n:1000003\r\n:0\r\n$3\r\n0-0\r\n" KEEPER_BARRIER_END,
                      1);
    if (how->heard == AFTER_BARRIER)
        keeper_after(keeper, KEEPER_FENCE, delay_reply, NULL);
    snprintf(port, sizeof port, "%d", scripted_port(server));
    bus = open_on(!how->host, "reconnect.backoff", "1ms", "history.enabled", how->history,
                  how->host ? "redis.host" : NULL, how->host, "redis.port", port, NULL);
    gaps = evbus_subscribe(bus, "evbus.gap", "deliver=inline", on_gap, NULL);
    evbus_queue *queue = evbus_queue_open(bus, options);
    sub = evbus_queue_subscribe(queue, "t", NULL, 0);
    if (how->heard == CONNECTED)
        await_mode(EVBUS_MODE_HYBRID);
    else
        ck_assert(run_until(base, has_barrier, &barriers, suite_patience(10000)));
    ck_assert(run_until(base, is_confirmed, NULL, suite_patience(10000)));
    put(1, true);
    pull_number(queue, 4);
    ck_assert_int_eq(evbus_mode(bus) == EVBUS_MODE_HYBRID, how->heard == CONNECTED);
    scripted_deafen(server, SCRIPTED_PUBLISHER, false);
    if (how->heard == AFTER_BARRIER)
        await_mode(EVBUS_MODE_HYBRID);
    expect("4 ");
    return queue;
}

/* Older events must not follow event 4, and a lagging subscription must not read it again. */
START_TEST(a_late_start_keeps_the_order_across_a_reconnect)
{
    const struct late_start *how = &late_starts[_i / 2];
    bool lags = _i % 2 && strcmp(how->history, "yes") == 0;
    evbus_queue *queue = start_late(how, lags ? "size=1 full=lag" : "full=drop-oldest");
    int64_t connects = evbus_stat(bus, "connects");
    char want[60];
    scripted_close(server, SCRIPTED_PUBLISHER | SCRIPTED_SUBSCRIBER);
    keeper_roll_back(keeper, how->lost);
    last_seq -= how->lost;
    for (int i = 0; how->trimmed && i < how->lost + 2; i++)
        keeper_put(keeper, "other", "{}");
    if (how->trimmed)
        keeper_trim(keeper, 1);
    ck_assert(run_until(base, is_back, &connects, suite_patience(10000)));
    put(how->lost + 3, true);
    pull_number(queue, 7);
    snprintf(want, sizeof want, "%s5 6 7 ", how->gap);
    expect(want);
    evbus_queue_free(queue);
}
END_TEST

static void put_large(void)
{
    char text[3900];
    last_seq++;
    snprintf(text, sizeof text,
             "{\"node\":\"fedcba9876543210\",\"local\":true,\"seq\":%17d,\"eventId\":\"x%d\","
             "\"type\":\"t\",\"version\":\"1.0\",\"data\":\"%3600s\"}",
             last_seq, last_seq, "");
    keeper_add(keeper, "evbus:events:t", text);
}

static bool is_behind(void *unused)
{
    (void)unused;
    return atomic_load(&sub->extra->replaying) != 0;
}

/* The barrier's reply arrives, but not its message. Event 6 does not fit behind event 5, although
 * the queue is nearly empty, so the subscription could read it at once. */
START_TEST(lagging_during_a_handshake_that_fails_misses_nothing)
{
    static const struct late_start how = {"yes", BARRIER_LOST, 0, false, "", NULL};
    evbus_queue *queue = start_late(&how, "bytes=4300 full=lag");
    int64_t connects = evbus_stat(bus, "connects");
    put(1, true);
    put_large();
    ck_assert(run_until(base, is_behind, NULL, suite_patience(10000)));
    pull_number(queue, 5);
    evb_link_flush(&bus->partition->redis.publisher.link); /* as later steps of a handshake do */
    run_for(base, 20);
    scripted_close(server, SCRIPTED_PUBLISHER | SCRIPTED_SUBSCRIBER);
    put(1, false);
    ck_assert(run_until(base, is_back, &connects, suite_patience(10000)));
    put(1, true);
    pull_number(queue, 8);
    expect("5 6 7 8 ");
    evbus_queue_free(queue);
}
END_TEST

/* It falls behind before the server's time is known. A rollback then removes its position, so it
 * rereads the last minute, in which another publisher's event precedes the subscription. */
START_TEST(lagging_during_the_first_handshake_rereads_nothing_from_before)
{
    static const struct late_start how = {"yes", BEFORE_BARRIER, 0, false, "", NULL};
    keeper_put(keeper, "evbus:events:t",
               "{\"node\":\"0123456789abcdef\",\"local\":true,\"seq\":               90,"
               "\"eventId\":\"old\",\"type\":\"t\",\"version\":\"1.0\",\"data\":1}");
    run_for(base, 1000);
    evbus_queue *queue = start_late(&how, "size=1 full=lag");
    int64_t connects = evbus_stat(bus, "connects");
    put(2, true);
    ck_assert(run_until(base, is_behind, NULL, suite_patience(10000)));
    scripted_close(server, SCRIPTED_PUBLISHER | SCRIPTED_SUBSCRIBER);
    keeper_roll_back(keeper, 3);
    last_seq -= 3;
    ck_assert(run_until(base, is_back, &connects, suite_patience(10000)));
    put(4, true);
    pull_number(queue, 7);
    ck_assert_msg(strstr(story, "gap:rolled-back") && !strstr(story, "90 "), "%s", story);
    evbus_queue_free(queue);
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("replay");
    TCase *tests = tcase_create("replay");

    suite_add_tcase(suite, tests);
    suite_set_timeout(tests, 60);
    tcase_add_checked_fixture(tests, begin, end);
    tcase_add_loop_test(tests, refused, 0, (int)EVB_COUNT(refusals));
    tcase_add_loop_test(tests, then_live, 0, (int)EVB_COUNT(places));
    tcase_add_test(tests, live_meanwhile);
    tcase_add_test(tests, no_more_than_has_room);
    tcase_add_loop_test(tests, gaps_are_told, 0, 4);
    tcase_add_test(tests, begins_in_the_future);
    tcase_add_test(tests, flushed_while_it_reads);
    tcase_add_loop_test(tests, flushed_while_it_lags, 0, 2);
    tcase_add_test(tests, a_rollback_ahead_of_a_lagging_subscription_is_reported);
    tcase_add_loop_test(tests, a_rollback_of_the_end_that_a_page_named_is_reported, 0, 2);
    tcase_add_test(tests, lagging_during_a_handshake_that_fails_misses_nothing);
    tcase_add_test(tests, lagging_during_the_first_handshake_rereads_nothing_from_before);
    tcase_add_test(tests, a_gap_covers_the_rollback_when_no_step_is_left);
    tcase_add_loop_test(tests, a_late_start_keeps_the_order_across_a_reconnect, 0,
                        2 * (int)EVB_COUNT(late_starts));
    tcase_add_loop_test(tests, ends_while_it_reads, 0, 2);
    tcase_add_loop_test(tests, refused_memory, 0, 8);
    tcase_add_test(tests, refused_memory_to_know_it);
    tcase_add_test(tests, refused_memory_for_an_echo);
    tcase_add_loop_test(tests, refused_memory_while_it_reads, 0, 2);
    return run(suite);
}
