/* it_silent_gaps.c - losses that leave no hole in the history are reported as gaps too: events that
 * a publisher drops, events that are never stored, and evicted checkpoints. */
#include "fixtures/acl.h"
#include "harness/callbacks.h"
#include "harness/cluster.h"

#define STATE     "evbus:history:{0}:state"
#define WITNESSES "evbus:history:{0}:checkpoints"

/* Both users have only the permissions that the first release asked for. */
static void add_user(const char *name)
{
    set_user(name, "on >secret resetkeys resetchannels &evbus:events:* &evbus:inbox:* -@all "
                   "+publish +subscribe +psubscribe +unsubscribe +punsubscribe +hello +ping "
                   "+select +client|setname ~evbus:* +hscan +eval +evalsha +time +get +set");
    set_user(name, "&evbus:events:t.*"); /* Redis compares patterns literally */
    set_user(name, "+pexpire +hget +hset +hsetnx +hmget +hdel +xadd +xlen +xrange +xrevrange "
                   "+xtrim +xinfo|stream +memory|usage +pttl +del +zadd +zrange +zremrangebyscore");
    set_user(name, "+xreadgroup +xack +xdel +xclaim +xpending +xgroup|create +xgroup|delconsumer "
                   "+xinfo|consumers +xinfo|groups");
}

struct peer {
    evbus *bus;
    const char *user;
    atomic_int events;
    pthread_mutex_t lock;
    char gaps[2048]; /* under lock: "CAUSE PATTERN," for each */
};

static struct peer publisher, subscriber;

static int on_gap(evbus_sub *sub, evbus_event *event, void *user)
{
    struct peer *peer = user;
    const char *pattern = evbus_event_field(event, "pattern");
    (void)sub;
    pthread_mutex_lock(&peer->lock);
    size_t at = strlen(peer->gaps);
    snprintf(peer->gaps + at, sizeof peer->gaps - at, "%s %s,", evbus_event_field(event, "cause"),
             pattern ? pattern : "all");
    pthread_mutex_unlock(&peer->lock);
    return 0;
}

/* It reconnects only on request. */
static void open_peer(struct peer *peer, const char *user, const char *key, const char *value)
{
    *peer = (struct peer){.user = user, .lock = PTHREAD_MUTEX_INITIALIZER};
    peer->bus = server_bus(server, "redis.username", user, "redis.password", "secret",
                           "redis.ping.interval", "50ms", "redis.ping.timeout", "60s",
                           "reconnect.max.retries", "0", "lease.ttl", "10m", key, value, NULL);
    bus_subscribe(peer->bus, "evbus.gap", NULL, on_gap, peer);
    expect_connected(peer->bus, SOON);
}

static void close_peer(struct peer *peer)
{
    ck_assert_int_eq(evbus_close(peer->bus, suite_patience(SOON)), 0);
    bus_end(peer->bus);
}

static void subscribe(struct peer *peer, const char *pattern, const char *options)
{
    expect_subscribed(bus_subscribe(peer->bus, pattern, options, handle_count, &peer->events),
                      NULL);
}

static void cut(struct peer *peer)
{
    server_command(server, "CLIENT KILL USER %s", peer->user);
    expect_mode(peer->bus, EVBUS_MODE_DEGRADED, SOON);
}

static void reconnect(struct peer *peer)
{
    ck_assert_int_eq(evbus_reconnect(peer->bus), 0);
    expect_connected(peer->bus, SOON);
}

/* With `whole`, there are no others. */
static void expect_gaps(struct peer *peer, const char *want, bool whole)
{
    char got[sizeof peer->gaps];
    struct wait wait = wait_for(SOON);
    do {
        pthread_mutex_lock(&peer->lock);
        memcpy(got, peer->gaps, sizeof got);
        pthread_mutex_unlock(&peer->lock);
    } while (!strstr(got, want) && wait_more(&wait));
    ck_assert_msg(whole ? !strcmp(got, want) : !!strstr(got, want), "%s, not %s", got, want);
}

