/* sentinel.c - finds the master, and watches for failovers. Loop only. */
#include "redis/topology/sentinel.h"
#include "base/alloc.h"
#include "base/clock.h"
#include "base/err.h"
#include "base/minmax.h"
#include <evbus.h>
#include <stdio.h>
#include <string.h>

enum {
    SILENT_MS = 2000,  /* a Sentinel that stops answering for this long is given up */
    ASK_MS = 500,      /* interval for polling the watched Sentinel */
    HASTE_MS = 200,    /* the same while a failover may be imminent */
    OPINION_MS = 100,  /* longest wait for a second Sentinel; short programs close within 500 ms */
    REFRESH_MS = 10000 /* interval for requesting the list of Sentinels */
};

/* ---- the list ---- */

static struct evb_sentry *find(const struct evb_sentinel *sentinel, const struct evb_host *host)
{
    for (int i = 0; i < sentinel->count; i++) {
        const struct evb_host *known = &sentinel->sentry[i]->dialer.endpoint.host;
        if (known->port == host->port && !strcmp(known->name, host->name))
            return sentinel->sentry[i];
    }
    return NULL;
}

static void forget(struct evb_sentinel *sentinel, int i)
{
    evb_dialer_fini(&sentinel->sentry[i]->dialer);
    evb_free(sentinel->sentry[i]);
    sentinel->count--;
    for (; i < sentinel->count; i++)
        sentinel->sentry[i] = sentinel->sentry[i + 1];
    sentinel->tried = 0;
}

/* Forgets discovered Sentinels that no other Sentinel has listed recently. */
static void forget_old(struct evb_sentinel *sentinel)
{
    int64_t before_ms = evb_clock_mono_ms() - 3 * REFRESH_MS;
    for (int i = sentinel->count - 1; i >= sentinel->configured; i--)
        if (sentinel->sentry[i]->state == EVB_SENTRY_CLOSED &&
            sentinel->sentry[i]->learned_ms < before_ms)
            forget(sentinel, i);
}

/* False: no memory. If the list is full, the Sentinel is ignored. */
static bool add(struct evb_sentinel *sentinel, const struct evb_endpoint *at)
{
    struct evb_sentry *sentry = find(sentinel, &at->host);
    if (!sentry && sentinel->count == EVB_HOSTS_MOST)
        return true;
    if (!sentry) {
        sentry = evb_calloc(1, sizeof *sentry);
        if (!sentry || evb_sentry_init(sentry, &sentinel->all, at) != 0) {
            evb_free(sentry);
            return false;
        }
        sentinel->sentry[sentinel->count++] = sentry;
    }
    /* Sentinels list each other by address, but a certificate may have only the name. */
    struct evb_tls_names *names = &sentry->dialer.endpoint.names;
    if (strcmp(names->server, at->names.server) != 0)
        memcpy(names->alias, at->names.server, sizeof names->alias);
    sentry->learned_ms = evb_clock_mono_ms();
    return true;
}

/* ---- the search ---- */

static void note(struct evb_sentinel *sentinel, const struct evb_sentry *sentry, int error,
                 const char *why)
{
    evb_search_error_note(&sentinel->error, "sentinel ", &sentry->dialer, error, why);
}

static bool is_waiting(const struct evb_sentry *sentry)
{
    return sentry->state == EVB_SENTRY_OPENING || sentry->state == EVB_SENTRY_ASKED;
}

static bool is_configured(const struct evb_sentry *sentry)
{
    return evb_clock_mono_ms() < sentry->trusted_until_ms;
}

static void search(struct evb_sentinel *sentinel)
{
    sentinel->searching = true;
    sentinel->tried = 0;
    for (int i = 0; i < sentinel->count; i++)
        sentinel->sentry[i]->behind = false;
    sentinel->error.code = 0;
    evb_timer_set(&sentinel->timer, 0);
    if (sentinel->wanted ||
        sentinel->all.client.tls.set.verify != EVB_TLS_NONE) /* logs a warning */
        evb_tls_load(&sentinel->all.client.tls,
                     sentinel->all.client.log); /* if it fails, the old files stay */
}

