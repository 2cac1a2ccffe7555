/* test_replay_behind.c - the bus leaves a channel whose readers are outrun, and returns to it. The
 * bus runs on the test's loop. The tests keep its pages small, and backdate its laps. */
#include "bus/health.h"
#include "bus/interest.h"
#include "features/replay/replay_behind.h"
#include "fixtures/bus.h"
#include "harness/bus.h"
#include "harness/cluster.h"
#include "harness/must.h"
#include "harness/recorder.h"
#include "harness/soon.h"
#include "harness/until.h"

enum { STORED = 2000, BURST = 300, PAGE_EVENTS = 8, SUBS_MOST = 4 };

#define RUN_UNTIL(condition)                                                                       \
    for (struct wait soon = wait_for(SOON); step(), !(condition);)                                 \
    ck_assert_msg(wait_more(&soon), "never true: %s", #condition)

static struct server *real;
static evbus *publisher;
static int sent, subscriber_count;
static int publish_after; /* the handler of this event publishes another; 0: none */
static bool is_throttled;
static int page_events = PAGE_EVENTS; /* while it is */
static struct subscriber {
    evbus_sub *sub;
    struct recorder got;
} subscribers[SUBS_MOST];

static struct evb_partition *busy_partition(void)
{
    return evb_partition_of(bus->partition, "t.a", 3);
}

static struct evb_reader *reader_of(const struct subscriber *subscriber)
{
    return &evb_replay_in(subscriber->sub, busy_partition())->reader;
}

static const struct evb_reader_hooks *replay_hooks, *recovery_hooks;

static int64_t limit_room(int64_t room)
{
    return is_throttled && room > page_events ? page_events : room;
}

static int64_t replay_room(void *replay)
{
    return limit_room(replay_hooks->room(replay));
}

static int64_t recovery_room(void *recovery)
{
    return limit_room(recovery_hooks->room(recovery));
}

static void throttle_replay(struct evb_reader *reader)
{
    static struct evb_reader_hooks hooks;
    hooks = *(replay_hooks = reader->hooks);
    hooks.room = replay_room;
    reader->hooks = &hooks;
}

static void throttle_recovery(struct evb_reader *reader)
{
    static struct evb_reader_hooks hooks;
    hooks = *(recovery_hooks = reader->hooks);
    hooks.room = recovery_room;
    reader->hooks = &hooks;
}

/* One iteration, so that a reader advances by at most a page. */
static void step(void)
{
    event_base_loop(base, EVLOOP_NONBLOCK | EVLOOP_ONCE);
}

static void publish(int count)
{
    while (count--)
        must(publish_numbered(publisher, "t.a", 0, ++sent) > 0);
    must(evbus_flush(publisher, suite_patience(SOON)) == 0);
}

static int record(evbus_sub *sub, evbus_event *event, void *got)
{
    if (publish_after && event_number(event) == publish_after) {
        must(publish_numbered(publisher, "t.a", 0, ++sent) > 0);
        EXPECT_SOON(evbus_stat(publisher, "published_redis") == sent);
    }
    return event_number(event) < 0 ? 0 : recorder_handle(sub, event, got);
}

static void start(void)
{
    base = event_base_new();
    real = server_start(NULL);
    publisher = server_bus(real, NULL);
    is_throttled = true;
    log_watch(NULL);
}

static void end(void)
{
    is_throttled = false;
    for (int i = 0; i < subscriber_count; i++)
        if (subscribers[i].sub)
            evbus_unsubscribe(subscribers[i].sub);
    evbus_free(bus);
    turn();
    for (int i = 0; i < subscriber_count; i++)
        recorder_fini(&subscribers[i].got);
    bus_end(publisher);
    server_free(real);
    event_base_free(base);
}

static void open_at(const char *url, const char *key, const char *value)
{
    bus = open_on(0, "redis.url", url, "reconnect.backoff", "1ms", "redis.connect.timeout", "30s",
                  "redis.ping.timeout", "30s", "lease.ttl", "60s", "close.timeout", "30s",
                  "cluster.patterns", "yes", key, value, NULL);
    must(bus != NULL);
    throttle_recovery(&busy_partition()->redis.recovery.reader);
    await_mode(EVBUS_MODE_HYBRID);
}

static struct subscriber *add(const char *pattern, const char *options)
{
    struct subscriber *added = &subscribers[subscriber_count++];
    recorder_init(&added->got);
    added->sub = evbus_subscribe(bus, pattern, options, record, &added->got);
    must(added->sub != NULL);
    if (evb_replay_of(added->sub))
        throttle_replay(reader_of(added));
    return added;
}

static void await_confirmation(const struct subscriber *subscriber)
{
    RUN_UNTIL(evbus_sub_wait(subscriber->sub, 0) == 0);
}

static struct subscriber *start_behind(const char *options)
{
    publish(STORED);
    open_at(real->url, NULL, NULL);
    return add("t.*", options);
}

static void end_lap(struct evb_reader *reader)
{
    int64_t backdated_ms = reader->laps.start.now_ms -= EVB_LAP_MS;
    RUN_UNTIL(reader->laps.start.now_ms != backdated_ms);
}

/* One lap in which more is published than read. */
static void outrun(struct evb_reader *reader)
{
    RUN_UNTIL(reader->laps.start.now_ms != 0);
    end_lap(reader);
    publish(BURST);
    RUN_UNTIL(reader->laps.live_events >= BURST);
    end_lap(reader);
}

static bool is_left(const struct subscriber *subscriber)
{
    return evb_interest_is_left(subscriber->sub->entry->via, busy_partition());
}

static struct subscriber *start_absent(const char *options)
{
    struct subscriber *behind = start_behind(options);
    outrun(reader_of(behind));
    ck_assert(is_left(behind));
    return behind;
}

static bool health_has(const char *text)
{
    char *json = evbus_health_json(bus);
    must(json != NULL);
    bool has = strstr(json, text) != NULL;
    free(json);
    return has;
}

static bool shows_history_only(void)
{
    return health_has("\"history_only\"");
}

static void expect_gaps_of_absences(int count)
{
    ck_assert_int_eq(evbus_stat(bus, "gaps"), count);
    ck_assert_int_eq(log_count("events of t.*", "read only the history while it caught up"), count);
}

/* A last event shows that the subscription is live again. */
static void expect_all(struct subscriber *subscriber)
{
    is_throttled = false;
    RUN_UNTIL(recorder_has(&subscriber->got, 0, sent) && !is_left(subscriber));
    publish(1);
    RUN_UNTIL(recorder_has(&subscriber->got, 0, sent));
    recorder_expect_perfect(&subscriber->got, "the subscription", 1, &sent);
}

static const char *const readers[] = {"from=all", "from=all deliver=workers", "from=all durable=d",
                                      "from=all leader=l"};

START_TEST(outrun_subscription_leaves_its_channel_and_skips_nothing)
{
    struct subscriber *behind = start_absent(readers[_i]);
    RUN_UNTIL(server_command(real, "PUBSUB NUMPAT") == 0);
    ck_assert(shows_history_only());
    ck_assert_int_eq(evbus_sub_wait(behind->sub, 0), 0);
    ck_assert_int_eq(log_count("the subscription to t.* is behind", "only the history"), 1);
    publish(BURST);
    expect_gaps_of_absences(0);

    expect_all(behind);
    ck_assert_int_eq(server_command(real, "PUBSUB NUMPAT"), 1);
    ck_assert(!shows_history_only());
    expect_gaps_of_absences(1);
}
END_TEST

START_TEST(event_between_the_last_page_and_the_return_is_read)
{
    struct subscriber *behind = start_absent("from=all");
    ck_assert(evb_replay_of(behind->sub)->polls); /* the return may overtake the last page */
    publish_after = sent;
    RUN_UNTIL(sent > publish_after);
    expect_all(behind);
}
END_TEST

START_TEST(live_subscription_keeps_the_channel)
{
    struct subscriber *behind = start_behind("from=all");
    await_confirmation(add(_i ? "t.*" : "t.>", _i == 2 ? "scope=local" : ""));
    outrun(reader_of(behind));
    ck_assert_int_eq(is_left(behind), _i == 2);
    expect_all(behind);
}
END_TEST

static const char *const leases[] = {"durable=taken", "leader=taken"};

/* The publisher holds the lease. */
static struct subscriber *add_standby(const char *options, evbus_sub **holder)
{
    static atomic_int handled;
    *holder = must_confirm(evbus_subscribe(publisher, "t.*", options, handle_count, &handled));
    EXPECT_SOON((publish(1), handled > 0));
    open_at(real->url, NULL, NULL);
    struct subscriber *standby = add("t.*", options);
    RUN_UNTIL(evb_interest_is_live(standby->sub->entry->via, busy_partition()));
    publish(STORED);
    return standby;
}

START_TEST(standby_agrees_to_leave_and_the_bus_returns_for_it_alone)
{
    evbus_sub *holder;
    struct subscriber *standby = add_standby(leases[_i], &holder);
    struct subscriber *behind = add("t.*", "from=all");
    outrun(reader_of(behind));
    ck_assert(is_left(standby));

    struct evb_via *via = standby->sub->entry->via;
    via->review_ms = 0;
    evb_behind_check_return(evb_replay_of(standby->sub));
    uint64_t before = reader_of(behind)->at.n;
    RUN_UNTIL(reader_of(behind)->at.n > before + BURST);
    ck_assert(is_left(standby));
    expect_gaps_of_absences(0);

    evbus_unsubscribe(behind->sub);
    behind->sub = NULL;
    RUN_UNTIL(!is_left(standby));
    expect_gaps_of_absences(1);
    evbus_unsubscribe(holder);
}
END_TEST

START_TEST(standby_takes_over_during_an_absence)
{
    evbus_sub *holder;
    struct subscriber *standby = add_standby(leases[_i], &holder);
    struct subscriber *behind = add("t.*", "from=all");
    outrun(reader_of(behind));
    ck_assert(is_left(standby));

    page_events = 0; /* the other subscription stays behind */
    evbus_unsubscribe(holder);
    RUN_UNTIL(evb_replay_of(standby->sub)->progress.state != EVB_PROGRESS_PAUSED);
    RUN_UNTIL(!is_left(standby));
    publish(1);
    is_throttled = false;
    evb_replay_advance_soon(behind->sub);
    RUN_UNTIL(recorder_has(&standby->got, 0, sent));
    expect_all(behind);
}
END_TEST

static const char *const newcomers[][2] = {{"t.*", ""}, {"t.*", "deliver=inline"}, {"t.>", ""}};

/* The first burst is on its way when the bus leaves. */
START_TEST(new_subscription_waits_for_the_return_and_gets_nothing_older)
{
    struct subscriber *behind = start_behind("from=all");
    RUN_UNTIL(reader_of(behind)->laps.start.now_ms != 0);
    publish(BURST);
    reader_of(behind)->laps.verdict = EVB_LAP_OUTRUN;
    reader_of(behind)->hooks->paged(false, reader_of(behind)->user);
    ck_assert(is_left(behind));

    struct subscriber *late = add(newcomers[_i][0], newcomers[_i][1]);
    ck_assert_int_eq(evbus_sub_wait(late->sub, 0), EVBUS_ETIMEDOUT);
    await_confirmation(late);
    ck_assert(reader_of(behind)->running);
    publish(1);
    RUN_UNTIL(recorder_has(&late->got, 0, sent));
    ck_assert_int_eq(recorder_received(&late->got), 1);
    expect_all(behind);
}
END_TEST

START_TEST(bus_returns_when_the_load_falls)
{
    struct subscriber *behind = start_absent("from=all");
    end_lap(reader_of(behind));
    RUN_UNTIL(!is_left(behind));
    ck_assert(reader_of(behind)->running);
    expect_all(behind);
}
END_TEST

START_TEST(verdict_outlasts_a_connection)
{
    struct subscriber *behind = start_absent("from=all");
    ck_assert_int_gt(server_command(real, "CLIENT KILL TYPE pubsub"), 0);
    publish(BURST);
    RUN_UNTIL(evbus_stat(bus, "connects") == 2);
    RUN_UNTIL(is_left(behind));
    expect_all(behind);
    ck_assert_int_eq(log_count("reads only the history"), 1);
}
END_TEST

START_TEST(new_connection_subscribes_to_the_left_channel)
{
    struct subscriber *behind = start_absent("from=all");
    ck_assert_int_gt(server_command(real, "CLIENT KILL TYPE pubsub"), 0);
    RUN_UNTIL(evbus_stat(bus, "connects") == 2);

    await_confirmation(behind);
    ck_assert_msg(!recorder_has(&behind->got, 0, sent), "confirmed only after catching up");
    expect_all(behind);
}
END_TEST

/* The bus did not receive that event, so only its number shows that it is old. */
START_TEST(resent_event_of_the_absence_is_a_duplicate)
{
    static const char resend[] =
        "local entry = redis.call('XREVRANGE', KEYS[1], '+', '-', 'COUNT', 2)[2][2] "
        "return redis.call('PUBLISH', entry[2], entry[4])";
    struct subscriber *behind = start_absent("from=all");
    RUN_UNTIL(server_command(real, "PUBSUB NUMPAT") == 0);
    publish(1);
    expect_all(behind);
    struct subscriber *late = add("t.*", "");
    await_confirmation(late);

    ck_assert_int_eq(server_command(real, "EVAL %s 1 evbus:history:{0}", resend), 1);
    publish(1);
    RUN_UNTIL(recorder_has(&late->got, 0, sent));
    ck_assert_int_eq(recorder_received(&late->got), 1);
}
END_TEST

static const struct {
    const char *left, *live;
} overlaps[] = {{"t.a", "t.*"}, {"t.*", "glob:t.?"}};

/* Of the copies that Redis sends of a message, the one for the left channel would report it. */
START_TEST(oversized_event_is_reported_while_another_channel_is_left)
{
    publish(STORED);
    open_at(real->url, "event.max.bytes", "4KiB");
    struct subscriber *behind = add(overlaps[_i].left, "from=all");
    struct subscriber *present = add(overlaps[_i].live, "");
    await_confirmation(present);
    outrun(reader_of(behind));
    ck_assert(is_left(behind) && !is_left(present));
    RUN_UNTIL(server_publish(real, "evbus:events:t.a", "{}", 2) == 1);

    evbus_event *large = event_numbered("t.a", 0, 0, 16384);
    must(evbus_publish_event(publisher, large, EVBUS_NO_HISTORY) > 0);
    evbus_event_unref(large);
    publish(1);
    RUN_UNTIL(recorder_has(&present->got, 0, sent));
    ck_assert_int_eq(log_count("may be missing", "event.max.bytes"), 1);
}
END_TEST

START_TEST(refused_history_ends_the_absence_with_a_gap)
{
    struct subscriber *behind = start_absent("from=all");
    RUN_UNTIL(server_command(real, "PUBSUB NUMPAT") == 0);
    reader_of(behind)->hooks->failed("ERR refused", reader_of(behind)->user);
    ck_assert_int_eq(evbus_stat(bus, "gaps"), 1);

    publish(1); /* after that gap, and before the return */
    is_throttled = false;
    RUN_UNTIL(!is_left(behind) && recorder_has(&behind->got, 0, sent));
    ck_assert_int_eq(behind->got.doubled, 0);
}
END_TEST

/* A live subscription keeps the channel. */
static struct evb_reader *begin_laps(struct subscriber *behind)
{
    struct evb_reader *reader = reader_of(behind);
    await_confirmation(add("t.*", ""));
    RUN_UNTIL(reader->laps.start.now_ms != 0);
    end_lap(reader);
    evb_bus_watch(bus);
    return reader;
}

static void end_step(const struct subscriber *subscriber)
{
    evb_replay_of(subscriber->sub)->trend.step_ms -= EVB_TREND_STEP_MS;
    evb_bus_watch(bus);
}

static void lose_lap(const struct subscriber *behind, bool is_consumer_slow)
{
    struct evb_reader *reader = reader_of(behind);
    publish(BURST);
    RUN_UNTIL(reader->laps.live_events >= BURST);
    reader->laps.waited_ms += is_consumer_slow ? 4 * EVB_LAP_MS : 0;
    end_lap(reader);
    end_step(behind);
}

static const char *const losers[][2] = {
    {"from=all", "\"t.* has been losing ground"},
    {"from=all durable=ledger", "\"t.* (durable ledger) has been losing ground"},
    {"from=all leader=chief", "\"t.* (leader chief) has been losing ground"}};

START_TEST(lost_ground_degrades_health_and_is_logged_once)
{
    struct subscriber *behind = start_behind(losers[_i][0]);
    begin_laps(behind);
    for (int lap = 1; lap <= 11; lap++) {
        evb_replay_lists(bus)->warned_ms = 0;
        lose_lap(behind, _i == 0);
        ck_assert_int_eq(log_warnings("the subscription to t.*", "losing ground"), lap > 8);
        ck_assert_int_eq(health_has("\"status\":\"degraded\""), lap > 8);
    }
    ck_assert(health_has(losers[_i][1]) && health_has("\"live\":true") && evbus_ready(bus));
    ck_assert_int_eq(evbus_sub_wait(behind->sub, 0), 0);

    expect_all(behind);
    RUN_UNTIL((evb_bus_watch(bus), health_has("\"status\":\"healthy\"")));
}
END_TEST

/* The history grows faster than the subscription reads it, but not by its own events. */
START_TEST(busier_type_does_not_degrade_a_shrinking_backlog)
{
    struct subscriber *behind = start_behind("from=all durable=ledger");
    struct evb_reader *reader = begin_laps(behind);
    for (int lap = 0; lap < 11; lap++) {
        for (int i = 0; i < BURST; i++)
            must(evbus_publish(publisher, "view", NULL) > 0);
        must(evbus_flush(publisher, suite_patience(SOON)) == 0);
        reader->laps.waited_ms += 4 * (int64_t)EVB_LAP_MS;
        end_lap(reader);
        end_step(behind);
        ck_assert(health_has("\"status\":\"healthy\""));
    }
}
END_TEST

/* It never reads the history. Two events arrive for each that it takes, and then none. */
START_TEST(live_subscription_loses_and_regains_ground)
{
    open_at(real->url, NULL, NULL);
    evbus_queue *queue = evbus_queue_open(bus, NULL);
    struct subscriber slow = {.sub = evbus_queue_subscribe(queue, "t.*", _i ? "durable=d" : "", 0)};
    await_confirmation(&slow);
    publish(10);
    RUN_UNTIL(evb_replay_of(slow.sub)->arrivals == sent);
    evb_bus_watch(bus);

    for (int i = 1; i <= 14; i++) {
        evbus_event *event;
        publish(i <= 9 ? 2 : 0);
        RUN_UNTIL(evb_replay_of(slow.sub)->arrivals == sent);
        ck_assert_int_eq(evbus_queue_next(queue, 0, &event, NULL), 1);
        evbus_event_unref(event);
        end_step(&slow);
        ck_assert_msg(health_has("losing ground") == (i >= 9 && i < 13), "step %d", i);
    }
    evbus_unsubscribe(slow.sub);
    evbus_queue_free(queue);
}
END_TEST

START_TEST(lost_ground_degrades_health_while_the_history_is_trimmed)
{
    struct subscriber *behind = start_behind("from=all durable=ledger");
    struct evb_reader *reader = begin_laps(behind);
    for (int lap = 1; lap <= 11; lap++) {
        uint64_t distance = (uint64_t)sent - reader->at.n;
        publish(BURST);
        ck_assert_int_gt(server_command(real, "XTRIM evbus:history:{0} MAXLEN %d", (int)distance),
                         0);
        RUN_UNTIL(evbus_stat(bus, "gaps") >= lap);
        reader->laps.waited_ms += 4 * (int64_t)EVB_LAP_MS;
        end_lap(reader);
        end_step(behind);
        ck_assert_int_eq(health_has("\"status\":\"degraded\""), lap > 8);
    }
    ck_assert(health_has("t.* (durable ledger) has been losing ground"));
}
END_TEST

START_TEST(resumable_subscription_degrades_health_only_for_its_link)
{
    bool is_consumer_slow = _i;
    publish(STORED);
    open_at(real->url, NULL, NULL);
    evbus_queue *queue = evbus_queue_open(bus, NULL);
    struct subscriber stream = {
        .sub = evbus_queue_subscribe(queue, "t.*", "resumable=yes from=all", 0)};
    must(stream.sub != NULL);
    throttle_replay(reader_of(&stream));

    begin_laps(&stream);
    for (int lap = 0; lap < 9; lap++)
        lose_lap(&stream, is_consumer_slow);
    ck_assert(evb_replay_of(stream.sub)->trend.is_losing);
    ck_assert_int_eq(health_has("\"status\":\"healthy\""), is_consumer_slow);
    evbus_unsubscribe(stream.sub);
    evbus_queue_free(queue);
}
END_TEST

static struct evb_reader *miss_events(void)
{
    for (int i = 0; i < subscriber_count; i++)
        await_confirmation(&subscribers[i]);
    ck_assert_int_gt(server_command(real, "CLIENT KILL TYPE pubsub"), 0);
    publish(STORED);
    return &busy_partition()->redis.recovery.reader;
}

START_TEST(outrun_recovery_hands_over_and_leaves_only_busy_channels)
{
    open_at(real->url, NULL, NULL);
    struct subscriber *first = add("t.*", ""), *second = add("t.*", ""), *idle = add("idle", "");
    struct evb_reader *recovery = miss_events();
    outrun(recovery);
    ck_assert(!recovery->running && reader_of(first)->running);

    RUN_UNTIL((publish(20), is_left(first)));
    ck_assert(!is_left(idle));
    ck_assert_int_eq(log_count("only the history"), 1);
    expect_all(first);
    expect_all(second);
    ck_assert_int_ge(evbus_stat(bus, "gaps"), 1);
    expect_gaps_of_absences((int)evbus_stat(bus, "gaps"));
}
END_TEST

START_TEST(recovery_continues_for_those_that_cannot_read)
{
    open_at(real->url, _i ? "recovery.max.time" : NULL, "1h");
    struct subscriber *behind = add("t.*", _i ? "" : "deliver=inline");
    struct evb_reader *recovery = miss_events();
    outrun(recovery);
    ck_assert(recovery->running);

    recovery->laps.losses = recovery->laps.setbacks = 8;
    for (int lap = 0; lap < 2; lap++) {
        publish(BURST);
        RUN_UNTIL(recovery->laps.live_events >= BURST);
        end_lap(recovery);
    }
    ck_assert_int_eq(log_warnings("the recovery after an outage is losing ground"), 1);
    expect_all(behind);
    ck_assert_int_eq(evbus_stat(bus, "gaps"), 0);
}
END_TEST

START_TEST(time_limit_of_an_outrun_recovery_spans_connections)
{
    open_at(real->url, "recovery.max.time", "1h");
    add("t.*", "");
    struct evb_reader *recovery = miss_events();
    outrun(recovery);

    ck_assert_int_gt(server_command(real, "CLIENT KILL TYPE pubsub"), 0);
    RUN_UNTIL(!recovery->running);
    busy_partition()->redis.recovery.spent_ms += 3600000;
    RUN_UNTIL(log_count("may be missing", "recovery.max.time") == 1);
}
END_TEST

/* The others' queue is held, so they wait for as long as the holder could wait behind them. */
START_TEST(lease_holder_never_waits_behind_thousands_of_readers)
{
    enum { CROWD = 3000 };
    publish(STORED);
    open_at(real->url, NULL, NULL);
    struct evb_read_queue *reads = evb_redis_reads(&busy_partition()->redis);
    evb_read_queue_hold(reads);
    evbus_queue *queue = evbus_queue_open(bus, NULL);
    static evbus_sub *crowd[CROWD];
    for (int i = 0; i < CROWD; i++)
        must((crowd[i] = evbus_queue_subscribe(queue, "t.*", "from=all", i)) != NULL);
    for (int i = 0; i < CROWD; i++)
        RUN_UNTIL(!evb_list_empty(&evb_replay_of(crowd[i])->reader.read.node));

    expect_all(add("t.*", _i ? "from=all leader=l" : "from=all durable=d"));
    ck_assert_int_eq(evbus_queue_next(queue, 0, &(evbus_event *){NULL}, NULL), 0);

    for (int i = 0; i < CROWD; i++)
        evbus_unsubscribe(crowd[i]);
    evbus_queue_free(queue);
    evb_read_queue_release(reads);
}
END_TEST

START_TEST(partition_leaves_its_part_of_a_pattern)
{
    if (server_is_redis_6()) {
        suite_skip("sharding needs Redis 7.0");
        return;
    }
    struct cluster cluster;
    cluster_start(&cluster, 3, false);
    bus_end(publisher);
    publisher = bus_with("redis.url", cluster.url, "cluster.sharding", "yes", NULL);
    expect_connected(publisher, SOON);
    publish(STORED);
    open_at(cluster.url, "cluster.sharding", "yes");

    struct subscriber *behind = add(">", "from=all");
    outrun(reader_of(behind));
    const struct evb_via *via = behind->sub->entry->via;
    ck_assert(via->left == evb_partition_bit(busy_partition()));
    publish(BURST);
    expect_all(behind);
    cluster_free(&cluster);
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("replay_behind");
    TCase *tests = tcase_create("replay_behind");

    suite_add_tcase(suite, tests);
    suite_set_timeout(tests, 60);
    tcase_add_checked_fixture(tests, start, end);
    tcase_add_loop_test(tests, outrun_subscription_leaves_its_channel_and_skips_nothing, 0,
                        (int)EVB_COUNT(readers));
    tcase_add_test(tests, event_between_the_last_page_and_the_return_is_read);
    tcase_add_loop_test(tests, live_subscription_keeps_the_channel, 0, 3);
    tcase_add_loop_test(tests, new_subscription_waits_for_the_return_and_gets_nothing_older, 0,
                        (int)EVB_COUNT(newcomers));
    tcase_add_test(tests, bus_returns_when_the_load_falls);
    tcase_add_test(tests, verdict_outlasts_a_connection);
    tcase_add_test(tests, new_connection_subscribes_to_the_left_channel);
    tcase_add_test(tests, resent_event_of_the_absence_is_a_duplicate);
    tcase_add_loop_test(tests, oversized_event_is_reported_while_another_channel_is_left, 0,
                        (int)EVB_COUNT(overlaps));
    tcase_add_test(tests, refused_history_ends_the_absence_with_a_gap);
    tcase_add_loop_test(tests, lost_ground_degrades_health_and_is_logged_once, 0,
                        (int)EVB_COUNT(losers));
    tcase_add_test(tests, busier_type_does_not_degrade_a_shrinking_backlog);
    tcase_add_loop_test(tests, live_subscription_loses_and_regains_ground, 0, 2);
    tcase_add_test(tests, lost_ground_degrades_health_while_the_history_is_trimmed);
    tcase_add_loop_test(tests, resumable_subscription_degrades_health_only_for_its_link, 0, 2);
    tcase_add_test(tests, outrun_recovery_hands_over_and_leaves_only_busy_channels);
    tcase_add_loop_test(tests, recovery_continues_for_those_that_cannot_read, 0, 2);
    tcase_add_test(tests, time_limit_of_an_outrun_recovery_spans_connections);
    tcase_add_loop_test(tests, lease_holder_never_waits_behind_thousands_of_readers, 0, 2);
    tcase_add_test(tests, partition_leaves_its_part_of_a_pattern);

    TCase *standbys = tcase_create("standby");
    suite_add_tcase(suite, standbys);
    suite_set_timeout(standbys, 60);
    tcase_add_checked_fixture(standbys, start, end);
    tcase_add_loop_test(standbys, standby_agrees_to_leave_and_the_bus_returns_for_it_alone, 0, 2);
    tcase_add_loop_test(standbys, standby_takes_over_during_an_absence, 0, 2);
    return suite_run(suite, argc, argv);
}