static void forget_gaps(struct peer *peer)
{
    pthread_mutex_lock(&peer->lock);
    peer->gaps[0] = '\0';
    pthread_mutex_unlock(&peer->lock);
}

static bool is_recorded(void *type)
{
    char *text = server_text(server, "HGET " STATE " dropped");
    bool found = strstr(text, type) != NULL;
    free(text);
    return found;
}

static void expire(const char *type)
{
    int64_t before = evbus_stat(publisher.bus, "expired");
    bus_publish(publisher.bus, type, "1");
    expect_stat(publisher.bus, "expired", before + 1, SOON);
}

static void lose(char *type)
{
    cut(&publisher);
    expire(type);
    reconnect(&publisher);
    ck_assert(until(is_recorded, type, SOON));
}

/* Causes a last gap, which follows any other, and compares all of them. */
static void expect_only(struct peer *peer, const char *want)
{
    static int number;
    char type[20], all[200];
    snprintf(type, sizeof type, "end.%d", ++number);
    subscribe(peer, type, NULL);
    struct peer own = {0};
    open_peer(&own, "last", "outbox.full", "off");
    cut(&own);
    bus_publish(own.bus, type, "1");
    reconnect(&own);
    close_peer(&own);
    snprintf(all, sizeof all, "%sdropped %s,", want, type);
    expect_gaps(peer, all, true);
}

static void start(const char *key, const char *value)
{
    server = server_start(NULL);
    add_user("pub");
    add_user("sub");
    add_user("last");
    open_peer(&publisher, "pub", key, value);
    open_peer(&subscriber, "sub", NULL, NULL);
}

static void stop(void)
{
    bus_end(publisher.bus);
    bus_end(subscriber.bus);
    server_free(server);
}

/* ---- events that a publisher drops ---- */

static const char *const kinds[] = {NULL, "durable=d", "leader=l", "group=g"};
enum { KINDS = sizeof kinds / sizeof *kinds };

START_TEST(expiry_is_a_gap_for_matching_subscribers)
{
    start("outbox.age", "20ms");
    subscribe(&publisher, "t.a", NULL);
    subscribe(&subscriber, "t.*", kinds[_i]);
    lose("other.a");
    lose("t.a");
    expect_only(&subscriber, "dropped t.a,");
    expect_only(&publisher, ""); /* it has delivered the event locally */
    stop();
}
END_TEST

START_TEST(overflow_is_a_gap)
{
    static const char *const policies[] = {"drop-oldest", "drop-newest"};
    start(NULL, NULL);
    bus_end(publisher.bus);
    publisher.bus = server_bus(server, "redis.username", "pub", "redis.password", "secret",
                               "reconnect.max.retries", "0", "outbox.events", "4", "outbox.full",
                               policies[_i], NULL);
    expect_connected(publisher.bus, SOON);
    subscribe(&subscriber, "t.a", NULL);
    cut(&publisher);
    for (int i = 0; i < 100; i++)
        ck_assert_int_ne(evbus_publish(publisher.bus, "t.a", "1"), 0);
    expect_stat(publisher.bus, "evicted", 90, SOON);
    reconnect(&publisher);
    expect_gaps(&subscriber, "dropped t.a,", false);
    stop();
}
END_TEST

START_TEST(reconnecting_subscriber_gets_the_gap)
{
    start("outbox.age", "20ms");
    subscribe(&subscriber, "t.a", NULL);
    cut(&subscriber);
    lose("t.a");
    reconnect(&subscriber);
    expect_gaps(&subscriber, "dropped t.a,", true);
    cut(&subscriber);
    reconnect(&subscriber);
    expect_only(&subscriber, "dropped t.a,");
    stop();
}
END_TEST

static long long now_ms(void)
{
    return now_wall_us() / 1000;
}

/* Records only now a loss that ended at `to_ms`. */
static void plant_record(long long to_ms)
{
    char line[100];
    snprintf(line, sizeof line, "%lld %lld %lld - t.a\n", now_ms(), to_ms - 1000, to_ms);
    ck_assert_int_eq(server_command(server, "HSET " STATE " dropped %s", line), 1);
}

