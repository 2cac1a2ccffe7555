/* notices.c - see notices.h. Any thread adds a notice, and a timer on the loop writes it. */
#include "bus/notices.h"
#include "base/alloc.h"
#include "base/err.h"
#include "config/config.h"
#include "config/url.h"
#include <stdio.h>
#include <string.h>

/* The grace period outlasts the second within which a bus tries a corrected password. */
enum { GRACE_MS = 2000, FIRST_CONNECTION_S = 10, OTHER_NOTICES = 16 };

/* Each cause of a missing connection has one slot, because its text can vary between attempts. */
enum slot {
    SLOT_LOGIN,
    SLOT_TLS,
    SLOT_HANDSHAKE,
    SLOT_NEVER_CONNECTED,
    SLOT_GAVE_UP,
    SLOT_OTHER,
    SLOTS = SLOT_OTHER + OTHER_NOTICES
};

struct notice {
    char *text; /* owned, and fixed once it is written; NULL: the slot is free */
    bool is_written;
};

struct evb_notices {
    /* fixed after init */
    struct evbus *bus;
    struct evb_job job;
    /* loop only */
    struct evb_timer grace, first_connection;
    /* atomic */
    atomic_bool is_posted; /* `job` is in the loop's inbox */
    /* under lock */
    pthread_mutex_t lock;
    struct notice slots[SLOTS];
};

static void on_grace_over(void *user)
{
    evb_notices_flush(user);
}

static void start_grace(struct evb_job *job)
{
    struct evb_notices *notices = evb_container(job, struct evb_notices, job);
    atomic_store(&notices->is_posted, false);
    if (atomic_load(&notices->bus->state) != EVB_BUS_CLOSED && !notices->grace.at_ms)
        evb_timer_set_timeout(&notices->grace, GRACE_MS);
}

/* Uses the first free slot from `first` to `last`, unless one of them has the text already. */
static void add(struct evbus *bus, enum slot first, enum slot last, const char *text)
{
    struct evb_notices *notices = bus->notices;
    if (!evb_log_is_unchosen(&bus->log))
        return;
    pthread_mutex_lock(&notices->lock);
    struct notice *slot = &notices->slots[first];
    while (slot < &notices->slots[last] && slot->text && strcmp(slot->text, text) != 0)
        slot++;
    bool is_new = !slot->text;
    if (is_new)
        slot->text = evb_strdup(text);
    pthread_mutex_unlock(&notices->lock);
    if (is_new && !atomic_exchange(&notices->is_posted, true))
        evb_bus_post(bus, &notices->job);
}

static void add_for_connection(struct evbus *bus, enum slot slot, const char *what, const char *why)
{
    char text[EVB_LOG_LINE];
    snprintf(text, sizeof text, "%s: %s", what, why);
    add(bus, slot, slot, text);
}

/* A refusal that ends within the grace period is routine, as when a password is set late. */
static void withdraw_for_connection(struct evb_notices *notices)
{
    pthread_mutex_lock(&notices->lock);
    for (int i = 0; i < SLOT_OTHER; i++) {
        if (notices->slots[i].is_written)
            continue;
        evb_free(notices->slots[i].text);
        notices->slots[i].text = NULL;
    }
    pthread_mutex_unlock(&notices->lock);
}

static void on_never_connected(void *user)
{
    struct evbus *bus = user;
    char what[100], why[EVB_FAULT_TEXT];
    snprintf(what, sizeof what,
             "no connection to Redis %d s after opening; still trying (see `evbus doctor`)",
             FIRST_CONNECTION_S);
    if (!evb_bus_away(bus, why))
        return;
    add_for_connection(bus, SLOT_NEVER_CONNECTED, what, why);
    evb_notices_flush(bus);
}

/* False: the error means an outage, which may end by itself. */
static bool find_refusal_slot(int error, enum slot *slot)
{
    switch (error) {
    case EVBUS_EAUTH:
        *slot = SLOT_LOGIN;
        return true;
    case EVBUS_ETLS:
        *slot = SLOT_TLS;
        return true;
    case EVBUS_EDENIED:
    case EVBUS_ENOTSUP:
    case EVBUS_EREMOTE:
        *slot = SLOT_HANDSHAKE;
        return true;
    default:
        return false;
    }
}

