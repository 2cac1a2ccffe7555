/* account.c - reserves room for events, and counts dropped events. */
#include "redis/outbox/account.h"
#include "base/buf.h"
#include "base/err.h"
#include "base/list.h"
#include "base/minmax.h"
#include "base/plural.h"
#include "config/config.h"
#include "local/fifo.h"
#include "local/flow.h"
#include <evbus.h>
#include <stdio.h>
#include <string.h>

/* ---- admission ---- */

/* Minimum room for reports of the events that a full outbox drops, however small the outbox is. */
enum { REPORTS_AT_MIN = 1024, REPORT_BYTES_AT_MIN = 1 << 20 };
enum { LARGE = 4096 };

static int64_t event_limit(const struct evb_account *account)
{
    return evb_max(atomic_load(&account->backlog.events), account->max_events);
}

static int64_t byte_limit(const struct evb_account *account)
{
    return evb_max(atomic_load(&account->backlog.bytes), account->max_bytes);
}

/* With drop-oldest a publisher may run ahead of the loop, which evicts, by an eighth of the limit.
 */
static int64_t with_slack(const struct evb_account *account, int64_t limit)
{
    return account->full == EVB_FULL_DROP_OLDEST ? limit + limit / 8 : limit;
}

static int64_t kept_events(const struct evb_account *account)
{
    int64_t reports = atomic_load(&account->reports.events); /* first: may move to `owed` */
    return reports + atomic_load(&account->owed.events);
}

static int64_t kept_bytes(const struct evb_account *account)
{
    int64_t reports = atomic_load(&account->reports.bytes);
    return reports + atomic_load(&account->owed.bytes);
}

static void uncount(struct evb_room *room, int64_t events, size_t size)
{
    atomic_fetch_sub(&room->events, events);
    atomic_fetch_sub(&room->bytes, (int64_t)size);
}

static bool is_within(const struct evb_account *account, const struct evb_room *room,
                      int64_t most_events, int64_t most_bytes)
{
    if (room == &account->owed)
        return kept_events(account) <= most_events && kept_bytes(account) <= most_bytes;
    return evb_account_events(account) <= most_events && evb_account_bytes(account) <= most_bytes;
}

/* Reserves first and checks afterwards, so that two threads cannot both take the last room. A large
 * event is also checked beforehand: even a brief reservation could get other events refused or
 * evicted. */
static bool count(struct evb_account *account, struct evb_room *room, size_t size,
                  int64_t most_events, int64_t most_bytes)
{
    if (size > LARGE && !is_within(account, room, INT64_MAX, most_bytes - (int64_t)size))
        return false;
    atomic_fetch_add(&room->events, 1);
    atomic_fetch_add(&room->bytes, (int64_t)size);
    if (is_within(account, room, most_events, most_bytes))
        return true;
    uncount(room, 1, size);
    return false;
}

/* By how much reports may exceed `limit`. */
static int64_t headroom(int64_t limit, int64_t at_least)
{
    return limit / 8 < at_least ? at_least : limit / 8;
}

static bool fits_follow_up(int64_t reserved, int64_t share, const struct evb_flow *flow)
{
    return reserved + share <= EVB_WHOLE_OUTBOX || evb_flow_may_exceed(flow, share);
}

bool evb_account_has_room(const struct evb_account *account, size_t size,
                          const struct evb_flow *flow)
{
    if (flow &&
        fits_follow_up(atomic_load(&account->reserved), evb_account_share(account, size), flow))
        return true;
    return kept_events(account) < event_limit(account) &&
           kept_bytes(account) + (int64_t)size <= byte_limit(account);
}

/* The limits with a `part` of the headroom for reports. An overdraft takes none of that. */
static struct evb_limits report_limits(const struct evb_account *account, int part)
{
    int64_t events = evb_min(atomic_load(&account->owed.events), account->overdraft_events);
    int64_t bytes = evb_min(atomic_load(&account->owed.bytes), account->overdraft_bytes);
    return (struct evb_limits){evb_max(events, event_limit(account)) +
                                   headroom(account->max_events, REPORTS_AT_MIN) / part,
                               evb_max(bytes, byte_limit(account)) +
                                   headroom(account->max_bytes, REPORT_BYTES_AT_MIN) / part};
}

bool evb_account_has_report_room(const struct evb_account *account, size_t size)
{
    struct evb_limits limits = report_limits(account, 2);
    return evb_account_events(account) < limits.events &&
           evb_account_bytes(account) + (int64_t)size <= limits.bytes;
}

bool evb_account_may_overdraw(const struct evb_account *account, size_t size)
{
    return kept_events(account) < account->overdraft_events &&
           kept_bytes(account) + (int64_t)size <= account->overdraft_bytes;
}