static bool has_passed(void *ms)
{
    return now_ms() > *(long long *)ms;
}

/* Moves the subscriber's position past `ms`, and ends it. */
static void pass_and_close(long long ms)
{
    ck_assert(until(has_passed, &ms, SOON));
    bus_publish(publisher.bus, "t.b", "1");
    expect_count(&subscriber.events, 1, SOON);
    close_peer(&subscriber);
}

static void resume(const char *options)
{
    open_peer(&subscriber, "sub", NULL, NULL);
    subscribe(&subscriber, "t.*", options);
}

START_TEST(restarted_subscriber_gets_the_gap)
{
    start("outbox.age", "20ms");
    subscribe(&subscriber, "t.*", kinds[_i + 1]);
    close_peer(&subscriber);
    lose("t.a");
    resume(kinds[_i + 1]);
    expect_only(&subscriber, "dropped t.a,");
    stop();
}
END_TEST

START_TEST(loss_is_recorded_after_the_checkpoint_has_passed_it)
{
    start(NULL, NULL);
    subscribe(&subscriber, "t.*", kinds[_i + 1]);
    long long lost_ms = now_ms() + 1;
    pass_and_close(lost_ms + 200);
    plant_record(lost_ms);
    resume(kinds[_i + 1]);
    expect_only(&subscriber, "dropped t.a,");
    stop();
}
END_TEST

/* A slow reply makes a subscription seem older than a loss that the bus knew before it. A loss that
 * ends in the future has the same effect. */
START_TEST(loss_known_before_the_restart_is_a_gap)
{
    start(NULL, NULL);
    subscribe(&subscriber, "t.*", kinds[_i + 1]);
    close_peer(&subscriber);
    plant_record(now_ms() + 600000);
    open_peer(&subscriber, "sub", NULL, NULL);
    expect_only(&subscriber, ""); /* the bus has now read the record */
    forget_gaps(&subscriber);
    subscribe(&subscriber, "t.*", kinds[_i + 1]);
    expect_only(&subscriber, "dropped t.a,");
    stop();
}
END_TEST

START_TEST(successor_gets_a_gap_once)
{
    struct peer holder;
    start("outbox.age", "20ms");
    open_peer(&holder, "sub", NULL, NULL);
    subscribe(&holder, "t.*", "leader=l");
    evbus_sub *next =
        bus_subscribe(subscriber.bus, "t.*", "leader=l", handle_count, &subscriber.events);
    expect_subscribed(next, NULL);
    lose("t.a");
    expect_gaps(&subscriber, "dropped t.a,", true);
    expect_only(&subscriber, "dropped t.a,"); /* the bus has read the record again */
    forget_gaps(&subscriber);
    close_peer(&holder);
    ck_assert(until(sub_is_leading, next, SOON));
    bus_publish(subscriber.bus, "t.b", "1");
    expect_count(&subscriber.events, 1, SOON);
    expect_only(&subscriber, "");
    stop();
}
END_TEST

START_TEST(new_subscriber_gets_no_gap)
{
    start(NULL, NULL);
    plant_record(now_ms() - 30000);
    subscribe(&subscriber, "t.*", kinds[_i]);
    expect_only(&subscriber, "");
    stop();
}
END_TEST

/* The loss is old, because the bus knows the start of a subscription only to a round trip. */
START_TEST(later_subscriber_gets_no_gap_after_a_restart)
{
    start(NULL, NULL);
    subscribe(&subscriber, "t.*", kinds[_i % KINDS]);
    if (_i < KINDS)
        close_peer(&subscriber);
    else
        pass_and_close(0);
    plant_record(now_ms() - 300000);
    resume(kinds[_i % KINDS]);
    expect_only(&subscriber, "");
    stop();
}
END_TEST

static const struct {
    const char *options, *gaps;
} starts[] = {{"from=20m", "dropped t.a,"},           {"from=5m", ""},
              {"durable=d from=20m", "dropped t.a,"}, {"durable=d from=5m", ""},
              {"leader=l from=20m", "dropped t.a,"},  {"leader=l from=5m", ""}};

