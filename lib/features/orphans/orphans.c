/*
 * orphans.c - finds the files that ended processes have left in a directory of outboxes, and passes
 * them to sender.c, one at a time. The loop decides when to search. A thread does the work, because
 * reading a file blocks. When the bus ends, that thread reports the events that remain. A bus
 * without such a directory starts neither thread nor timer.
 */
#include "base/clock.h"
#include "base/err.h"
#include "base/plural.h"
#include "base/rand.h"
#include "base/thread.h"
#include "base/wait.h"
#include "features/features.h"
#include "features/orphans/sender.h"
#include "redis/outbox_file/directory.h"

enum { SEARCH_MS = 5000, POLL_MS = 50, WARN_EVERY_MS = 60000 };
/* After a stall, every other process gets a search in which the file is unlocked. The random part
 * keeps two failing processes from passing the file back and forth. */
enum { RETRY_MS = 2 * SEARCH_MS, RETRY_JITTER_MS = 30000 };
/* A sender stays with a failover window long enough for expired events to leave it. The file keeps
 * the others, which are checked again after half a window, or after a reconnect. */
enum { WINDOW_POLLS = 1500 / POLL_MS };

enum thread_state { THREAD_NONE, THREAD_RUNNING, THREAD_ENDED };
enum request { REQUEST_NONE, REQUEST_SEARCH, REQUEST_STOP };

struct orphans {
    /* fixed after open */
    struct evbus *bus; /* NULL: outbox.file is not set */
    struct evb_job start_job;

    /* loop only */
    struct evb_timer timer;
    pthread_t thread;
    bool is_stopping;

    /* the thread only; the loop while there is none */
    int64_t warned_ms;
    int64_t windows_at_ms;    /* monotonic: when the failover windows are checked again, */
    int64_t windows_connects; /* unless `connects` exceeds this earlier */

    /* atomic */
    _Atomic enum thread_state thread_state;
    _Atomic int64_t events; /* the backlogs of the orphans */
    _Atomic int64_t connects;

    /* under lock (a leaf) */
    pthread_mutex_t lock;
    pthread_cond_t requested;
    enum request request;
};

static struct orphans *orphans_of(const struct evbus *bus)
{
    return bus->part[EVB_PART_orphans];
}

static void warn(struct orphans *orphans, const char *why)
{
    if (evb_log_due(&orphans->warned_ms, WARN_EVERY_MS))
        evb_log(&orphans->bus->log, EVBUS_LOG_WARNING,
                "cannot send the events of ended processes, and will retry: %s", why);
}

/* ---- the thread ---- */

/* In an outage, orphans stay unlocked, so that restarted processes can take them. */
static bool may_send(const struct evbus *bus)
{
    return evb_bus_is_open(bus) && atomic_load(&bus->mode) != EVBUS_MODE_DEGRADED;
}

static void pause_briefly(struct orphans *orphans)
{
    pthread_mutex_lock(&orphans->lock);
    if (orphans->request != REQUEST_STOP)
        evb_cond_wait(&orphans->requested, &orphans->lock, evb_deadline_ms(POLL_MS));
    pthread_mutex_unlock(&orphans->lock);
}

/* False: the thread is to end. */
static bool await_search(struct orphans *orphans)
{
    pthread_mutex_lock(&orphans->lock);
    while (orphans->request == REQUEST_NONE)
        pthread_cond_wait(&orphans->requested, &orphans->lock);

    bool searches = orphans->request == REQUEST_SEARCH;
    if (searches)
        orphans->request = REQUEST_NONE;
    pthread_mutex_unlock(&orphans->lock);
    return searches;
}

static void count_events(struct orphans *orphans)
{
    const struct evb_directory *directory = orphans->bus->directory;
    int64_t events = 0;
    for (int i = 0; i < directory->count; i++)
        events += directory->files[i].backlog;
    atomic_store(&orphans->events, events);
}

