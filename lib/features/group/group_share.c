/*
 * group_share.c - keeps slow members from hoarding jobs. Loop only.
 *
 * A job that has not started for a whole period is stale. While its group has other members, a
 * member with stale jobs prefetches only as many as it finishes in a period. It returns the
 * unstarted ones when another member is short of work. By then the stream has no undelivered
 * entries, so the returned jobs do not fall behind newer ones.
 *
 * Two kinds of job go back even behind a backlog: those beyond `size` that the handler will not
 * reach soon, if there are other members, and all that wait for threads that have timed out.
 */
#include "features/group/group_share.h"
#include "base/clock.h"
#include "features/group/group_read.h"
#include "features/group/group_settle.h"
#include "local/queue.h"

enum {
    ASK_EVERY_MS = 1000, /* for each group, while it has stale jobs */
    STALL_PERIODS = 5    /* a handler that has timed out gets so long to return */
};

struct tally { /* of a member's jobs */
    int64_t unstarted, stale;
};

/* The unstarted jobs that keep a member busy: one for each thread. */
static int64_t reserve_of(const struct evb_member *member)
{
    const struct evb_lanes *lanes = member->sub->lanes;
    return lanes && lanes->width > 1 ? lanes->width : 1;
}

static struct tally count_jobs(const struct evb_member *member, bool period_ends)
{
    struct tally tally = {0};
    EVB_LIST_EACH(&member->of->hand, node) {
        struct evb_hold *hold = evb_container(node, struct evb_hold, node);
        if (hold->member != member || evb_hold_has_begun(hold))
            continue;
        tally.unstarted++;
        tally.stale += hold->periods > (period_ends ? 0 : 1);
        hold->periods += period_ends && hold->periods < 2;
    }
    return tally;
}

static void give_back(struct evb_member *member, int64_t keep)
{
    evb_group_stop_reading(member->of); /* or the blocked read would get them back */
    evb_member_give_back(member, keep);
    member->pace = member->in_hand > 0 ? member->in_hand : 1; /* the others read first */
    member->yields = true;
    member->finished = 0;
}

static void return_excess(struct evb_member *member, int64_t unstarted)
{
    int64_t granted = member->size_least - member->window.least;
    int64_t excess = evb_prefetch_excess(&member->window, evb_clock_mono_us(), unstarted - granted);
    member->stalls = evb_member_is_stalled(member) ? member->stalls + 1 : 0;
    if (member->stalls > STALL_PERIODS && unstarted > 0) {
        give_back(member, 0);
        if (member->sub->deliver == EVB_DELIVER_QUEUE)
            evb_queue_probe(member->sub->queue);
    } else if (excess > 0 && member->of->share.state == EVB_SHARE_WITH_PEERS) {
        give_back(member, unstarted - excess);
    }
}

/* Sets the member's limit for the next period. */
static void set_pace(struct evb_member *member, struct tally tally)
{
    int64_t ahead = member->finished > reserve_of(member) ? member->finished : reserve_of(member);
    int64_t limit = member->in_hand - tally.unstarted + ahead;
    if (tally.stale == 0 && member->pace > limit)
        limit = member->pace;
    if (tally.unstarted == 0 && !member->yields &&
        member->in_hand + member->finished >= member->pace)
        limit *= 4; /* the limit held it back */
    if (tally.stale > 0 || member->pace > 0)
        member->pace = limit < member->size ? limit : 0;
    member->finished = 0;
    member->yields = false;
}

/* The fewest jobs that any other member has, given that number for other processes; -1: none. */
static int64_t fewest_beside(const struct evb_member *member, int64_t fewest)
{
    EVB_LIST_EACH(&member->of->members, node)
        if (evb_member_at(node) != member && (fewest < 0 || evb_member_at(node)->in_hand < fewest))
            fewest = evb_member_at(node)->in_hand;
    return fewest;
}

/* A member with fewer jobs than this one is running probably has a free thread. A busier one is
 * offered jobs only if the difference is large, so that none go back and forth. */
static void offer(struct evb_member *member, int64_t fewest)
{
    struct tally tally = count_jobs(member, false);
    bool has_thread = fewest == 0 || fewest < member->in_hand - tally.unstarted;
    if (tally.stale > 0 && (has_thread || tally.unstarted > reserve_of(member) + 2 * fewest))
        give_back(member, 0);
}

/* See check_peers.lua. */
static void on_peers(const struct evb_reply *reply, void *user)
{
    struct evb_group *group = user;
    if (evb_reply_fits(reply, "[::]")) {
        EVB_LIST_EACH(&group->members, node) {
            int64_t fewest = fewest_beside(evb_member_at(node), reply->item[0]->integer);
            group->share.state = fewest >= 0 ? EVB_SHARE_WITH_PEERS : EVB_SHARE_ALONE;
            if (fewest >= 0 && reply->item[1]->integer == 0)
                offer(evb_member_at(node), fewest);
        }
        evb_group_send_soon(group->all);
    }
    evb_group_arm(group->all);
}

static void ask_peers(struct evb_group *group)
{
    const struct evb_group_wire *wire = &group->all->wire;
    struct evb_args args = {0};
    int64_t now_ms = evb_clock_mono_ms();
    if (!evb_group_stands(group) || now_ms < group->share.check_at_ms)
        return;
    group->share.check_at_ms = now_ms + ASK_EVERY_MS;
    EVB_WORDS(&args.keys, group->name.key);
    EVB_WORDS(&args.values, wire->consumer, EVB_NUMBER(EVB_SILENT_BEATS * wire->beat_ms));
    evb_group_run(group, EVB_SCRIPT_PEERS, &args, on_peers);
}

void evb_group_share_on_timer(void *groups)
{
    struct evb_groups *all = groups;
    bool busy = false, may_take = false;
    if (all->phase != EVB_GROUPS_RUNNING)
        return;
    EVB_LIST_EACH(&all->list, node) {
        bool stale = false;
        EVB_LIST_EACH(&evb_group_at(node)->members, at) {
            struct evb_member *member = evb_member_at(at);
            int64_t before = member->pace;
            struct tally tally = count_jobs(member, true);
            busy = busy || member->in_hand > 0 || member->finished > 0;
            stale = stale || tally.stale > 0;
            set_pace(member, tally);
            may_take = may_take || member->stalls > 0 ||
                       (before > 0 && (member->pace == 0 || member->pace > before));
            return_excess(member, tally.unstarted);
            busy = busy || member->stalls > 0;
        }
        may_take = may_take || evb_group_at(node)->takeover.state == EVB_TAKEOVER_WAITING;
        if (stale)
            ask_peers(evb_group_at(node));
    }
    if (may_take)
        evb_group_send_soon(all);
    if (busy)
        evb_group_start_period(all);
}