START_TEST(option_from_is_the_start)
{
    start(NULL, NULL);
    subscribe(&subscriber, "t.*", starts[_i].options);
    pass_and_close(0);
    plant_record(now_ms() - 600000);
    resume(starts[_i].options);
    expect_only(&subscriber, starts[_i].gaps);
    stop();
}
END_TEST

/* A program that saves positions itself may have passed a loss before it was recorded. */
START_TEST(position_may_continue_an_earlier_subscription)
{
    char options[48];
    start(NULL, NULL);
    bus_publish(publisher.bus, "t.b", "1");
    ck_assert_int_eq(evbus_flush(publisher.bus, suite_patience(SOON)), 0);
    char *last = server_text(server, "HGET " STATE " last");
    snprintf(options, sizeof options, "from=%s", last);
    free(last);
    plant_record(now_ms() - 300000);
    subscribe(&subscriber, "t.*", options);
    expect_only(&subscriber, "dropped t.a,");
    stop();
}
END_TEST

static const char *const start_fields[][2] = {{"evbus:durable:{0}:d", "begun"},
                                              {"evbus:leader:{0}:l", "begun:t.a"},
                                              {"evbus:group:{0}", "(begun) g:evbus:events:t.a"}};

/* Version 0.4.0 stores no start, and one in the future shows that the clock was set back. */
START_TEST(unknown_start_hides_no_loss)
{
    const char *options = kinds[_i / 2 + 1], *const *at = start_fields[_i / 2];
    start(NULL, NULL);
    subscribe(&subscriber, "t.a", options);
    close_peer(&subscriber);
    ck_assert_int_eq(server_command(server, "HDEL %s %s", at[0], at[1]), 1);
    if (_i % 2)
        server_command(server, "HSET %s %s %lld", at[0], at[1], now_ms() + 3600000);
    plant_record(now_ms() - 300000);
    open_peer(&subscriber, "sub", NULL, NULL);
    subscribe(&subscriber, "t.a", options);
    expect_only(&subscriber, "dropped t.a,");
    stop();
}
END_TEST

static void open_sharded(struct peer *peer, const struct cluster *cluster)
{
    *peer = (struct peer){.lock = PTHREAD_MUTEX_INITIALIZER};
    peer->bus = bus_with("redis.url", cluster->url, "cluster.patterns", "yes", "lease.ttl", "10m",
                         "redis.ping.interval", "200ms", "redis.ping.timeout", "60s",
                         "redis.connect.timeout", "60s", "outbox.events", "1", "outbox.full",
                         "drop-newest", NULL);
    bus_subscribe(peer->bus, "evbus.gap", NULL, on_gap, peer);
    expect_connected(peer->bus, SOON);
}

static int publish_two(evbus_sub *sub, evbus_event *event, void *type)
{
    (void)sub, (void)event;
    for (int i = 0; i < 2; i++)
        evbus_publish(publisher.bus, type, "1");
    return 0;
}

/* A handler on the loop overflows the outbox, so there is exactly one drop. */
static void lose_sharded(const struct cluster *cluster, char *type)
{
    open_sharded(&publisher, cluster);
    bus_subscribe(publisher.bus, "go", "deliver=loop scope=local", publish_two, type);
    evbus_event *event = evbus_event_new("go");
    ck_assert_int_gt(evbus_publish_event(publisher.bus, event, EVBUS_LOCAL_ONLY), 0);
    evbus_event_unref(event);
    expect_stat(publisher.bus, "evicted", 1, SOON);
    evbus_close(publisher.bus, suite_patience(SOON)); /* it reports the drop */
    bus_end(publisher.bus);
}