/* Connects to the next Sentinel that this search has not asked. False: there is none. */
static bool try_next(struct evb_sentinel *sentinel)
{
    for (int n = 0; n < sentinel->count; n++) {
        int i = (sentinel->next + n) % sentinel->count;
        struct evb_sentry *sentry = sentinel->sentry[i];
        if (sentinel->tried & 1u << i)
            continue;
        sentinel->tried |= 1u << i;
        if (is_waiting(sentry))
            continue;
        evb_sentry_close(sentry);
        sentry->asks_others = !sentinel->master.port; /* for the second opinion */
        int rc = evb_sentry_open(sentry, is_configured(sentry));
        if (rc == 0) {
            sentinel->next = (i + 1) % sentinel->count;
            return true;
        }
        note(sentinel, sentry, rc, evbus_last_error());
    }
    return false;
}

/* Reports the failure to the waiting caller, which will retry. The epoch is reset, because a master
 * of an earlier epoch is better than none. */
static void tell_failure(struct evb_sentinel *sentinel, int error, const char *why)
{
    sentinel->wanted = false;
    sentinel->master.epoch = -1;
    sentinel->hooks->found(error, why, sentinel->user);
}

/* One Sentinel may be known both by name and by address. */
static int count_addresses(const struct evb_sentinel *sentinel, bool only_behind)
{
    int count = 0;
    for (int i = 0; i < sentinel->count; i++) {
        const struct evb_address *at = &sentinel->sentry[i]->dialer.conn.link.address;
        bool counts = at->port && (!only_behind || sentinel->sentry[i]->behind);
        for (int k = 0; counts && k < i; k++) {
            const struct evb_address *other = &sentinel->sentry[k]->dialer.conn.link.address;
            counts = other->port != at->port || strcmp(other->host, at->host) != 0 ||
                     (only_behind && !sentinel->sentry[k]->behind);
        }
        count += counts;
    }
    return count;
}

/* SENTINEL REMOVE and MONITOR restart the epochs at 0. Such Sentinels look outdated, so only a
 * majority is believed. Unreachable Sentinels do not count towards it. */
static bool is_configured_anew(const struct evb_sentinel *sentinel)
{
    int entries = 0, votes = 2 * count_addresses(sentinel, true);
    for (int i = 0; i < sentinel->count; i++)
        entries += sentinel->sentry[i]->behind;
    return entries == sentinel->count ||
           (votes > count_addresses(sentinel, false) && votes > sentinel->configured &&
            votes > sentinel->count - sentinel->configured);
}

/* All Sentinels have failed. The watch retries by itself, but pauses longer after a refused
 * password. */
static void give_up(struct evb_sentinel *sentinel)
{
    char why[EVB_FAULT_TEXT];
    int error = evb_sentinel_explain(sentinel, why, sizeof why);
    sentinel->searching = false;
    sentinel->watched = NULL;
    if (sentinel->wanted) {
        tell_failure(sentinel, error, why);
        return;
    }
    if (is_configured_anew(sentinel)) {
        sentinel->master.epoch = -1;
        evb_timer_set(&sentinel->timer, 0);
        return;
    }
    evb_timer_set(&sentinel->timer, error == EVBUS_EAUTH ? EVB_LOGIN_PAUSE_MS : ASK_MS);
    if (!sentinel->silent)
        evb_log(sentinel->all.client.log, EVB_LOG_STATE,
                "redis: no Sentinel is connected, so a failover would go unannounced: %s", why);
    sentinel->silent = true;
}

/* ---- the watch ---- */

/* An address of a name that no Sentinel has listed and that has never connected: it may be dead. */
static bool is_unconfirmed(const struct evb_sentry *sentry)
{
    const struct evb_endpoint *at = &sentry->dialer.endpoint;
    return strcmp(at->host.name, at->names.server) != 0 && !at->names.alias[0] &&
           !sentry->dialer.conn.link.last_read_us;
}

/* Picks the Sentinel to subscribe to. It avoids the watched one, which may be cut off together with
 * the old master. Each refresh picks the next, so that all Sentinels are used in turn. */
static struct evb_sentry *pick_for_ear(struct evb_sentinel *sentinel)
{
    const struct evb_address *watched = &sentinel->watched->dialer.conn.link.address;
    for (int n = 0; n < sentinel->count; n++) {
        int i = (sentinel->next + n) % sentinel->count;
        struct evb_sentry *sentry = sentinel->sentry[i];
        const struct evb_host *host = &sentry->dialer.endpoint.host;
        if (sentry == sentinel->watched || is_unconfirmed(sentry) ||
            (host->port == watched->port && !strcmp(host->name, watched->host)))
            continue;
        sentinel->next = (i + 1) % sentinel->count; /* the next choice if this one fails */
        return sentry;
    }
    return sentinel->watched;
}