static void await_sender(struct orphans *orphans, struct evb_sender *sender,
                         struct evb_directory_file *file)
{
    int64_t in_other_files = atomic_load(&orphans->events) - file->backlog;
    int polls = file->backlog == 0 ? WINDOW_POLLS : 0; /* other backlogs come first */
    do {
        pause_briefly(orphans);
        evb_sender_poll(sender);
        atomic_store(&orphans->events, in_other_files + sender->backlog);
    } while (may_send(orphans->bus) && (sender->state == EVB_SENDER_SENDING ||
                                        (sender->state == EVB_SENDER_WINDOW && polls-- > 0)));

    int64_t window_ms = evb_config_number(orphans->bus->config, EVB_CFG_FAILOVER_WINDOW);
    if (sender->state == EVB_SENDER_WINDOW && file->backlog == 0)
        orphans->windows_at_ms = evb_clock_mono_ms() + window_ms / 2;
    if (sender->state != EVB_SENDER_STALLED)
        return;
    file->retry_at_ms = evb_clock_mono_ms() + RETRY_MS + (int64_t)evb_rand_below(RETRY_JITTER_MS);
    warn(orphans, evbus_last_error());
}

static void send_file(struct orphans *orphans, int number)
{
    struct evb_directory *directory = orphans->bus->directory;
    char path[EVB_DIRECTORY_PATH];
    struct evb_sender sender;
    int error = evb_sender_open(&sender, orphans->bus, evb_directory_path(directory, number, path));
    if (!error) {
        await_sender(orphans, &sender, &directory->files[number]);
        evb_sender_close(&sender);
    } else if (error != EVBUS_EINVAL) { /* else another bus has locked the file meanwhile */
        warn(orphans, evbus_last_error());
    }

    if (evb_bus_is_open(orphans->bus))
        evb_directory_reclaim(directory, number);
}

/* Each file is examined again, because another process may have sent it since the search began. */
static void send_files(struct orphans *orphans, enum evb_file_state state)
{
    struct evb_directory *directory = orphans->bus->directory;
    for (int i = 0; i < directory->count && may_send(orphans->bus); i++) {
        const struct evb_directory_file *file = &directory->files[i];
        if (file->state != state || evb_clock_mono_ms() < file->retry_at_ms ||
            evb_directory_reclaim(directory, i) != state)
            continue;
        count_events(orphans);
        send_file(orphans, i);
    }
}

static void check_windows(struct orphans *orphans)
{
    int64_t connects = atomic_load(&orphans->connects);
    if (connects == orphans->windows_connects && evb_clock_mono_ms() < orphans->windows_at_ms)
        return;

    orphans->windows_connects = connects;
    orphans->windows_at_ms = 0;
    send_files(orphans, EVB_FILE_RESIDUE);
}

static void search(struct orphans *orphans)
{
    struct evb_directory *directory = orphans->bus->directory;
    if (evb_directory_list(directory) != 0)
        warn(orphans, evbus_last_error());
    for (int i = 0; i < directory->count && evb_bus_is_open(orphans->bus); i++)
        evb_directory_reclaim(directory, i);

    send_files(orphans, EVB_FILE_BACKLOG);
    check_windows(orphans);
    if (evb_bus_is_open(orphans->bus))
        count_events(orphans);
}

/* No other process may run for a long time, so the operator must learn of these events. Closing
 * waits for this, so it reads no records. */
static void report_remaining(struct orphans *orphans)
{
    struct evb_directory *directory = orphans->bus->directory;
    long long events = 0;
    evb_directory_list(directory); /* if that fails, the known files are counted */
    for (int i = 0; i < directory->count; i++)
        events += evb_directory_estimate(directory, i);

    atomic_store(&orphans->events, events);
    if (events)
        evb_log(&orphans->bus->log, EVB_LOG_TALLY,
                "%s: %lld %s of ended processes %s in this directory: keep a process of the "
                "service connected to Redis until orphaned_events is 0",
                directory->path, events, evb_plural(events, "event", "events"),
                evb_plural(events, "remains", "remain"));
}

static void *search_main(void *user)
{
    struct orphans *orphans = user;
    while (await_search(orphans))
        search(orphans);

    report_remaining(orphans);
    atomic_store(&orphans->thread_state, THREAD_ENDED);
    return NULL;
}

