/* shard_dial.c - a shard's states, and how it connects, fails and retries. Loop only. */
#include "base/clock.h"
#include "base/plural.h"
#include "base/rand.h"
#include "redis/shard/shard.h"
#include <stdio.h>
#include <string.h>

/* ---- states ---- */

static const struct {
    const char *name;
    unsigned next; /* the legal edges */
} states[EVB_REDIS_STATES] = {
#define TO(state) (1u << EVB_REDIS_##state)
    [EVB_REDIS_OFF] = {"off", TO(RESOLVING) | TO(DIALING) | TO(CLOSING)},
    [EVB_REDIS_RESOLVING] = {"resolving", TO(DIALING) | TO(BACKOFF) | TO(CLOSING)},
    [EVB_REDIS_DIALING] = {"dialing", TO(DIALING) | TO(HANDSHAKE) | TO(BACKOFF) | TO(CLOSING)},
    [EVB_REDIS_HANDSHAKE] = {"handshake", TO(DIALING) | TO(READY) | TO(BACKOFF) | TO(CLOSING)},
    [EVB_REDIS_READY] = {"ready", TO(BACKOFF) | TO(CLOSING)},
    [EVB_REDIS_BACKOFF] = {"backoff", TO(RESOLVING) | TO(DIALING) | TO(OFF) | TO(CLOSING)},
    [EVB_REDIS_CLOSING] = {"closing", TO(OFF)},
#undef TO
};

const char *evb_redis_state_name(enum evb_redis_state state)
{
    return states[state].name;
}

bool evb_redis_state_may(enum evb_redis_state from, enum evb_redis_state to)
{
    return states[from].next & (1u << to);
}

/* ---- the two connections ---- */

enum { MOVE_MS = 700 };              /* buses that follow a failover connect within this time */
enum { EXTRA_LOGIN_LEAD_MS = 2000 }; /* enough to find a distant master and connect with TLS */

static void dial(struct evb_redis *redis);

enum evb_redis_state evb_redis_state(const struct evb_redis *redis)
{
    return (enum evb_redis_state)atomic_load_explicit(&redis->state, memory_order_relaxed);
}

void evb_redis_enter(struct evb_redis *redis, enum evb_redis_state to, const char *why)
{
    enum evb_redis_state from = evb_redis_state(redis);
    if (!evb_redis_state_may(from, to)) {
        evb_log(redis->log, EVBUS_LOG_ERROR, "redis: invalid state change from %s to %s",
                evb_redis_state_name(from), evb_redis_state_name(to));
        return;
    }
    atomic_store(&redis->state, to);
    if (to == EVB_REDIS_READY) {
        atomic_store(&redis->outbox.resumed_us, evb_clock_mono_us());
        redis->extra_login.is_used = false;
        redis->extra_login.pause_end_ms = 0;
    }
    atomic_store(&redis->outbox.up, to == EVB_REDIS_READY);
    evb_log(redis->log, EVBUS_LOG_DEBUG, "redis: %s -> %s (%s)", evb_redis_state_name(from),
            evb_redis_state_name(to), why);
    if (to == EVB_REDIS_OFF)
        evb_target_rest(&redis->target);
    redis->hooks->state(from, to, why, redis->user);
}

static void hang_up(struct evb_redis *redis)
{
    evb_target_stop(&redis->target);
    evb_conn_close(&redis->publisher);
    evb_conn_close(&redis->subscriber);
    evb_subs_reset(&redis->subs);
    evb_timer_stop(&redis->timer);
    evb_timer_stop(&redis->deadline);
    evb_timer_stop(&redis->pause);
    evb_stream_link_lost(&redis->stream);
    evb_recovery_lost(&redis->recovery);
    evb_asks_lost(&redis->asks);
    evb_grouped_lost(&redis->grouped);
    evb_heart_reset(&redis->heart);
    redis->lacks.told = 0;
    redis->asks_mark = false;
    redis->waited_for = 0;
    atomic_store(&redis->rtt_us, -1);
}

