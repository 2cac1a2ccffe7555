/* scene.c - everything once, with something short. Main thread; handlers: the buses' threads. */
#include "soak/scarce/scene.h"
#include "harness/process.h"
#include "harness/recorder.h"
#include "harness/suite.h"
#include "harness/until.h"
#include <evbus.h>
#include <fcntl.h>
#include <pthread.h>
#include <signal.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <unistd.h>

enum {
    EVENTS = 512, /* of each publisher, at most */
    GAPS = 64,
    FEW = 6,         /* events at a time */
    FDS = 200,       /* the limit while descriptors are short */
    SHORT_MS = 100,  /* so long a call may fail for want of descriptors */
    CALL_MS = 300,   /* what a call waits */
    PROBE_US = 20000 /* between events that show that all is well */
};
enum {             /* of a subscription */
       ONCE = 1,   /* no event comes twice */
       DIRECT = 2, /* own events come when they are published, not by Redis */
       PULLED = 4, /* by the queue */
       POLLED = 8  /* called by itself, too */
};
enum publisher { BY_HOST, BY_GUEST, IN_BATCH, PUBLISHERS };

static const struct kind {
    const char *name, *pattern, *options;
    unsigned traits;
} kinds[] = {
    {"plain", "job.new", NULL, ONCE | DIRECT},
    {"workers", "job.*", "deliver=workers key=all", ONCE | DIRECT},
    {"poll=", "glob:job*", "poll=20ms when=always", ONCE | DIRECT | POLLED},
    {"from=", "job.>", "from=all", ONCE},
    {"durable=", "job.new", "durable=me", 0},
    {"group=", "job.new", "group=crew", 0},
    {"claim=", "job.new", "claim=one", DIRECT},
    {"leader=", "job.new", "leader=boss", 0},
    {"queue", "job.new", NULL, PULLED | ONCE | DIRECT},
    {"queue group=", "job.new", "group=pullers", PULLED},
};
enum { KINDS = sizeof kinds / sizeof kinds[0] };

static struct {
    struct round *round;
    evbus *host, *guest;
    evbus_queue *queue;
    evbus_sub *subs[KINDS], *gaps, *answers;
    atomic_int seen[KINDS][PUBLISHERS][EVENTS];
    struct fact {
        int64_t from_us, to_us; /* Unix time: published, reported */
        atomic_int accepted, reports, acked;
        bool local; /* evbus_publish() said so */
    } facts[PUBLISHERS][EVENTS];
    int published[PUBLISHERS];
    struct window {
        int64_t from_us, to_us;
    } windows[GAPS];
    atomic_int gap_count, replies_wanted, replies;
    int filler[FDS], fillers;
    bool patient; /* nothing has taken its whole time yet */
} play;

/* ---- what is wrong ---- */

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;

void scene_complain(struct round *round, const char *format, ...)
{
    va_list args;
    pthread_mutex_lock(&lock);
    size_t length = strlen(round->said), room = sizeof round->said - length;
    va_start(args, format);
    if (room > 2) /* a newline and the end */
        vsnprintf(round->said + length, room - 1, format, args);
    va_end(args);
    length = strlen(round->said);
    if (room > 2 && round->said[length - 1] != '\n')
        memcpy(round->said + length, "\n", 2);
    pthread_mutex_unlock(&lock);
}

#define complain(...) scene_complain(play.round, __VA_ARGS__)

static void print_line(int level, const char *line, void *user)
{
    (void)user;
    printf("%lld.%06lld %d %s\n", (long long)now_us() / 1000000, (long long)now_us() % 1000000,
           level, line);
}

static void doing(const char *what)
{
    snprintf(play.round->doing, sizeof play.round->doing, "%s", what);
    if (play.round->loud)
        print_line(0, play.round->doing, NULL);
}

/* ---- the end of the shortage ---- */

static void take_descriptors(int left)
{
    struct rlimit limit = {FDS, FDS};
    getrlimit(RLIMIT_NOFILE, &limit);
    limit.rlim_cur = FDS;
    setrlimit(RLIMIT_NOFILE, &limit);
    while ((play.filler[play.fillers] = open("/dev/null", O_RDONLY | O_CLOEXEC)) >= 0)
        play.fillers++;
    while (left-- > 0 && play.fillers)
        close(play.filler[--play.fillers]);
}

static void give_descriptors(void)
{
    while (play.fillers)
        close(play.filler[--play.fillers]);
}