static bool is_heard(const struct evb_sentry *ear)
{
    int64_t now_ms = evb_clock_mono_ms();
    if (ear->state == EVB_SENTRY_LISTENING)
        return now_ms - ear->dialer.conn.link.last_read_us / 1000 <= SILENT_MS + ASK_MS;
    return ear->state != EVB_SENTRY_CLOSED;
}

static void keep_ear(struct evb_sentinel *sentinel)
{
    struct evb_sentry *ear = &sentinel->ear;
    bool rests = evb_clock_mono_ms() < sentinel->refresh_ms;
    if (rests && (sentinel->deaf || is_heard(ear))) {
        if (ear->state == EVB_SENTRY_LISTENING)
            evb_sentry_ping(ear);
        return;
    }
    const struct evb_sentry *from = pick_for_ear(sentinel);
    sentinel->deaf = false;
    evb_sentry_close(ear);
    ear->dialer.endpoint = from->dialer.endpoint;
    if (evb_sentry_open(ear, is_configured(from)) != 0)
        evb_sentry_close(ear);
}

static void ask_watched(struct evb_sentinel *sentinel)
{
    int64_t now_ms = evb_clock_mono_ms();
    sentinel->watched->asks_others = now_ms >= sentinel->refresh_ms;
    if (sentinel->watched->asks_others) {
        sentinel->refresh_ms = now_ms + REFRESH_MS;
        forget_old(sentinel);
    }
    evb_timer_set(&sentinel->timer, EVB_DIAL_STEP_MS);
    evb_sentry_ask(sentinel->watched, SILENT_MS);
}

static void on_timer(void *user)
{
    struct evb_sentinel *sentinel = user;
    for (int i = 0; i < sentinel->count; i++) /* the loop may have been held up */
        if (is_waiting(sentinel->sentry[i]))
            evb_link_read(&sentinel->sentry[i]->dialer.conn.link);
    evb_link_read(&sentinel->ear.dialer.conn.link);
    if (!sentinel->on || sentinel->timer.at_ms)
        return; /* the replies just read have decided the next step */
    if (!sentinel->searching && sentinel->watched && sentinel->watched->state == EVB_SENTRY_IDLE) {
        keep_ear(sentinel);
        ask_watched(sentinel);
        return;
    }
    if (!sentinel->searching)
        search(sentinel);
    bool waits = try_next(sentinel);
    for (int i = 0; i < sentinel->count; i++)
        waits = waits || is_waiting(sentinel->sentry[i]);
    if (waits)
        evb_timer_set(&sentinel->timer, EVB_DIAL_STEP_MS);
    else
        give_up(sentinel);
}

/* ---- answers ---- */

static void on_other(const struct evb_endpoint *endpoint, void *user)
{
    add(user, endpoint); /* without memory, a later refresh adds it */
}

static void on_address(const struct evb_sentry *resolved, const struct evb_endpoint *endpoint,
                       void *user)
{
    struct evb_sentinel *sentinel = user;
    const struct evb_sentry *name = find(sentinel, &resolved->dialer.endpoint.host);
    add(sentinel, endpoint);
    struct evb_sentry *sentry = find(sentinel, &endpoint->host);
    if (!sentry || !name || name->trusted_until_ms != INT64_MAX ||
        sentry->trusted_until_ms == INT64_MAX)
        return;
    sentry->trusted_until_ms = evb_clock_mono_ms() + EVB_RESOLVED_MS;
    for (int i = 0; sentry->foreign && i < sentinel->count; i++)
        if (sentinel->sentry[i] == sentry)
            sentinel->tried &= ~(1u << i); /* this search asks it again */
    sentry->foreign = false;
}

/* The second Sentinel has no usable answer, so the first one counts. */
static void forgo_opinion(struct evb_sentinel *sentinel)
{
    if (sentinel->opinion.at_ms)
        evb_timer_set(&sentinel->opinion, 0);
}

static void on_down(struct evb_sentry *sentry, int error, const char *why, void *user)
{
    struct evb_sentinel *sentinel = user;
    if (sentry == &sentinel->ear) { /* the next poll reconnects it */
        sentinel->deaf = error == EVBUS_EDENIED;
        forgo_opinion(sentinel);
        return;
    }
    note(sentinel, sentry, error, why);
    if (sentinel->watched == sentry)
        sentinel->watched = NULL;
    evb_timer_set(&sentinel->timer, 0);
}

static void on_hinted(struct evb_sentry *sentry, void *user)
{
    evb_sentry_close(sentry); /* a subscribed connection cannot query, so reconnect */
    if (evb_sentry_open(sentry, true) != 0)
        evb_sentry_close(sentry);
    evb_sentinel_look(user);
}