static void start_retry_timer(struct evb_redis *redis)
{
    atomic_store(&redis->retry_at_ms, redis->retry.at_ms);
    evb_timer_set(&redis->timer, evb_retry_wait_ms(&redis->retry, &redis->client->login));
}

static void wait_to_retry(struct evb_redis *redis, int error, int64_t wait_ms)
{
    evb_retry_plan(&redis->retry, &redis->client->login, error, wait_ms);
    start_retry_timer(redis);
}

/* A refused extra login neither postpones the next attempt nor counts towards
 * reconnect.max.retries. False: this failure is another one. */
static bool resume_pause(struct evb_redis *redis, int error)
{
    int64_t end_ms = redis->extra_login.pause_end_ms;
    redis->extra_login.pause_end_ms = 0;
    if (error != EVBUS_EAUTH || end_ms <= evb_clock_mono_ms())
        return false;

    evb_retry_plan(&redis->retry, &redis->client->login, error, 0);
    redis->retry.at_ms = end_ms;
    start_retry_timer(redis);
    return true;
}

static void back_off(struct evb_redis *redis, int error, const char *why)
{
    evb_redis_enter(redis, EVB_REDIS_BACKOFF, why);
    if (resume_pause(redis, error))
        return;
    atomic_store(&redis->attempts, redis->backoff.attempts + 1);
    if (!redis->moves && redis->set.max_retries >= 0 &&
        redis->backoff.attempts >= redis->set.max_retries) {
        evb_log(redis->log, EVBUS_LOG_ERROR,
                "redis: gave up after %d %s (%s): local only until evbus_reconnect()",
                redis->backoff.attempts + 1,
                evb_plural(redis->backoff.attempts + 1, "failure", "failures"), why);
        atomic_store(&redis->retry_at_ms, 0);
        evb_redis_enter(redis, EVB_REDIS_OFF, why);
        return;
    }
    wait_to_retry(redis, error, evb_backoff_next_ms(&redis->backoff));
}

static bool is_connecting(enum evb_redis_state state)
{
    return state == EVB_REDIS_DIALING || state == EVB_REDIS_HANDSHAKE;
}

/* Of several addresses, names the one that failed. */
static void explain(const struct evb_redis *redis, const char *why, char *out, size_t room)
{
    const char *host = evb_target_now(&redis->target)->host;
    bool adds =
        is_connecting(evb_redis_state(redis)) && redis->target.count > 1 && !strstr(why, host);
    snprintf(out, room, "%s%s%s", adds ? host : "", adds ? ": " : "", why);
    if (redis->served[0]) /* the settings have worked before */
        return;
    const struct evb_redis_settings *set = &redis->set;
    bool may_be_plain = set->tls.enabled && strstr(why, EVB_PLAIN_PORT_HINT);
    if (set->sentinel_variable)
        evb_fault_append(out, room, " (%s turned on Sentinel)", set->sentinel_variable);
    if (may_be_plain && !set->tls_origin)
        evb_fault_append(out, room, "; or use redis:// instead of rediss://");
    else if (may_be_plain)
        evb_fault_append(out, room, "; or set tls.enabled=no (%s turned on TLS)", set->tls_origin);
    else if (set->tls_variable)
        evb_fault_append(out, room, " (%s turned on TLS)", set->tls_variable);
}

/* Most faults hit both connections, and either can be the first to fail. */
static const char *without_connection_name(const char *text)
{
    static const char separator[] = " connection: ";
    const char *at = strstr(text, separator);
    return at ? at + strlen(separator) : text;
}

/* Each reason is a warning once: the `last` address speaks for all, and one shard for all that
 * share its connection. Those may fail for different reasons, so each also remembers its own. */