/* One loss precedes the subscription, and one occurs before its restart. */
START_TEST(start_counts_in_a_sharded_cluster)
{
    static const char *const rows[][3] = {{"t.a", "durable=d", "dropped t.a,"},
                                          {"t.a", "leader=l", "dropped t.a,"},
                                          {"t.a", "group=g", "dropped t.a,"},
                                          {"t.*", "from=20m", "dropped t.a,dropped t.a,"}};
    struct cluster cluster;
    cluster_start(&cluster, 2, false);
    lose_sharded(&cluster, "t.a");
    long long later_ms = now_ms() + 500;
    ck_assert(until(has_passed, &later_ms, SOON));
    open_sharded(&subscriber, &cluster);
    subscribe(&subscriber, rows[_i][0], rows[_i][1]);
    close_peer(&subscriber);
    lose_sharded(&cluster, "t.a");
    open_sharded(&subscriber, &cluster);
    subscribe(&subscriber, rows[_i][0], rows[_i][1]);
    expect_gaps(&subscriber, rows[_i][2], false);
    close_peer(&subscriber);
    ck_assert_str_eq(subscriber.gaps, rows[_i][2]);
    cluster_free(&cluster);
}
END_TEST

START_TEST(own_ttl_or_report_is_no_gap)
{
    start("outbox.age", "20ms");
    subscribe(&subscriber, "t.*", NULL);
    cut(&publisher);
    for (int i = 0; i < 3; i++) {
        evbus_event *event = evbus_event_new("t.a");
        if (i > 0) /* shorter and longer than outbox.age */
            evbus_event_set_ttl(event, i == 1 ? 1 : 60000);
        ck_assert_int_gt(i > 0 ? evbus_publish_event(publisher.bus, event, 0)
                               : evbus_publish_report(publisher.bus, event, 0, on_report, NULL),
                         0);
        evbus_event_unref(event);
    }
    expect_stat(publisher.bus, "expired", 3, SOON);
    reconnect(&publisher);
    ck_assert_int_eq(evbus_flush(publisher.bus, suite_patience(SOON)), EVBUS_EFULL);
    close_peer(&publisher);
    publisher.bus = NULL;
    expect_only(&subscriber, "");
    stop();
}
END_TEST

static int publish_follow_ups(evbus_sub *sub, evbus_event *event, void *user)
{
    (void)sub, (void)event, (void)user;
    for (int i = 0; i < 100; i++)
        evbus_publish(publisher.bus, "t.a", "1");
    return 0;
}

/* The start of the newest line of the record. */
static long long recorded_from_ms(void)
{
    long long from_ms = 0;
    char *text = server_text(server, "HGET " STATE " dropped");
    ck_assert_int_eq(sscanf(text, "%*d %lld", &from_ms), 1);
    free(text);
    return from_ms;
}

/* The input is not redelivered, because it would overflow the outbox again. */
START_TEST(follow_ups_beyond_the_outbox_are_a_gap)
{
    char options[40];
    start("outbox.events", "4");
    subscribe(&subscriber, "t.a", NULL);
    subscribe(&publisher, "t.a", NULL);
    snprintf(options, sizeof options, "%s deliver=loop", kinds[_i + 1]);
    expect_subscribed(bus_subscribe(publisher.bus, "job", options, publish_follow_ups, NULL), NULL);
    long long subscribed_ms = now_ms(), later_ms = subscribed_ms + 1500;
    ck_assert(until(has_passed, &later_ms, SOON)); /* a record starts a second early */
    bus_publish(subscriber.bus, "job", "1");
    expect_gaps(&subscriber, "dropped t.a,", true);
    ck_assert_int_gt(recorded_from_ms(), subscribed_ms);
    expect_only(&publisher, ""); /* it has delivered the events locally */
    stop();
}
END_TEST

