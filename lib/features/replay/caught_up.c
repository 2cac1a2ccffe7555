/* caught_up.c - see caught_up.h. */
#include "features/replay/caught_up.h"
#include "features/claim/claim_event.h"
#include "local/queue.h"

static int64_t count_finished(const evbus_sub *sub)
{
    return evb_sub_handled(sub) + atomic_load(&sub->failed);
}

static void mark_backlog(evbus_sub *sub, struct evb_caught_up *mark)
{
    if (evb_claim_sub_of(sub)) {
        evb_claim_mark(evb_claim_sub_of(sub));
    } else if (sub->lanes) {
        pthread_mutex_lock(&sub->lock);
        mark->arrivals = sub->lanes->arrivals;
        pthread_mutex_unlock(&sub->lock);
    } else if (sub->queue) {
        mark->newest = evb_queue_newest_position(sub->queue, sub);
    } else {
        mark->finished = count_finished(sub) + evb_sub_unstarted(sub);
    }
}

/* The loop handles its backlog in order. An event that leaves without a call, such as a dropped
 * one, is made up for by a later call, or by the end of the backlog. */
static bool has_marked_events(evbus_sub *sub, const struct evb_caught_up *mark)
{
    if (evb_claim_sub_of(sub))
        return evb_claim_has_marked(evb_claim_sub_of(sub));
    if (sub->lanes) {
        pthread_mutex_lock(&sub->lock);
        bool any = evb_lanes_has_earlier(sub->lanes, mark->arrivals);
        pthread_mutex_unlock(&sub->lock);
        return any;
    }
    if (sub->queue)
        return evb_queue_has_until(sub->queue, sub, mark->newest);
    return count_finished(sub) < mark->finished && atomic_load(&sub->scheduled);
}

/* Without ack=explicit, a pulled event stays pending until the next pull, which an idle event loop
 * does not make. A closing bus removes events from the queue that nobody has pulled. */
static bool has_finished_history(evbus_sub *sub, struct evb_progress *progress)
{
    struct evb_position end;
    if (evb_progress_has_passed_end(progress, true, &end))
        return true;
    return sub->deliver == EVB_DELIVER_QUEUE &&
           evb_progress_has_passed_end(progress, false, &end) &&
           !evb_queue_has_until(sub->queue, sub, end) && !evb_bus_is_draining(sub->keeper);
}

void evb_caught_up_note_end(struct evb_replay *replay)
{
    evbus_sub *sub = replay->sub;
    struct evb_caught_up *mark = &evb_replay_of(sub)->caught_up;
    if (!replay->planned || replay->progress.checkpoints || atomic_load(&mark->is_marked))
        return;

    replay->has_read_all = true;
    EVB_REPLAY_EACH(sub, each)
        if (!each->has_read_all)
            return;
    mark_backlog(sub, mark);
    atomic_store(&mark->is_marked, true);
}

static bool has_finished(struct evb_replay *first)
{
    if (first->progress.checkpoints)
        return has_finished_history(first->sub, &first->progress);
    if (!(atomic_load(&first->sub->scope) & EVB_FROM_REDIS)) /* system events are not stored */
        return true;
    return atomic_load(&first->caught_up.is_marked) &&
           !has_marked_events(first->sub, &first->caught_up);
}

/* The state is read last, because a subscription that has ended discards its backlog. */
bool evb_caught_up_check(evbus_sub *sub)
{
    struct evb_replay *first = evb_replay_of(sub);
    atomic_bool *is_reached = &first->caught_up.is_reached;
    if (!atomic_load(is_reached) && has_finished(first) && atomic_load(&sub->state) == EVB_SUB_LIVE)
        atomic_store(is_reached, true);
    return atomic_load(is_reached);
}