static void log_loss(struct evb_redis *redis, enum evb_redis_state was, bool last, int error,
                     const char *text)
{
    struct evb_trunks *trunks = redis->set.trunks;
    bool begins = !trunks && (was == EVB_REDIS_READY || redis->backoff.attempts == 0);
    const char *reason = without_connection_name(text);
    bool is_known = !strcmp(reason, redis->told) || (trunks && !strcmp(reason, trunks->told));
    bool news = begins || (last && !is_known);
    int repeated = trunks ? EVBUS_LOG_DEBUG : EVBUS_LOG_INFO;
    evb_client_report(redis->client, news ? EVB_LOG_OUTAGE : repeated, error, text);
    if (news || last)
        snprintf(redis->told, sizeof redis->told, "%s", reason);
    if (news && trunks)
        snprintf(trunks->told, sizeof trunks->told, "%s", reason);
}

static bool has_untried_password(const struct evb_redis *redis, int error)
{
    return error == EVBUS_EAWAY && evb_redis_state(redis) == EVB_REDIS_HANDSHAKE && !redis->moves &&
           !redis->set.trunks && evb_conn_has_untried_password(&redis->publisher);
}

void evb_redis_lose(struct evb_redis *redis, int error, const char *why)
{
    enum evb_redis_state was = evb_redis_state(redis);
    char text[EVB_FAULT_TEXT];
    explain(redis, why, text, sizeof text); /* `why` may stand in a reply that is freed below */
    if (was == EVB_REDIS_OFF || was == EVB_REDIS_BACKOFF || was == EVB_REDIS_CLOSING)
        return;
    if (has_untried_password(redis, error)) { /* the attempt has not failed yet */
        hang_up(redis);
        dial(redis);
        return;
    }
    evb_fault_set(&redis->fault, error, text);
    if (error == EVBUS_EAWAY && !redis->moves)
        evb_target_doubt(&redis->target, true);
    hang_up(redis);
    if (was == EVB_REDIS_READY)
        evb_oversize_note_loss(redis, error);
    evb_outbox_link_lost(&redis->outbox);
    EVB_LIST_EACH(&redis->replica_waits, node)
        evb_list_remove(node);
    if (was != EVB_REDIS_READY) {
        evb_count(redis->metrics, EVB_COUNT_connect_errors, 1);
        evb_count_cause(redis->metrics, EVB_CAUSES_CONNECT, error, 1);
    } else if (!redis->set.trunks) { /* where the bus counts */
        evb_count(redis->metrics, EVB_COUNT_disconnects, 1);
        evb_count_cause(redis->metrics, EVB_CAUSES_DISCONNECT, error, 1);
    }
    /* The master may have another address. A refused password is not sent to other hosts. */
    bool refused = was == EVB_REDIS_HANDSHAKE && error == EVBUS_EAUTH;
    bool more = is_connecting(was) && !refused && evb_target_next(&redis->target);
    log_loss(redis, was, !more, error, text);
    if (more) {
        dial(redis);
        return;
    }
    if (redis->target.sentinel && is_connecting(was) && !redis->served[0] && !redis->moves)
        evb_sentinel_try_rival(redis->target.sentinel);
    back_off(redis, error, text);
}

int evb_redis_load(struct evb_redis *redis)
{
    return evb_client_load(redis->client);
}

/* Shared connections sign in by themselves. */
static int ride(struct evb_redis *redis, const struct evb_address *address)
{
    struct evb_trunks *trunks = redis->set.trunks;
    const char *tag = redis->set.stream.tag;
    redis->publisher.state = redis->subscriber.state = EVB_CONN_DIALING;
    int rc = evb_trunks_ride(trunks, &redis->publisher.link, false, redis->set.rider, tag, address);
    if (rc == 0)
        rc = evb_trunks_ride(trunks, &redis->subscriber.link, true, redis->set.rider, tag, address);
    return rc;
}

/* Both use one password. Their deadline is the shard's, which lasts until it is READY. */
static int connect_pair(struct evb_redis *redis, const struct evb_address *address)
{
    int rc = evb_client_prepare(redis->client);
    if (rc != 0)
        evb_target_end(&redis->target); /* another address would change nothing */
    else
        rc = evb_conn_dial(&redis->publisher, address);
    if (rc == 0)
        rc = evb_conn_dial(&redis->subscriber, address);
    evb_login_forget(&redis->client->login);
    redis->publisher.link.held = redis->subscriber.link.held = rc == 0;
    return rc;
}