/* Makes this Sentinel the watched one, and closes the connections to the others. */
static void watch(struct evb_sentinel *sentinel, struct evb_sentry *sentry, bool shaky)
{
    if (sentinel->silent)
        evb_log(sentinel->all.client.log, EVB_LOG_STATE, "redis: a sentinel answers again");
    sentinel->searching = sentinel->silent = false;
    if (sentinel->watched != sentry)
        sentinel->refresh_ms = 0;
    sentinel->watched = sentry;
    for (int i = 0; i < sentinel->count; i++)
        if (sentinel->sentry[i] != sentry)
            evb_sentry_close(sentinel->sentry[i]);
    int64_t pause_ms = shaky ? HASTE_MS : ASK_MS;
    evb_timer_set(&sentinel->timer, sentinel->refresh_ms ? pause_ms : 0);
}

/* Announces the master. Reports show the address of the connection, so a new master is recorded
 * only after the old connection has been closed. */
static void hand_out(struct evb_sentinel *sentinel, bool moved)
{
    char sentry[EVB_HOST_ROOM + 10], master[EVB_HOST_ROOM + 10], why[EVB_HOST_ROOM + 60];
    bool wanted = sentinel->wanted, breaks = moved && !wanted;
    evb_host_show(sentinel->master.host, sentinel->master.port, master, sizeof master);
    evb_fault_read(&sentinel->asked, sentry, sizeof sentry);
    evb_timer_stop(&sentinel->opinion);
    if (wanted || moved)
        evb_log(sentinel->all.client.log, EVBUS_LOG_INFO, "redis: sentinel %s: the master %s is %s",
                sentry, sentinel->all.master, master);
    sentinel->fresh = breaks || (sentinel->fresh && !wanted);
    sentinel->wanted = false;
    snprintf(why, sizeof why, "failover: %s is the master now", master);
    if (breaks)
        sentinel->hooks->moved(why, sentinel->user);
    evb_fault_set(&sentinel->named, 0, master);
    if (wanted)
        sentinel->hooks->found(0, NULL, sentinel->user);
}

static void on_no_opinion(void *user)
{
    hand_out(user, false);
}

/* The watched Sentinel may only be slow, and a faster one may name a former master. A bus that has
 * been connected does not wait for it, because that would delay its recovery. */
static bool yields_to_watched(const struct evb_sentinel *sentinel, const struct evb_sentry *sentry)
{
    if (!sentinel->is_new_bus || !sentinel->watched || sentry == sentinel->watched)
        return false;
    return sentinel->confirmed || sentry == &sentinel->ear;
}

/* While there is a master, only a later epoch can replace it, because Sentinels may know the same
 * master by different names. */
static bool is_behind(const struct evb_sentinel *sentinel, const struct evb_sentry *sentry,
                      const struct evb_master *master)
{
    const struct evb_master *last = &sentinel->master;
    bool lacks_master =
        sentinel->wanted && !sentinel->opinion.at_ms && !yields_to_watched(sentinel, sentry);
    return master->epoch >= 0 &&
           (lacks_master ? master->epoch < last->epoch : master->epoch <= last->epoch);
}

/* True if the Sentinel belongs to this installation. Without known ids, nothing can be checked. */
static bool admit(struct evb_sentinel *sentinel, struct evb_sentry *sentry, bool same_master)
{
    sentry->trusted = sentry->trusted || same_master || !sentinel->ids.added ||
                      evb_ids_overlap(&sentinel->ids, &sentry->peers);
    if (sentry->trusted)
        evb_ids_merge(&sentinel->ids, &sentry->peers);
    sentry->peers.added = 0;
    return sentry->trusted;
}

static void reject(struct evb_sentinel *sentinel, struct evb_sentry *sentry, const char *why)
{
    evb_sentry_close(sentry);
    if (sentry == &sentinel->ear)
        forgo_opinion(sentinel);
    else
        on_down(sentry, EVBUS_EAWAY, why, sentinel);
}

/* Takes a Sentinel's answer, and announces it unless a second opinion is awaited. */
static void adopt(struct evb_sentinel *sentinel, const struct evb_master *master, bool same,
                  bool ear)
{
    bool first = !sentinel->master.port, moved = !same && !first && !sentinel->opinion.at_ms;
    int64_t epoch = master->epoch >= 0 ? master->epoch : sentinel->master.epoch;
    evb_count(sentinel->all.client.metrics, EVB_COUNT_failovers, moved);
    sentinel->master = *master;
    sentinel->master.epoch = epoch;
    if (first && sentinel->count > 1)
        evb_timer_set(&sentinel->opinion,
                      evb_min(OPINION_MS, sentinel->all.client.connect_timeout_ms / 4));
    else if (ear || !sentinel->opinion.at_ms)
        hand_out(sentinel, moved);
}

