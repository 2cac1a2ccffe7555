/* sub_flow.c - resumes a subscription that flow control (flow.h) has blocked. */
#include "base/alloc.h"
#include "base/err.h"
#include "local/sub.h"

static void resume_job(struct evb_job *job)
{
    struct evb_flow *flow = evb_container(job, struct evb_flow, job);
    evbus_sub *sub = flow->sub;
    atomic_store(&flow->posted, false);
    atomic_store(&flow->resume_below, 0);
    if (flow->job_parked)
        evb_loop_post(sub->loop, &sub->backlog->job);
    flow->job_parked = false;
    if (sub->lanes)
        evb_sub_recruit(sub);
    else if (sub->queue)
        sub->door->ready(sub->queue, sub);
    sub->roomy(sub->keeper);
    evb_sub_unref(sub);
}

static void post_resume(struct evb_flow *flow)
{
    evb_sub_ref(flow->sub); /* the job's */
    if (!flow->all->post(flow->sub->keeper, &flow->job))
        evb_sub_unref(flow->sub);
}

int evb_sub_make_flow(evbus_sub *sub, struct evb_flows *all, bool runs_offline)
{
    struct evb_flow *flow = sub->extra->flow = evb_alloc(sizeof *flow);
    if (!flow)
        return evb_fail_memory();
    *flow = (struct evb_flow){.all = all,
                              .sub = sub,
                              .runs_offline = runs_offline,
                              .job.run = resume_job,
                              .post = post_resume};
    evb_list_init(&flow->parked);
    evb_list_init(&flow->node);
    return 0;
}