/* Once it has begun calls may fail, and nothing needs to work but the end. */
static bool is_for_good(void)
{
    return play.round->shortage.span_ms == SITE_FOR_GOOD;
}

/* A call has failed. True: it is to be made again, and must work within a while. */
static bool again(const char *what, int64_t since_us)
{
    int64_t took_us = now_us() - since_us;
    if (is_for_good() && atomic_load(&play.round->shortage.refused))
        return false;
    int64_t most_us = suite_stretched(play.patient ? SCENE_BACK_MS : 500) * INT64_C(1000);
    if (!evbus_last_code() || !evbus_last_error()[0])
        complain("%s failed without a sentence (code %d)", what, evbus_last_code());
    if (took_us > SHORT_MS * 1000)
        give_descriptors();
    if (took_us < most_us) {
        nap_us(1000);
        return true;
    }
    complain("%s does not work any more: %s", what, evbus_last_error());
    play.patient = false;
    return false;
}

#define UNTIL(what, works)                                                                         \
    for (int64_t since_us = (doing(what), now_us()); !(works) && again(what, since_us);)           \
    continue

/* ---- handlers ---- */

static void note(const struct kind *kind, const evbus_event *event)
{
    int publisher, number;
    if (event_numbers(event, &publisher, &number) && publisher < PUBLISHERS && number < EVENTS)
        atomic_fetch_add(&play.seen[kind - kinds][publisher][number], 1);
}

static int on_event(evbus_sub *sub, evbus_event *event, void *kind)
{
    (void)sub;
    note(kind, event);
    return 0;
}

static int64_t time_in(const char *json, const char *key)
{
    const char *at = json ? strstr(json, key) : NULL;
    return at ? time_us_of(at + strlen(key)) : -1;
}

static int on_gap(evbus_sub *sub, evbus_event *event, void *user)
{
    const char *json = evbus_event_data(event, NULL);
    int n = atomic_load(&play.gap_count);
    (void)sub;
    (void)user;
    if (n < GAPS) {
        play.windows[n].from_us = time_in(json, "\"from\":\"");
        play.windows[n].to_us = time_in(json, "\"to\":\"") + 1000;
        atomic_store(&play.gap_count, n + 1);
    }
    return 0;
}

static void on_report(evbus_event *event, int outcome, int error, int64_t receivers, void *fact)
{
    struct fact *about = fact;
    (void)event;
    (void)error;
    (void)receivers;
    about->to_us = now_wall_us();
    atomic_store(&about->acked, outcome == EVBUS_ACKED);
    atomic_fetch_add(&about->reports, 1);
}

static int answer(evbus_sub *sub, evbus_event *event, void *bus)
{
    evbus_event *reply = evbus_event_new("job.answer");
    (void)sub;
    if (reply && evbus_event_set_json(reply, "42", 2) == 0)
        evbus_reply(*(evbus **)bus, event, reply);
    evbus_event_unref(reply);
    return 0;
}

static void on_reply(evbus_event *reply, int error, void *user)
{
    (void)reply;
    (void)error;
    (void)user;
    atomic_fetch_add(&play.replies, 1);
}

/* ---- buses ---- */

static evbus_config *make_config(bool tls)
{
    char port[16];
    const struct round *round = play.round;
    snprintf(port, sizeof port, "%d", round->port);
    const char *const settings[][2] = {
        {tls ? "redis.port" : "redis.path", tls ? port : round->path},
        {"redis.host", "localhost"},
        {"tls.enabled", tls ? "yes" : "no"},
        {"tls.ca.file", round->ca},
        {"reconnect.backoff", "5ms"},
        {"reconnect.backoff.max", "50ms"},
        {"redis.ping.interval", "1s"},
        {"lease.ttl", "1s"},
        {"group.reclaim", "500ms"},
        {"group.retry.delay", "10ms"},
        {"batch.interval", "20ms"},
        {"history.local.events", "16"},
        {"workers", "2"}};
    evbus_config *config = evbus_config_new();
    bool good = config != NULL;
    for (size_t i = 0; good && i < sizeof settings / sizeof settings[0]; i++)
        good = evbus_config_set(config, settings[i][0], settings[i][1]) == 0;
    if (good)
        return config;
    evbus_config_free(config);
    return NULL;
}

static evbus *open_bus(bool tls)
{
    evbus_config *config = make_config(tls);
    evbus *bus = config ? evbus_open(config) : NULL;
    evbus_config_free(config);
    return bus;
}