/* The other server never answers, so this one keeps its data. */
START_TEST(demotion_is_a_gap_for_the_unstored_types)
{
    if (server_skip_in_cluster("a Cluster has no REPLICAOF"))
        return;
    start(NULL, NULL);
    struct server *other = server_plan(true, NULL);
    server_run(other);
    server_stop(other);
    bus_end(publisher.bus);
    bus_end(subscriber.bus);
    subscriber.bus = NULL;
    publisher.bus = server_bus(server, "history.exclude", "t.*", "redis.ping.interval", "10m",
                               "failover.window", "0", NULL);
    expect_connected(publisher.bus, SOON);
    bus_publish(publisher.bus, "t.a", "1");
    ck_assert_int_eq(evbus_flush(publisher.bus, suite_patience(SOON)), 0);
    server_command(server, "REPLICAOF 127.0.0.1 %d", other->port);
    bus_publish(publisher.bus, "stored", "1");
    expect_mode(publisher.bus, EVBUS_MODE_DEGRADED, SOON);
    server_command(server, "REPLICAOF NO ONE");
    ck_assert(until(is_recorded, " t.a\n", SOON));
    ck_assert(!is_recorded(">"));
    server_free(other);
    stop();
}
END_TEST

START_TEST(record_is_bounded_and_covers_every_type)
{
    char type[40];
    start("outbox.full", "off");
    subscribe(&subscriber, "r0.t99", NULL);
    cut(&subscriber);
    for (int round = 0; round < 4; round++) {
        cut(&publisher);
        for (int i = 0; i < 100; i++) {
            snprintf(type, sizeof type, "r%d.t%d", round, i);
            bus_publish(publisher.bus, type, "1");
        }
        reconnect(&publisher);
        snprintf(type, sizeof type, " r%d.>", round);
        ck_assert(until(is_recorded, type, SOON));
    }
    ck_assert_int_lt(server_command(server, "HSTRLEN " STATE " dropped"), 32 * 70);
    reconnect(&subscriber);
    expect_gaps(&subscriber, "dropped all,", false);
    stop();
}
END_TEST

START_TEST(malformed_or_old_record_is_replaced)
{
    static const char *const texts[] = {"junk", "99999999999999999999 1 2 - t.a\n",
                                        "3 1 2 - t.a\n"};
    start("outbox.age", "20ms");
    subscribe(&subscriber, "t.*", NULL);
    server_command(server, "HSET " STATE " dropped %s", texts[_i]);
    lose("t.b");
    expect_only(&subscriber, "dropped t.b,");
    ck_assert(!is_recorded("t.a"));
    stop();
}
END_TEST

/* ---- events that are not stored ---- */

START_TEST(outage_is_a_gap_for_excluded_types)
{
    start(NULL, NULL);
    bus_end(subscriber.bus);
    open_peer(&subscriber, "sub", "history.exclude", "cache.*");
    subscribe(&subscriber, "t.a", NULL);
    cut(&subscriber);
    reconnect(&subscriber);
    subscribe(&subscriber, "cache.drop", NULL);
    cut(&subscriber);
    reconnect(&subscriber);
    expect_only(&subscriber, "unkept all,");
    stop();
}
END_TEST

/* ---- checkpoints ---- */

static const char *const holders[][2] = {{"durable=d", "evbus:durable:{0}:d"},
                                         {"leader=l", "evbus:leader:{0}:l"}};

static void run_holder(const char *options, const char *gaps)
{
    open_peer(&subscriber, "sub", NULL, NULL);
    subscribe(&subscriber, "t.a", options);
    expect_only(&subscriber, gaps);
    close_peer(&subscriber);
    subscriber.bus = NULL;
}

/* Redis evicts every key that has an expiry. */
START_TEST(evicted_checkpoint_is_a_gap)
{
    start(NULL, NULL);
    bus_end(subscriber.bus);
    bus_end(publisher.bus);
    publisher.bus = NULL;
    set_user("sub", "+info");
    server_command(server, "CONFIG SET maxmemory-policy volatile-lru");
    server_command(server, "CONFIG SET maxmemory 1gb");
    run_holder(holders[_i][0], "");
    server_command(server, "CONFIG SET maxmemory 1");
    struct wait wait = wait_for(SOON);
    while (server_command(server, "DBSIZE") > 1 && wait_more(&wait))
        ;
    ck_assert_int_eq(server_command(server, "EXISTS %s", holders[_i][1]), 0);
    server_command(server, "CONFIG SET maxmemory 1gb");
    run_holder(holders[_i][0], "evicted t.a,");
    run_holder(holders[_i][0], "");
    stop();
}
END_TEST