bool evb_account_admit(struct evb_account *account, size_t size)
{
    return count(account, &account->owed, size, with_slack(account, event_limit(account)),
                 with_slack(account, byte_limit(account)));
}

int64_t evb_account_share(const struct evb_account *account, size_t size)
{
    if (size > (uint64_t)account->max_bytes)
        return EVB_WHOLE_OUTBOX + 1;
    int64_t by_count = EVB_WHOLE_OUTBOX / account->max_events;
    int64_t by_size =
        (int64_t)((double)size / (double)account->max_bytes * (double)EVB_WHOLE_OUTBOX);
    return evb_max(by_count, by_size);
}

bool evb_account_admit_follow_up(struct evb_account *account, size_t size,
                                 const struct evb_flow *flow)
{
    int64_t share = evb_account_share(account, size);
    if (!fits_follow_up(atomic_fetch_add(&account->reserved, share), share, flow)) {
        atomic_fetch_sub(&account->reserved, share);
        return false;
    }
    evb_account_admit_promised(account, size, true);
    return true;
}

static bool count_report(struct evb_account *account, struct evb_room *room, size_t size)
{
    struct evb_limits limits = report_limits(account, 1);
    return count(account, room, size, limits.events, limits.bytes);
}

bool evb_account_admit_report(struct evb_account *account, size_t size)
{
    return count_report(account, &account->reports, size);
}

bool evb_account_admit_dropped(struct evb_account *account, size_t size, bool promised)
{
    return promised ? count(account, &account->dropped, size, INT64_MAX, INT64_MAX)
                    : count_report(account, &account->dropped, size);
}

void evb_account_release_dropped(struct evb_account *account, size_t size)
{
    uncount(&account->dropped, 1, size);
}

void evb_account_admit_promised(struct evb_account *account, size_t size, bool owed)
{
    count(account, owed ? &account->owed : &account->reports, size, INT64_MAX, INT64_MAX);
}

void evb_account_keep_backlog(struct evb_account *account)
{
    atomic_store(&account->backlog.events, atomic_load(&account->owed.events));
    atomic_store(&account->backlog.bytes, atomic_load(&account->owed.bytes));
}

void evb_account_release_reports(struct evb_account *account, int64_t count, size_t size)
{
    uncount(&account->reports, count, size);
    atomic_fetch_add(&account->freed, count);
}

void evb_account_release(struct evb_account *account, int64_t count, size_t size)
{
    uncount(&account->owed, count, size);
    atomic_fetch_add(&account->freed, count);
}

/* ---- sums ---- */

void evb_account_init(struct evb_account *account, void (*water)(bool high, void *user), void *user)
{
    account->water = water;
    account->user = user;
    account->window_most = account->burst_events = account->burst_bytes = INT64_MAX;
    evb_list_init(&account->outboxes);
}

int64_t evb_account_events(const struct evb_account *account)
{
    return kept_events(account) + atomic_load(&account->dropped.events);
}

int64_t evb_account_bytes(const struct evb_account *account)
{
    return kept_bytes(account) + atomic_load(&account->dropped.bytes);
}

bool evb_account_is_over(const struct evb_account *account)
{
    return account->taken_events > event_limit(account) ||
           account->taken_bytes > byte_limit(account);
}

void evb_account_check_water(struct evb_account *account)
{
    int64_t events = atomic_load(&account->owed.events), bytes = atomic_load(&account->owed.bytes);
    if (atomic_load(&account->holds_outage) && !evb_account_has_full_burst(account))
        atomic_store(&account->holds_outage, false);
    bool above = events * 5 >= account->max_events * 4 || bytes / 4 >= account->max_bytes / 5;
    bool below = events * 2 <= account->max_events && bytes <= account->max_bytes / 2;
    if (account->high ? !below : !above)
        return;
    account->high = !account->high;
    if (!account->high) {
        atomic_store(&account->backlog.events, 0);
        atomic_store(&account->backlog.bytes, 0);
    }
    account->water(account->high, account->user);
}

int evb_account_fail_full(const struct evb_account *account, size_t size)
{
    if ((int64_t)size > account->max_bytes)
        return evb_fail(EVBUS_EFULL, "the event takes %zu bytes in the outbox: outbox.bytes=%lld",
                        size, (long long)account->max_bytes);
    return evb_fail(EVBUS_EFULL,
                    "the outbox is full: %lld events (outbox.events=%lld) with %lld bytes "
                    "(outbox.bytes=%lld) wait",
                    (long long)evb_account_events(account), (long long)account->max_events,
                    (long long)evb_account_bytes(account), (long long)account->max_bytes);
}

/* ---- dropped events ---- */