static bool open_host(void)
{
    play.host = open_bus(false);
    return play.host && evbus_wait_connected(play.host, suite_patience(SCENE_BACK_MS)) == 0 &&
           evbus_subscribe(play.host, "ask.host", NULL, answer, &play.host) &&
           evbus_wait_connected(play.host, suite_patience(SCENE_BACK_MS)) == 0;
}

static evbus_sub *subscribe(const struct kind *kind)
{
    if (kind->traits & PULLED)
        return evbus_queue_subscribe(play.queue, kind->pattern, kind->options, kind - kinds);
    return evbus_subscribe(play.guest, kind->pattern, kind->options, on_event, (void *)kind);
}

static void subscribe_all(void)
{
    UNTIL("evbus_queue_open", play.queue = evbus_queue_open(play.guest, NULL));
    UNTIL("evbus_queue_fd", evbus_queue_fd(play.queue) >= 0);
    UNTIL("evbus_subscribe evbus.gap",
          play.gaps = evbus_subscribe(play.guest, "evbus.gap", NULL, on_gap, NULL));
    UNTIL("evbus_subscribe ask.guest",
          play.answers = evbus_subscribe(play.guest, "ask.guest", NULL, answer, &play.guest));
    for (int i = 0; i < KINDS; i++) {
        site_label(i + 1);
        UNTIL(kinds[i].name, play.subs[i] = subscribe(&kinds[i]));
    }
    site_label(0);
    give_descriptors();
    UNTIL("evbus_wait_connected", evbus_wait_connected(play.guest, CALL_MS) == 0);
    for (int i = 0; i < KINDS; i++)
        if (play.subs[i])
            UNTIL(kinds[i].name, evbus_sub_wait(play.subs[i], CALL_MS) == 0);
}

/* ---- using them ---- */

static void publish(enum publisher by, const char *type, int flags)
{
    int n = play.published[by] + 1;
    if (n == EVENTS)
        return;
    char data[64];
    struct fact *fact = &play.facts[by][n];
    evbus_event *event = evbus_event_new(type);
    int length = snprintf(data, sizeof data, "{\"p\":%d,\"n\":%d}", (int)by, n);
    fact->from_us = now_wall_us();
    play.published[by] = n;
    evbus *bus = by == BY_HOST ? play.host : play.guest;
    int sent = EVBUS_ENOMEM;
    if (event && evbus_event_set_json(event, data, (size_t)length) == 0)
        sent = evbus_publish_report(bus, event, flags, on_report, fact);
    atomic_store(&fact->accepted, sent > 0);
    fact->local = sent > 0 && sent & EVBUS_SENT_LOCAL;
    evbus_event_unref(event);
}

static void publish_few(void)
{
    doing("publishing");
    for (int i = 0; i < FEW; i++) {
        site_host(true);
        publish(BY_HOST, "job.new", 0);
        site_host(false);
        publish(BY_GUEST, "job.new", 0);
        publish(IN_BATCH, "page.seen", EVBUS_BATCH);
    }
}

static void pull(void)
{
    evbus_event *event;
    int64_t tag;
    while (play.queue && evbus_queue_next(play.queue, 0, &event, &tag) == 1) {
        note(&kinds[tag], event);
        evbus_event_unref(event);
    }
}

static bool ask(evbus *bus, const char *type)
{
    evbus_event *request = evbus_event_new(type);
    evbus_event *reply = request ? evbus_request(bus, request, CALL_MS) : NULL;
    bool answered = reply != NULL;
    evbus_event_unref(request);
    evbus_event_unref(reply);
    return answered;
}

static bool ask_async(void)
{
    evbus_event *request = evbus_event_new("ask.host");
    int rc = request ? evbus_request_async(play.guest, request, "timeout=300ms", on_reply, NULL)
                     : EVBUS_ENOMEM;
    evbus_event_unref(request);
    atomic_fetch_add(&play.replies_wanted, rc == 0);
    return rc == 0;
}

static bool look_back(void)
{
    evbus_list *list = evbus_history(play.guest, "type=job.* limit=5 source=both", CALL_MS);
    bool there = list && evbus_list_count(list) > 0;
    evbus_list_free(list);
    return there;
}

static bool tell(char *text)
{
    bool there = text != NULL;
    evbus_string_free(text);
    return there;
}