int evb_notices_open(struct evbus *bus)
{
    struct evb_notices *notices = bus->notices = evb_calloc(1, sizeof *notices);
    if (!notices)
        return evb_fail_memory();
    notices->bus = bus;
    notices->job.run = start_grace;
    pthread_mutex_init(&notices->lock, NULL);
    int rc = evb_timer_init(&notices->grace, &bus->loop, on_grace_over, bus);
    if (rc == 0)
        rc = evb_timer_init(&notices->first_connection, &bus->loop, on_never_connected, bus);
    for (int i = 0; i < EVB_WARNING_COUNT && rc == 0; i++) {
        const char *warning = evb_config_urgent_warning(bus->config, (enum evb_cfg_warning)i);
        if (warning)
            evb_notice(bus, warning);
    }
    return rc;
}

void evb_notices_start(struct evbus *bus)
{
    if (bus->wants_redis && atomic_load(&bus->state) != EVB_BUS_CLOSED &&
        !evb_url_is_memory(evb_config_text(bus->config, EVB_CFG_REDIS_PATH)))
        evb_timer_set_timeout(&bus->notices->first_connection, FIRST_CONNECTION_S * 1000);
}

void evb_notice(struct evbus *bus, const char *text)
{
    add(bus, SLOT_OTHER, SLOTS - 1, text);
}

void evb_notice_refusal(struct evbus *bus, const struct evb_entry *entry, const char *why)
{
    char text[EVB_LOG_LINE];
    snprintf(text, sizeof text, "the subscription to %.255s is refused: %.700s", entry->pattern,
             why);
    evb_notice(bus, text);
}

void evb_notices_on_state(struct evb_partition *part, enum evb_redis_state from,
                          enum evb_redis_state to)
{
    struct evbus *bus = part->bus;
    char why[EVB_FAULT_TEXT];
    enum slot slot;
    int error = evb_fault_read(&part->redis.fault, why, sizeof why);
    bool tries_next_address =
        to == EVB_REDIS_DIALING && (from == EVB_REDIS_DIALING || from == EVB_REDIS_HANDSHAKE);
    bool attempt_failed =
        tries_next_address || (to == EVB_REDIS_BACKOFF && from != EVB_REDIS_READY);

    if (to == EVB_REDIS_READY && evb_bus_is_ready(bus))
        withdraw_for_connection(bus->notices);
    else if (from == EVB_REDIS_BACKOFF && to == EVB_REDIS_OFF)
        add_for_connection(bus, SLOT_GAVE_UP,
                           "gave up on Redis until evbus_reconnect() (see reconnect.max.retries)",
                           why);
    else if (attempt_failed && find_refusal_slot(error, &slot))
        add_for_connection(bus, slot, "cannot connect to Redis", why);
    else
        return;
    evb_timer_stop(&bus->notices->first_connection);
}

void evb_notices_flush(struct evbus *bus)
{
    struct evb_notices *notices = bus->notices;
    for (int i = 0; i < SLOTS; i++) {
        struct notice *notice = &notices->slots[i];
        pthread_mutex_lock(&notices->lock);
        bool is_pending = notice->text && !notice->is_written;
        if (is_pending)
            notice->is_written = true;
        pthread_mutex_unlock(&notices->lock);
        if (is_pending)
            evb_log_last_resort(&bus->log, notice->text);
    }
}

void evb_notices_stop(struct evbus *bus)
{
    evb_notices_flush(bus);
    evb_timer_stop(&bus->notices->grace);
    evb_timer_stop(&bus->notices->first_connection);
}

void evb_notices_close(struct evbus *bus)
{
    struct evb_notices *notices = bus->notices;
    if (!notices)
        return;
    evb_notices_flush(bus);
    evb_timer_fini(&notices->grace);
    evb_timer_fini(&notices->first_connection);
    for (int i = 0; i < SLOTS; i++)
        evb_free(notices->slots[i].text);
    pthread_mutex_destroy(&notices->lock);
    evb_free(notices);
    bus->notices = NULL;
}