static void dial(struct evb_redis *redis)
{
    const struct evb_address *address = evb_target_now(&redis->target);
    evb_redis_enter(redis, EVB_REDIS_DIALING, address->path ? address->path : address->host);
    evb_timer_set_timeout(&redis->timer, redis->set.connect_timeout_ms);
    int rc = redis->set.trunks ? ride(redis, address) : connect_pair(redis, address);
    if (rc != 0)
        evb_redis_lose(redis, rc, evbus_last_error());
    else
        evb_target_race(&redis->target, &redis->publisher.link);
}

void evb_redis_found(const char *why, void *user)
{
    struct evb_redis *redis = user;
    if (why)
        evb_redis_lose(redis, redis->target.error, why);
    else
        dial(redis);
}

/* After a failover: the old connections are given up at once. What the old master has answered
 * counts, and what it has failed to do does not count against the new one. All buses hear of the
 * failover in the same moment, so each one waits for a random time before it connects. */
void evb_redis_moved(const char *why, void *user)
{
    struct evb_redis *redis = user;
    if (evb_redis_state(redis) == EVB_REDIS_READY)
        evb_link_read(&redis->publisher.link);
    redis->moves = true;
    evb_redis_lose(redis, EVBUS_EAWAY, why);
    redis->moves = false;
    if (evb_redis_state(redis) != EVB_REDIS_BACKOFF)
        return;
    evb_backoff_reset(&redis->backoff);
    wait_to_retry(redis, 0, (int64_t)evb_rand_below(MOVE_MS));
}

void evb_redis_start(struct evb_redis *redis)
{
    enum evb_redis_state state = evb_redis_state(redis);
    if (state != EVB_REDIS_OFF && state != EVB_REDIS_BACKOFF)
        return;
    evb_timer_stop(&redis->timer);
    atomic_store(&redis->retry_at_ms, 0);
    if (!evb_target_is_known(&redis->target)) {
        evb_redis_enter(redis, EVB_REDIS_RESOLVING,
                        redis->target.sentinel ? redis->set.sentinel.master : redis->set.host);
        evb_timer_set_timeout(&redis->timer, redis->set.connect_timeout_ms);
    }
    int rc = evb_target_find(&redis->target);
    if (rc == 1)
        dial(redis);
    else if (rc != 0)
        evb_redis_lose(redis, rc, evbus_last_error());
}

static bool may_try_extra_login(const struct evb_redis *redis)
{
    return evb_redis_state(redis) == EVB_REDIS_BACKOFF && redis->retry.refused &&
           !redis->extra_login.is_used;
}

int64_t evb_redis_extra_login_lead_ms(const struct evb_redis *redis)
{
    return may_try_extra_login(redis) ? EXTRA_LOGIN_LEAD_MS : 0;
}

/* All partitions try at once, so that they share one lookup and one login to each master. */
void evb_redis_try_extra_login(struct evb_redis *redis)
{
    if (!may_try_extra_login(redis) ||
        evb_outbox_next_age_limit_ms(&redis->outbox) > evb_clock_mono_ms() + EXTRA_LOGIN_LEAD_MS)
        return;

    EVB_LIST_EACH(&redis->outbox.account->outboxes, node) {
        struct evb_redis *shard = evb_container(node, struct evb_redis, outbox.node);
        if (!may_try_extra_login(shard))
            continue;
        shard->extra_login.is_used = true;
        shard->extra_login.pause_end_ms = shard->retry.at_ms;
        evb_redis_start(shard);
    }
}

void evb_redis_stop(struct evb_redis *redis)
{
    if (evb_redis_state(redis) == EVB_REDIS_CLOSING)
        return;
    evb_redis_enter(redis, EVB_REDIS_CLOSING, "the bus is closing");
    hang_up(redis);
    evb_timer_stop(&redis->expiry);
    atomic_store(&redis->retry_at_ms, 0);
    evb_redis_enter(redis, EVB_REDIS_OFF, "the bus is closing");
}
