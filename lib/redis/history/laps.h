/*
 * laps.h - measures, in laps of at least 15 seconds, whether a reader gains on the end of the
 * history. While a subscription reads, each new event crosses the link twice: live, and later in a
 * page. A reader is outrun if those live copies take the bandwidth that it needs. DESIGN.md gives
 * the reasons for the rules. No I/O; loop only.
 */
#ifndef EVB_REDIS_LAPS_H
#define EVB_REDIS_LAPS_H
#include <stdint.h>

enum { EVB_LAP_MS = 15000 }; /* outlasts a brief burst */

struct evb_lap_mark { /* taken after a page */
    int64_t now_ms;   /* monotonic */
    int64_t busy_ms;  /* of the loop, since it started */
    uint64_t at;      /* the number of the last entry that was read */
    uint64_t last;    /* the number of the newest entry */
};

struct evb_laps {              /* all zero: the reader has not begun */
    struct evb_lap_mark start; /* of the current lap */
    int64_t live_events;       /* that arrived in this lap */
    int64_t read_events;       /* that the pages of this lap contained */
    int64_t trimmed;           /* entries that a gap skipped in this lap */
    int64_t waited_ms;         /* for room in the backlog, in this lap */
    int64_t waiting_since_ms;  /* monotonic; 0: the backlog has room */
    int losses;                /* consecutive laps in which the reader fell further behind */
    int setbacks;              /* the same, if trimmed entries count as unread */
    int idle_laps;             /* consecutive laps in which it mostly waited for the link */
    uint64_t losing_distance;  /* entries behind when it began to count as losing; 0: it does not */
    enum evb_lap_verdict {
        EVB_LAP_NORMAL,
        EVB_LAP_SUSPECT, /* outrun if this lap has live events: see evb_laps_inherit() */
        EVB_LAP_OUTRUN
    } verdict;
};

/* The reader has asked its owner for room. */
void evb_laps_note_room(struct evb_laps *laps, bool has_room, int64_t now_ms);
/* The reader has finished a page that was not the last. True: a lap has ended. */
bool evb_laps_advance(struct evb_laps *laps, const struct evb_lap_mark *mark);
/* Starts the laps of a reader that continues for some of the types of another one. */
void evb_laps_inherit(struct evb_laps *laps, const struct evb_laps *from);

bool evb_laps_is_outrun(const struct evb_laps *laps, int64_t now_ms);
/* The reader has fallen further behind for over two minutes, whatever the cause. That lasts until
 * it is closer to the end than it was then, so that one good lap does not split an incident.
 * Entries that are trimmed before it reads them are no gain. */
bool evb_laps_is_losing(const struct evb_laps *laps);
/* For over two minutes, the link has limited the reader's pace, rather than its consumer. */
bool evb_laps_is_link_bound(const struct evb_laps *laps);

#endif
