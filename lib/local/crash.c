/* crash.c - see crash.h. */
#include "local/crash.h"
#include "event/seen.h"
#include "local/follow_up.h"

/* Of all buses, because any job of the process may have caused its crash. Includes the suspects, so
 * that the last of several jobs does not look like the only one. */
static atomic_int running_jobs;

static void forget_parents_jobs(void)
{
    atomic_store(&running_jobs, 0);
}

__attribute__((constructor)) static void crash_start(void)
{
    pthread_atfork(NULL, NULL, forget_parents_jobs);
}

unsigned evb_crash_count_notes(const evbus_sub *sub)
{
    return sub->extra->flow ? atomic_load(&sub->extra->flow->all->crash_notes) : 0;
}

void evb_crash_begin_job(struct evb_input *job)
{
    if (job)
        atomic_store(&job->crash_notes, evb_crash_count_notes(job->sub));
    atomic_fetch_add(&running_jobs, 1);
}

void evb_crash_end_job(void)
{
    atomic_fetch_sub(&running_jobs, 1);
}

struct evb_result evb_crash_give_up_job(struct evb_input *job)
{
    const struct evb_result returned = {.answer = EVB_ANSWER_NOT_CALLED};
    if (!evb_input_is_open(job) ||
        atomic_load(&job->crash_notes) == evb_crash_count_notes(job->sub))
        return returned;
    if (atomic_load(&running_jobs) == 1)
        return (struct evb_result){
            .answer = EVB_ANSWER_FAILED, .delay_ms = -1, .reason = "its process crashed"};

    atomic_store(&job->is_suspect, true);
    atomic_fetch_add(&job->sub->extra->flow->all->suspects, 1);
    atomic_fetch_add(&running_jobs, 1);
    return returned;
}

void evb_crash_forget_suspects(struct evb_flows *flows)
{
    atomic_fetch_sub(&running_jobs, atomic_exchange(&flows->suspects, 0));
}

void evb_crash_track_event(evbus_sub *sub, const evbus_event *event, unsigned notes)
{
    struct evb_flow *flow = sub->extra->flow;
    if (!flow || !sub->extra->handled)
        return;
    atomic_store_explicit(&flow->unfinished_notes, notes, memory_order_relaxed);
    atomic_store_explicit(&flow->unfinished_key, evb_seen_key(event), memory_order_release);
}

bool evb_crash_blames_event(const evbus_sub *sub, uint64_t *key)
{
    const struct evb_flow *flow = sub->extra->flow;
    *key = flow ? atomic_load(&flow->unfinished_key) : 0;
    return *key && atomic_load(&flow->unfinished_notes) != evb_crash_count_notes(sub);
}