static void use_all(void)
{
    publish_few();
    UNTIL("evbus_request", ask(play.guest, "ask.host"));
    UNTIL("evbus_request_async", ask_async());
    site_host(true);
    UNTIL("evbus_reply", ask(play.host, "ask.guest"));
    site_host(false);
    UNTIL("evbus_history", look_back());
    UNTIL("evbus_claim", evbus_claim(play.guest, "key", 0, CALL_MS) == 1);
    UNTIL("evbus_release", evbus_release(play.guest, "key") == 0);
    UNTIL("evbus_stats_json", tell(evbus_stats_json(play.guest)));
    UNTIL("evbus_health_json", tell(evbus_health_json(play.guest)));
    UNTIL("evbus_flush", evbus_flush(play.guest, CALL_MS) == 0);
    pull();
}

static void restart_server(void)
{
    struct wait wait = wait_for(SCENE_MS);
    doing("restarting the server");
    site_restarted();
    atomic_store(&play.round->restarts, 1);
    kill(getppid(), SCENE_SIGNAL);
    publish_few();
    while (atomic_load(&play.round->restarts) != 2 && wait_more(&wait))
        continue;
    publish_few();
    UNTIL("evbus_wait_connected", evbus_wait_connected(play.guest, CALL_MS) == 0);
}

/* ---- the judgement ---- */

struct before {
    int published;
    int64_t polled[KINDS];
};

static struct before look_before(void)
{
    struct before before = {.published = play.published[BY_HOST]};
    for (int i = 0; i < KINDS; i++)
        if (play.subs[i] && kinds[i].traits & POLLED)
            before.polled[i] = evbus_sub_stat(play.subs[i], "polled");
    return before;
}

static bool has_new(int kind, const struct before *before)
{
    if (kinds[kind].traits & POLLED &&
        evbus_sub_stat(play.subs[kind], "polled") == before->polled[kind])
        return false;
    for (int n = before->published + 1; n <= play.published[BY_HOST]; n++)
        if (atomic_load(&play.seen[kind][BY_HOST][n]))
            return true;
    return false;
}

/* When all is there again, everything works again. */
static void expect_new(void)
{
    int deaf = KINDS;
    struct before before = look_before();
    struct wait wait = watch_for(play.patient ? SCENE_BACK_MS : 1000);
    doing("waiting for new events");
    while (deaf && wait_more(&wait)) {
        site_host(true);
        publish(BY_HOST, "job.new", 0);
        site_host(false);
        publish(BY_GUEST, "job.new", 0);
        for (int64_t until_us = now_us() + PROBE_US; deaf && now_us() < until_us; nap_us(500)) {
            pull();
            deaf = 0;
            for (int i = 0; i < KINDS; i++)
                deaf += play.subs[i] && !has_new(i, &before);
        }
    }
    for (int i = 0; i < KINDS; i++)
        if (play.subs[i] && !has_new(i, &before))
            complain("%s gets nothing new any more", kinds[i].name);
    play.patient = play.patient && !deaf;
}

static bool is_told(const struct fact *fact)
{
    for (int i = 0; i < atomic_load(&play.gap_count); i++)
        if (play.windows[i].from_us <= fact->to_us && fact->from_us <= play.windows[i].to_us)
            return true;
    return false;
}

/* What is dropped when it is published is told by the answer, or counted. */
static int64_t told_otherwise(int kind)
{
    return kinds[kind].traits & PULLED ? evbus_queue_stat(play.queue, "dropped")
                                       : evbus_sub_stat(play.subs[kind], "dropped");
}

/* Events that Redis has acknowledged, and that neither came nor are told by a gap. */
static int missing(int kind, enum publisher by, int *first)
{
    bool direct = by == BY_GUEST && kinds[kind].traits & DIRECT;
    int count = 0;
    for (int n = play.published[by]; play.subs[kind] && n > 0; n--) {
        const struct fact *fact = &play.facts[by][n];
        if (atomic_load(&fact->acked) && (fact->local || !direct) &&
            !atomic_load(&play.seen[kind][by][n]) && !is_told(fact)) {
            count++;
            *first = n;
        }
    }
    return count && direct && count <= told_otherwise(kind) ? 0 : count;
}

/* Events whose end is not told yet: Redis may acknowledge one at any moment. */
static int unreported(enum publisher by)
{
    int count = 0;
    for (int n = 1; n <= play.published[by]; n++)
        count += atomic_load(&play.facts[by][n].reports) < atomic_load(&play.facts[by][n].accepted);
    return count;
}

static bool lacks_some(void)
{
    int first, count = unreported(BY_HOST) + unreported(BY_GUEST);
    pull();
    for (int i = 0; i < KINDS; i++)
        count += missing(i, BY_HOST, &first) + missing(i, BY_GUEST, &first);
    return count > 0;
}