static bool is_same_master(const struct evb_master *a, const struct evb_master *b)
{
    return a->port == b->port && !strcmp(a->host, b->host);
}

static bool ear_is_on_another_sentinel(const struct evb_sentinel *sentinel)
{
    if (!sentinel->watched)
        return false;
    const struct evb_address *watched = &sentinel->watched->dialer.conn.link.address;
    const struct evb_address *ear = &sentinel->ear.dialer.conn.link.address;
    return ear->port != watched->port || strcmp(ear->host, watched->host) != 0;
}

static void on_named(struct evb_sentry *sentry, const struct evb_master *master, void *user)
{
    struct evb_sentinel *sentinel = user;
    const struct evb_master *last = &sentinel->master;
    bool ear = sentry == &sentinel->ear;
    bool same = is_same_master(last, master);
    char host[EVB_HOST_ROOM + 10], why[2 * EVB_HOST_ROOM];
    const struct evb_host *asked = &sentry->dialer.endpoint.host;
    evb_host_show(asked->name, asked->port, host, sizeof host);
    struct evb_sentry *entry = ear ? find(sentinel, asked) : sentry;
    bool foreign = !admit(sentinel, sentry, same), logged = !entry || entry->foreign;
    if (entry)
        entry->foreign = foreign;
    if (foreign) {
        snprintf(why, sizeof why,
                 "it names %s:%d and lists no known Sentinel, so it may belong to another "
                 "installation",
                 master->host, master->port);
        if (!logged)
            evb_log(sentinel->all.client.log, EVBUS_LOG_WARNING,
                    "redis: sentinel %s is ignored: %s", host, why);
        reject(sentinel, sentry, why);
        return;
    }
    if (!same && is_behind(sentinel, sentry, master)) {
        snprintf(why, sizeof why, "it is behind the others and still names %s:%d", master->host,
                 master->port);
        sentry->behind = true;
        if (master->epoch == last->epoch) {
            sentinel->rival_repeated = is_same_master(&sentinel->rival, master);
            sentinel->rival = *master;
        }
        reject(sentinel, sentry, why);
        return;
    }
    if (ear && same && ear_is_on_another_sentinel(sentinel))
        sentinel->confirmed = true;
    if (ear)
        evb_sentry_listen(sentry);
    else
        watch(sentinel, sentry, master->shaky);
    evb_fault_set(&sentinel->asked, 0, host);
    adopt(sentinel, master, same, ear);
}

static const struct evb_sentry_hooks hooks = {on_named, on_other, on_address, on_hinted, on_down};

/* ---- the target's side ---- */

int evb_sentinel_find(struct evb_sentinel *sentinel)
{
    sentinel->is_new_bus = sentinel->start_failed;
    sentinel->start_failed = false;
    if (sentinel->fresh) {
        sentinel->fresh = false;
        return 1;
    }
    sentinel->on = sentinel->wanted = true;
    if (sentinel->watched && sentinel->watched->state == EVB_SENTRY_IDLE)
        evb_timer_set(&sentinel->timer, 0);
    else
        search(sentinel);
    return 0;
}

int evb_sentinel_explain(const struct evb_sentinel *sentinel, char *out, size_t room)
{
    struct evb_search_error error = sentinel->error;
    for (int i = 0; !error.code && i < sentinel->count; i++) {
        const struct evb_sentry *sentry = sentinel->sentry[i];
        if (!is_waiting(sentry))
            continue;
        evb_conn_explain(&sentry->dialer.conn, out, room);
        evb_search_error_note(&error, "sentinel ", &sentry->dialer, EVBUS_ETIMEDOUT, out);
    }
    snprintf(out, room, "%s", error.code ? error.why : "no sentinel answers");
    return error.code ? error.code : EVBUS_ETIMEDOUT;
}

void evb_sentinel_stop_finding(struct evb_sentinel *sentinel)
{
    sentinel->wanted = false;
}

void evb_sentinel_doubt(struct evb_sentinel *sentinel)
{
    if (sentinel->watched)
        evb_sentry_close(sentinel->watched);
    sentinel->watched = NULL;
}

