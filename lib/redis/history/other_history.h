/*
 * other_history.h - notices live events that are stored in another history. Redis's databases share
 * their channels, so a publisher with another redis.db or key.prefix reaches this bus only live.
 *
 * An event that arrives between two barriers has a number between the ends of the history that
 * they report. One outside that range is a suspect, because a rollback can explain it too. But a
 * rollback makes the history assign the same numbers again, whereas another history continues. The
 * evidence is therefore a second such event, after a barrier, that continues the suspect's
 * numbering while none of the disputed numbers has arrived again.
 *
 * A history whose numbers stay close to this one's is not noticed. Its events repeat numbers, but
 * so does a rollback between two barriers, whatever their times and nodes. Pure; loop only.
 */
#ifndef EVB_REDIS_OTHER_HISTORY_H
#define EVB_REDIS_OTHER_HISTORY_H
#include "redis/history/stream.h"

struct evb_heard_numbers { /* of the events between two barriers; 0: there was none */
    uint64_t lowest, highest;
    uint64_t upto_end, upto_ahead; /* the highest up to `end`, and up to `ahead` */
};

struct evb_other_history { /* zeroed, it waits for the first barrier */
    bool is_found;         /* stays set */
    bool has_barrier;
    char epoch[EVB_EPOCH_TEXT]; /* these three are what the last barrier has reported */
    uint64_t end;
    int64_t server_ms;
    uint64_t ahead;              /* a suspect that the history has not reached; 0: none */
    uint64_t behind, behind_end; /* one that was already assigned, and the end at that time */
    struct evb_heard_numbers open, closed; /* after and before the last barrier's message */
};

/* A live event states this position. */
void evb_other_history_hear(struct evb_other_history *other, struct evb_position at);
/* A barrier's message has arrived. Its reply comes on the other connection, before or after it. */
void evb_other_history_cut(struct evb_other_history *other);
/* Both have arrived. True: another history is found now, for the first time. */
bool evb_other_history_judge(struct evb_other_history *other, const struct evb_stream_facts *facts);
/* The connection is lost, so the next events may come from another server. */
void evb_other_history_disconnect(struct evb_other_history *other);

#endif
