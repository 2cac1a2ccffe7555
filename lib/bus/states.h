/*
 * states.h - the states of subscriptions and of their bus. evb_bus_health() decides them, and the
 * health report, the metrics and the status report show its result. Any thread.
 */
#ifndef EVB_STATES_H
#define EVB_STATES_H
#include "bus/watchdog.h"

enum {
    EVB_STATE_FAILING = 1,
    EVB_STATE_STALLED = 2, /* the only one that degrades the bus */
    EVB_STATE_SLOW = 4,
    EVB_STATE_LOSS = 8,
    EVB_STATE_GAP = 16,
    EVB_STATE_HISTORY_ONLY = 32, /* see absence.h */
    EVB_STATE_LAGGING = 64 /* only in status reports, because only the loop can measure the lag */
};

struct evb_drop;
struct evb_gap;

/* Samples the subscription's counters. Returns its states, and stores them in `sub->states`. */
unsigned evb_sub_update_states(evbus_sub *sub, bool is_stalled);
/* `of_subs`: the union of its subscriptions' states. */
void evb_bus_update_states(evbus *bus, unsigned of_subs);
void evb_states_clear(evbus *bus); /* earlier failures, losses and gaps no longer count */
void evb_states_note_drop(evbus *bus, const struct evb_drop *drop);
void evb_states_note_gap(evbus *bus, const struct evb_gap *gap); /* no lock may be held */

/* The results of its handler in the last one to two minutes, as of the last sample. */
struct evb_totals evb_sub_recent_totals(evbus_sub *sub);
/* The time since a sample found a new failure. -1: none has. */
int64_t evb_sub_since_failure_ms(evbus_sub *sub);
int64_t evb_bus_lost_events(const evbus *bus); /* without what unsubscribing has discarded */

/* Adds EVB_STATE_LAGGING if it applies, unless EVB_STATE_SLOW already says so. */
unsigned evb_states_with_lag(unsigned states, int64_t backlog, int64_t lag_ms);
const char *evb_state_name(unsigned state);
void evb_states_write(struct evb_buf *out, unsigned states); /* the JSON member "states" */

#endif