/* The master may only be restarting, and a bus would never return from a former master. So the
 * rival must be named twice: by two Sentinels, or by one after all others have had their turn. */
void evb_sentinel_try_rival(struct evb_sentinel *sentinel)
{
    sentinel->start_failed = true;
    if (sentinel->confirmed)
        return;
    if (!sentinel->rival_repeated || sentinel->rival.epoch != sentinel->master.epoch) {
        if (sentinel->ear.state == EVB_SENTRY_LISTENING)
            evb_sentry_close(&sentinel->ear); /* the next poll asks another Sentinel */
        return;
    }
    sentinel->master = sentinel->rival;
    sentinel->rival.port = 0;
    sentinel->rival_repeated = false;
    sentinel->fresh = true;
    evb_timer_within(&sentinel->timer, 0); /* to watch a Sentinel that agrees */
}

void evb_sentinel_look(struct evb_sentinel *sentinel)
{
    struct evb_sentry *watched = sentinel->watched;
    if (!sentinel->searching && watched && watched->state == EVB_SENTRY_IDLE)
        evb_timer_within(&sentinel->timer, watched->since_ms + HASTE_MS - evb_clock_mono_ms());
}

void evb_sentinel_stop(struct evb_sentinel *sentinel)
{
    evb_timer_stop(&sentinel->timer);
    evb_timer_stop(&sentinel->opinion);
    for (int i = 0; i < sentinel->count; i++)
        evb_sentry_close(sentinel->sentry[i]);
    evb_sentry_close(&sentinel->ear);
    sentinel->watched = NULL;
    sentinel->on = sentinel->searching = sentinel->wanted = sentinel->fresh = false;
}

static int add_configured(struct evb_sentinel *sentinel, const char *text)
{
    struct evb_host hosts[EVB_HOSTS_MOST];
    int count = evb_hosts_read("sentinel.hosts", text, EVB_SENTINEL_PORT, hosts);
    if (count == 0)
        return evb_fail(EVBUS_EINVAL, "sentinel.hosts names no Sentinel");
    for (int i = 0; i < count; i++) {
        struct evb_endpoint endpoint = evb_endpoint_of(hosts[i].name, hosts[i].port);
        if (!add(sentinel, &endpoint))
            return evb_fail_memory();
    }
    sentinel->configured = sentinel->count;
    for (int i = 0; i < sentinel->count; i++)
        sentinel->sentry[i]->trusted_until_ms = INT64_MAX;
    return count < 0 ? count : 0;
}

struct evb_sentinel *evb_sentinel_new(const struct evb_sentinel_settings *settings,
                                      struct evb_loop *loop, struct evb_log *log,
                                      struct evb_metrics *metrics,
                                      const struct evb_sentinel_hooks *own, void *user)
{
    struct evb_sentinel *sentinel = evb_calloc(1, sizeof *sentinel);
    if (!sentinel) {
        evb_fail_memory();
        return NULL;
    }
    struct evb_client client = {
        loop, log,  metrics, settings->connect_timeout_ms, settings->login, {.set = settings->tls},
        NULL, false};
    sentinel->all = (struct evb_sentries){client, settings->master, &hooks, sentinel};
    sentinel->hooks = own;
    sentinel->user = user;
    sentinel->master.epoch = -1;
    evb_fault_init(&sentinel->asked);
    evb_fault_init(&sentinel->named);
    evb_fault_set(&sentinel->named, 0, settings->master); /* until its address is known */
    if (evb_timer_init(&sentinel->timer, loop, on_timer, sentinel) == 0 &&
        evb_timer_init(&sentinel->opinion, loop, on_no_opinion, sentinel) == 0 &&
        evb_sentry_init(&sentinel->ear, &sentinel->all, &(struct evb_endpoint){0}) == 0 &&
        add_configured(sentinel, settings->hosts) == 0 &&
        evb_tls_load(&sentinel->all.client.tls, log) == 0)
        return sentinel;
    evb_sentinel_free(sentinel);
    return NULL;
}

void evb_sentinel_free(struct evb_sentinel *sentinel)
{
    if (!sentinel)
        return;
    evb_timer_fini(&sentinel->timer);
    evb_timer_fini(&sentinel->opinion);
    while (sentinel->count > 0)
        forget(sentinel, 0);
    evb_dialer_fini(&sentinel->ear.dialer);
    evb_client_fini(&sentinel->all.client);
    evb_fault_fini(&sentinel->asked);
    evb_fault_fini(&sentinel->named);
    evb_free(sentinel);
}