/* Without INFO, eviction cannot be ruled out. */
START_TEST(deleted_durable_is_no_gap)
{
    start(NULL, NULL);
    bus_end(subscriber.bus);
    run_holder("durable=d", "");
    ck_assert_int_eq(server_command(server, "HEXISTS " WITNESSES " evbus:durable:{0}:d"), 1);
    ck_assert_int_eq(evbus_durable_delete(publisher.bus, "d", suite_patience(SOON)), 1);
    ck_assert_int_eq(server_command(server, "EXISTS " WITNESSES), 0);
    set_user("sub", "+info");
    run_holder("durable=d", "");
    ck_assert_int_eq(server_command(server, "HEXISTS " WITNESSES " evbus:durable:{0}:d"), 0);
    ck_assert_int_eq(server_command(server, "DEL evbus:durable:{0}:d"), 1);
    run_holder("durable=d", "");
    stop();
}
END_TEST

START_TEST(running_holder_restores_its_checkpoint)
{
    start(NULL, NULL);
    server_command(server, "HSET " WITNESSES " expired %s", "1 2");
    subscribe(&subscriber, "t.a", holders[_i][0]);
    ck_assert_int_eq(server_command(server, "HEXISTS " WITNESSES " expired"), 0);
    cut(&subscriber);
    ck_assert_int_eq(server_command(server, "DEL %s", holders[_i][1]), 1);
    bus_publish(publisher.bus, "t.a", "1");
    reconnect(&subscriber);
    expect_count(&subscriber.events, 1, SOON);
    expect_only(&subscriber, "");
    stop();
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("silent_gaps");
    suite_add_loop(suite, "expiry", expiry_is_a_gap_for_matching_subscribers, 60, KINDS);
    suite_add_loop(suite, "overflow", overflow_is_a_gap, 60, 2);
    suite_add(suite, "reconnecting", reconnecting_subscriber_gets_the_gap, 60);
    suite_add_loop(suite, "restarted", restarted_subscriber_gets_the_gap, 60, KINDS - 1);
    suite_add_loop(suite, "known_before", loss_known_before_the_restart_is_a_gap, 60, KINDS - 1);
    suite_add(suite, "successor", successor_gets_a_gap_once, 60);
    suite_add_loop(suite, "new", new_subscriber_gets_no_gap, 60, KINDS);
    suite_add_loop(suite, "late_record", loss_is_recorded_after_the_checkpoint_has_passed_it, 60,
                   KINDS - 1);
    suite_add_loop(suite, "later", later_subscriber_gets_no_gap_after_a_restart, 60, 2 * KINDS);
    suite_add_loop(suite, "from", option_from_is_the_start, 60, sizeof starts / sizeof *starts);
    suite_add(suite, "position", position_may_continue_an_earlier_subscription, 60);
    suite_add_loop(suite, "unknown_start", unknown_start_hides_no_loss, 60, 2 * (KINDS - 1));
    suite_add_loop(suite, "sharded", start_counts_in_a_sharded_cluster, 60, 4);
    suite_add(suite, "own_ttl_or_report", own_ttl_or_report_is_no_gap, 60);
    suite_add_loop(suite, "follow_ups", follow_ups_beyond_the_outbox_are_a_gap, 60, KINDS - 1);
    suite_add(suite, "demotion", demotion_is_a_gap_for_the_unstored_types, 60);
    suite_add(suite, "bounded", record_is_bounded_and_covers_every_type, 60);
    suite_add_loop(suite, "malformed", malformed_or_old_record_is_replaced, 60, 3);
    suite_add(suite, "excluded", outage_is_a_gap_for_excluded_types, 60);
    suite_add_loop(suite, "evicted", evicted_checkpoint_is_a_gap, 60, 2);
    suite_add(suite, "deleted", deleted_durable_is_no_gap, 60);
    suite_add_loop(suite, "running_holder", running_holder_restores_its_checkpoint, 60, 2);
    return suite_run(suite, argc, argv);
}