/* ---- the loop ---- */

static void send_request(struct orphans *orphans, enum request request)
{
    pthread_mutex_lock(&orphans->lock);
    orphans->request = request;
    pthread_cond_signal(&orphans->requested);
    pthread_mutex_unlock(&orphans->lock);
}

static void start_thread(struct orphans *orphans)
{
    atomic_store(&orphans->thread_state, THREAD_RUNNING); /* first, because it may end at once */
    int error = evb_thread_start(&orphans->thread, NULL, "evbus-orphans", search_main, orphans);
    if (!error)
        return;

    atomic_store(&orphans->thread_state, THREAD_NONE);
    evb_fail(EVBUS_ESYS, "cannot start a thread: %s", evb_errno_text(error));
    warn(orphans, evbus_last_error());
}

static void request_search(void *user)
{
    struct orphans *orphans = user;
    if (!evb_bus_is_open(orphans->bus))
        return;

    if (atomic_load(&orphans->thread_state) == THREAD_NONE)
        start_thread(orphans);
    send_request(orphans, REQUEST_SEARCH);
    evb_timer_set(&orphans->timer, SEARCH_MS);
}

static void start_timer(struct evb_job *job)
{
    struct orphans *orphans = evb_container(job, struct orphans, start_job);
    if (orphans->bus->directory && evb_bus_is_open(orphans->bus))
        evb_timer_set(&orphans->timer, SEARCH_MS);
}

static void on_link_up(struct evb_partition *part, int64_t)
{
    atomic_fetch_add(&orphans_of(part->bus)->connects, 1);
    if (part->bus->directory && may_send(part->bus))
        request_search(orphans_of(part->bus));
}

/* The bus opens its directory after the features, and before the loop runs the job. */
static int open_orphans(struct evbus *bus)
{
    struct orphans *orphans = orphans_of(bus);
    if (!evb_config_text(bus->config, EVB_CFG_OUTBOX_FILE)[0])
        return 0;

    orphans->bus = bus;
    evb_lock_init(&orphans->lock);
    evb_cond_init(&orphans->requested);
    int error = evb_timer_init(&orphans->timer, &bus->loop, request_search, orphans);
    if (error)
        return error;

    orphans->start_job.run = start_timer;
    evb_loop_post(&bus->loop, &orphans->start_job);
    return 0;
}

/* A bus that ends before its first search needs the thread for its report. */
static void stop_searching(struct orphans *orphans)
{
    orphans->is_stopping = true;
    evb_timer_stop(&orphans->timer);
    send_request(orphans, REQUEST_STOP);
    if (atomic_load(&orphans->thread_state) == THREAD_NONE)
        start_thread(orphans);
}

/* A closed bus holds no lock, and its counters are final. */
static bool close_orphans(struct evbus *bus, enum evb_close_phase phase)
{
    struct orphans *orphans = orphans_of(bus);
    if (!bus->directory || !bus->spool)
        return true;

    if (!orphans->is_stopping)
        stop_searching(orphans);
    return phase != EVB_CLOSE_SETTLE || atomic_load(&orphans->thread_state) != THREAD_RUNNING;
}

static void free_orphans(struct evbus *bus)
{
    struct orphans *orphans = orphans_of(bus);
    if (!orphans->bus)
        return;

    if (atomic_load(&orphans->thread_state) != THREAD_NONE)
        pthread_join(orphans->thread, NULL);
    evb_timer_fini(&orphans->timer);
    pthread_cond_destroy(&orphans->requested);
    pthread_mutex_destroy(&orphans->lock);
}

static int64_t gauge_events(const struct evbus *bus)
{
    return atomic_load(&orphans_of(bus)->events);
}

static const struct evb_gauge gauges[] = {{"orphaned_events", gauge_events}, {NULL, NULL}};

const struct evb_feature evb_feature_orphans = {.state = sizeof(struct orphans),
                                                .gauges = gauges,
                                                .open = open_orphans,
                                                .free = free_orphans,
                                                .link_up = on_link_up,
                                                .close = close_orphans};