void evb_account_lose(struct evb_account *account, int64_t events, int error)
{
    struct evb_losses *lost = &account->lost;
    if (events == 0)
        return;
    if (error != EVBUS_EFULL)
        atomic_store(&lost->refusal, error);
    atomic_fetch_add(error == EVBUS_EFULL ? &lost->no_room : &lost->refused, events);
}

/* The loop writes the message while it is EMPTY; the thread that moves it to TAKEN reads it. */
enum { MESSAGE_EMPTY, MESSAGE_WRITTEN, MESSAGE_TAKEN };

void evb_account_lose_refused(struct evb_account *account, int64_t events, int error,
                              const char *message)
{
    struct evb_losses *lost = &account->lost;
    struct evb_loss_message *why = error == EVBUS_EFULL ? &lost->why_limited : &lost->why_refused;
    if (events > 0 && atomic_load(&why->state) == MESSAGE_EMPTY) {
        snprintf(why->text, sizeof why->text, "%.199s", message);
        atomic_store(&why->state, MESSAGE_WRITTEN);
    }
    if (error == EVBUS_EFULL)
        atomic_fetch_add(&lost->limited, events);
    else
        evb_account_lose(account, events, error);
}

static const char *take_message(struct evb_loss_message *why, int64_t events, char *out,
                                const char *otherwise)
{
    int written = MESSAGE_WRITTEN;
    if (events == 0 || !atomic_compare_exchange_strong(&why->state, &written, MESSAGE_TAKEN))
        return otherwise;
    snprintf(out, sizeof why->text, "%s", why->text);
    atomic_store(&why->state, MESSAGE_EMPTY);
    return out;
}

void evb_account_explain_rollback(int64_t events, char *text, size_t room)
{
    snprintf(
        text, room,
        "Redis has lost up to %lld acknowledged %s, which may have been delivered: set "
        "publish.replicas for failovers, and appendonly yes (first with CONFIG SET) and "
        "appendfsync always for crashes (failover.window resends only what fits into the outbox)",
        (long long)events, evb_plural(events, "event", "events"));
}

static int take_dropped(struct evb_losses *lost, char text[EVB_LOST_TEXT])
{
    const int refusal = atomic_load(&lost->refusal);
    char refused[sizeof lost->why_refused.text], limited[sizeof refused];
    const struct {
        _Atomic int64_t *events;
        const char *cause, *more;
        int code;
    } rows[] = {
        {&lost->no_room, "found no room in the outbox",
         " (raise outbox.events or outbox.bytes, or set outbox.full=keep)", EVBUS_EFULL},
        {&lost->too_old, "waited for Redis longer than outbox.age", "", EVBUS_EFULL},
        {&lost->refused, "refused: ",
         take_message(&lost->why_refused, atomic_load(&lost->refused), refused,
                      evbus_strerror(refusal)),
         refusal},
        {&lost->limited, "refused: ",
         take_message(&lost->why_limited, atomic_load(&lost->limited), limited,
                      "a group has reached its backlog limit"),
         EVBUS_EFULL},
        {&lost->unsent, "unsent when the bus closed", "", EVBUS_ECLOSED},
        {&lost->unanswered, "unconfirmed when the bus closed, and may have arrived", "",
         EVBUS_ECLOSED},
    };
    char causes[EVB_LOST_TEXT - 50] = "";
    struct evb_buf out = {.data = causes, .room = sizeof causes, .fixed = true};
    int64_t all = 0;
    int code = 0;
    for (size_t i = 0; i < EVB_COUNT(rows); i++) {
        int64_t events = atomic_exchange(rows[i].events, 0);
        if (events == 0)
            continue;
        evb_buf_printf(&out, "%s%lld %s%s", all ? ", " : "", (long long)events, rows[i].cause,
                       rows[i].more);
        all += events;
        code = code ? code : rows[i].code;
    }
    snprintf(text, EVB_LOST_TEXT, "%lld %s dropped: %s", (long long)all,
             evb_plural(all, "event was", "events were"), causes);
    return code;
}

int evb_account_lost(struct evb_account *account, char text[EVB_LOST_TEXT])
{
    int code = take_dropped(&account->lost, text);
    int64_t events = atomic_exchange(&account->lost.rolled_back, 0);
    if (events == 0)
        return code;
    char rollback[EVB_LOST_TEXT];
    size_t length = code ? strlen(text) : 0;
    evb_account_explain_rollback(events, rollback, sizeof rollback);
    snprintf(text + length, EVB_LOST_TEXT - length, "%s%.300s", code ? "; " : "", rollback);
    return code ? code : EVBUS_EREMOTE;
}

int evb_account_fail_lost(struct evb_account *account)
{
    char text[EVB_LOST_TEXT];
    int code = evb_account_lost(account, text);
    return code ? evb_fail(code, "%s", text) : 0;
}
