/* flush.c - waiting until all accepted events have their outcome. Any thread; jobs: loop. */
#include "bus/flush.h"
#include "base/alloc.h"
#include "base/err.h"
#include "base/pool.h"
#include "base/wait.h"
#include "bus/feature.h"

struct flush {
    struct evb_job job;
    struct evbus *bus; /* borrowed: its loop has the job and the marks before it ends */
    evbus_done_fn fn;
    void *user;
    bool tells;
    int left; /* marks without their end */
    int result;
    struct evb_item *mark[]; /* owned until they are posted: one for each partition */
};

static void on_mark(int result, void *user)
{
    struct flush *flush = user;
    flush->result = flush->result ? flush->result : result;
    if (--flush->left > 0)
        return;
    if (!flush->result && flush->tells)
        flush->result = evb_account_fail_lost(&flush->bus->account);
    flush->fn(flush->result, flush->user);
    evb_free(flush);
}

static void mark_job(struct evb_job *job)
{
    struct flush *flush = evb_container(job, struct flush, job);
    struct evbus *bus = flush->bus;
    for (int i = 0, count = flush->left; i < count; i++) /* the last one may free it */
        evb_outbox_take(&bus->partition[i].redis.outbox, flush->mark[i]);
}

/* What features have put off goes first; the marks then stand behind what they posted. */
static void flush_job(struct evb_job *job)
{
    struct evbus *bus = evb_container(job, struct flush, job)->bus;
    bool posted = false;
    EVB_FEATURES(flush, feature)
        posted = feature->flush(bus) || posted;
    if (!posted) {
        mark_job(job);
        return;
    }
    job->run = mark_job;
    evb_loop_post(&bus->loop, job);
}

static void flush_free(struct flush *flush)
{
    for (int i = 0; i < flush->left; i++)
        evb_item_free(flush->mark[i]);
    evb_free(flush);
}

int evb_flush(struct evbus *bus, evbus_done_fn fn, void *user, bool tells)
{
    size_t marks = (size_t)bus->partition->count * sizeof(struct evb_item *);
    struct flush *flush = evb_calloc(1, sizeof *flush + marks);
    if (!flush)
        return evb_fail_memory();
    *flush =
        (struct flush){.job.run = flush_job, .bus = bus, .fn = fn, .user = user, .tells = tells};
    for (; flush->left < bus->partition->count; flush->left++) {
        struct evb_item *item = evb_pool_take(sizeof *item, NULL);
        if (!item) {
            flush_free(flush);
            return evb_fail_memory();
        }
        evb_item_init(item);
        item->mark = on_mark;
        item->user = flush;
        flush->mark[flush->left] = item;
    }
    evb_loop_post(&bus->loop, &flush->job);
    return 0;
}

int evbus_flush_async(evbus *bus, evbus_done_fn fn, void *user)
{
    int rc = evb_bus_check(bus, false);
    if (rc == 0 && !fn)
        rc = evb_fail(EVBUS_EINVAL, "evbus_flush_async: no function to call (NULL)");
    return rc != 0 ? rc : evb_flush(bus, fn, user, true);
}

int evbus_flush(evbus *bus, int timeout_ms)
{
    int rc = evb_bus_check(bus, false);
    if (rc == 0)
        rc = evb_bus_may_wait(bus, "evbus_flush", timeout_ms);
    if (rc != 0)
        return rc;
    if (timeout_ms == 0 && evb_account_events(&bus->account) == 0)
        return evb_account_fail_lost(&bus->account);
    struct evb_wait *wait = evb_wait_new();
    if (!wait || evb_flush(bus, evb_wait_done, wait, false) != 0) {
        if (wait)
            evb_wait_cancel(wait);
        return EVBUS_ENOMEM;
    }
    rc = evb_wait_for(wait, timeout_ms);
    if (rc == EVBUS_ETIMEDOUT) {
        char why[EVB_FAULT_TEXT];
        evb_bus_away(bus, why);
        return evb_fail(rc, "%lld events still wait for Redis after %d ms (%s)",
                        (long long)atomic_load(&bus->account.owed.events), timeout_ms, why);
    }
    return rc == 0 ? evb_account_fail_lost(&bus->account)
                   : evb_fail(rc, "the bus was closed before all was sent");
}