static void expect_all(void)
{
    static const char *const who[] = {"another process's", "own"};
    struct wait wait = watch_for(play.patient ? SCENE_BACK_MS : 1000);
    int first = 0, count;
    doing("waiting for all events");
    while (lacks_some() && wait_more(&wait))
        continue;
    for (int i = 0; i < KINDS; i++)
        for (int by = BY_HOST; by <= BY_GUEST; by++) {
            if ((count = missing(i, by, &first)))
                complain("%s lost %d of %d acknowledged events without a gap, %s, the first is %d",
                         kinds[i].name, count, play.published[by], who[by], first);
            for (int n = 1; kinds[i].traits & ONCE && n <= play.published[by]; n++)
                if (atomic_load(&play.seen[i][by][n]) > 1)
                    complain("%s got an event twice, %s, number %d", kinds[i].name, who[by], n);
        }
}

static void expect_reports(void)
{
    int wrong = 0, number = 0;
    for (int by = 0; by < PUBLISHERS; by++)
        for (int n = 1; by != BY_HOST && n <= play.published[by]; n++) {
            const struct fact *fact = &play.facts[by][n];
            if (atomic_load(&fact->reports) != atomic_load(&fact->accepted)) {
                wrong++;
                number = n;
            }
        }
    if (wrong)
        complain("%d events do not have the one report that they were promised, the last is %d",
                 wrong, number);
    if (atomic_load(&play.replies) != atomic_load(&play.replies_wanted))
        complain("%d requests had %d ends", atomic_load(&play.replies_wanted),
                 atomic_load(&play.replies));
}

static void give_back(void)
{
    doing("giving back");
    for (int i = 0; i < KINDS; i++)
        if (play.subs[i])
            evbus_unsubscribe(play.subs[i]);
    if (play.gaps)
        evbus_unsubscribe(play.gaps);
    if (play.answers)
        evbus_unsubscribe(play.answers);
    evbus_queue_free(play.queue);
}

static void end_guest(void)
{
    UNTIL("evbus_close",
          evbus_close(play.guest, is_for_good() ? CALL_MS : suite_patience(SCENE_BACK_MS)) == 0);
    if (!play.round->bus_first)
        give_back();
    doing("evbus_free");
    evbus_free(play.guest);
    if (play.round->bus_first)
        give_back();
}

struct account {
    int fds, threads;
};

static bool is_even(void *before)
{
    const struct account *account = before;
    return process_fds() == account->fds && process_threads() == account->threads;
}

static void expect_nothing_left(struct account *before)
{
    const struct site *site;
    if (!until(is_even, before, 2000))
        complain("left over: %d descriptors, %d threads", process_fds() - before->fds,
                 process_threads() - before->threads);
    for (int n = 0; n < SCENE_LEFT && (site = site_leak()); n++)
        play.round->left[n] = atomic_load(&site->id);
    if (play.round->left[0])
        complain("memory is left over");
}

/* On a thread of its own, so that the test's own calls are in no site. */
static void *use_guest(void *unused)
{
    site_host(false);
    UNTIL("evbus_open", play.guest = open_bus(play.round->tls));
    if (!play.guest)
        return unused;
    if (play.round->loud)
        evbus_set_log(play.guest, EVBUS_LOG_DEBUG, print_line, NULL);
    subscribe_all();
    for (int pass = 0; pass <= play.round->restart; pass++) {
        if (pass)
            restart_server();
        use_all();
    }
    if (!is_for_good()) {
        expect_new();
        expect_all();
    }
    end_guest();
    expect_reports();
    return unused;
}

/* What a library calls exit() for is not to run what others left for the end. */
static void end_here(void)
{
    _exit(1);
}

void scene_play(struct round *round)
{
    pthread_t thread;
    atexit(end_here);
    play.round = round;
    play.patient = true;
    site_host(true);
    if (!open_host()) {
        complain("the host's bus does not open: %s", evbus_last_error());
        _exit(1);
    }
    struct account before = {process_fds(), process_threads()};
    if (round->descriptors >= 0)
        take_descriptors(round->descriptors);
    site_begin(&round->shortage, round->lesson);
    if (pthread_create(&thread, NULL, use_guest, NULL) != 0)
        _exit(1);
    pthread_join(thread, NULL);
    expect_nothing_left(&before);
    atomic_store(&round->over, true);
    _exit(0);
}
