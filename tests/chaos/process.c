/*
 * process.c - one process of the chaos test: "process KEY=VALUE..." opens a bus with these
 * settings, takes commands from standard input and logs what happens to standard output. It uses
 * only the public API, so it also links against the newest release. logs.py describes the log.
 * Commands:
 *   subscribe NAME PATTERN DELAY_MS ACTION QUEUE OPTIONS...
 *                 ACTION: none, relay (publish RELAY_TYPE), reply, flaky (fail some events),
 *                 job (fail some with reasons), hang (exceed timeout=), count (only log the id),
 *                 share and wait (obey "slow"), recover (fail the first attempts at some events),
 *                 forwardN (publish N follow-ups, whose type ends in the next digit),
 *                 unstored (publish one that is kept out of the history),
 *                 print (publish three small pages, and fail if a call does), print-large (the same
 *                 with four large pages for this process only),
 *                 letter (log the event that a dead letter stands for), or
 *                 STEP,TYPE,FAN,BYTES,DEPTH (a step of tests/matrix; see struct step)
 *                 QUEUE: "-" for a handler, or the options of a queue, separated by commas; with
 *                 ack=explicit, the program's habits instead: return (some events), cancel (return
 *                 events at shutdown), handoff (another thread completes them) or none
 *   unsubscribe NAME
 *   flow KIND TYPE PERIOD_MS BURST LARGE_EVERY
 *                 KIND: event, job (an event that may be purged or refused), scheduled, request,
 *                 urgent (a request that soon expires) or offer (ids that other processes use
 *                 too); flows start paused
 *   operate KIND TYPE GROUP
 *                 KIND: pause (and resume, repeatedly), purge (also while paused) or limit (once)
 *   resume, pause
 *   burst TYPE    publishes BURST_EVENTS events at once
 *   flood TYPE COUNT BYTES
 *                 publishes so many events of this size at once
 *   send TYPE FIRST COUNT
 *                 publishes the items with these numbers
 *   long TYPE     publishes an event with a key of its own, whose handler runs until "hurry"
 *   sweep TYPE ID cancels a scheduled event, and logs whether it was still waiting
 *   probe         each flow of events or requests publishes once
 *   figures       logs the metrics of groups
 *   groups        logs the figures of all groups in Redis
 *   slow MS       handlers with the action share or wait take this long, including those that run
 *   unreliable    steps fail for the first events as the action recover does
 *   fail, recover durable subscriptions and leaders that can retry fail every event, or no longer
 *   hurry         handlers no longer sleep, jobs succeed, and operators resume for good
 *   close         also at the end of the input
 */
#include <evbus.h>
#include <poll.h>
#include <pthread.h>
#include <stdarg.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

#define RELAY_TYPE "order.relayed"
#define QUERY_TYPE "query.price"
#define PAGE_TYPE  "sheet.printed"
#define LOG_TYPE   "ticket.logged"

enum { MAX_SUBS = 40, MAX_FLOWS = 16, KEYS = 5, TICK_MS = 100, CLOSE_MS = 40000 };
enum { POISON_EVERY = 101, FLAKY_EVERY = 13, CANCEL_EVERY = 4, MOST_FAILURES = 4 };
enum { MAX_THREADS = 10, MAX_BATCH = 16, RETURN_EVERY = 23, BURST_EVENTS = 20 };
enum { FOLLOW_UP_BYTES = 1000, ITEM_BYTES = 16, SOON_MS = 300, NEVER_MS = 3600000 };
enum { SMALL_PAGES = 3, LARGE_PAGES = 4, LARGE_PAGE_BYTES = 900000 };

/*
 * For item 7, a step publishes the items 7.0 to 7.(fan - 1), unless its input has `depth` dots
 * already. It fails if a publish call fails. Kinds:
 *   emit     only that
 *   remind   schedules the items, and for each one more event, which it cancels
 *   ask      first waits for the reply to a request
 *   defer    the same without blocking; a job is settled by the reply's callback
 */
struct step {
    char kind[8], type[32];
    int fan, bytes, depth;
};

struct subscription {
    char name[32], action[64];
    struct step step;
    int delay_ms;
    bool confirmed, refused;
    evbus_sub *sub;
    evbus_queue *queue;
    pthread_t consumers[MAX_THREADS];
    int consumer_count;
    bool grouped, retries, explicit, returns, cancels, hands_off;
    atomic_uint taken;
};

struct flow {
    char kind[16], type[32];
    int period_ms, burst, large_every, count;
    long long due_us;
};

static evbus *bus;
static const char *self;
static struct subscription subs[MAX_SUBS];
static struct flow flows[MAX_FLOWS];
static int sub_count, flow_count;
static bool flowing;
static atomic_int last_number, slow_ms;
static atomic_bool hurried, unreliable, failing, closing, finished;

static long long now_us(void)
{
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return now.tv_sec * 1000000LL + now.tv_nsec / 1000;
}

/* One write for each line, so that threads do not mix their lines and SIGKILL loses none. */
__attribute__((format(printf, 1, 2))) static void record(const char *format, ...)
{
    char line[8192];
    va_list arguments;
    int length = snprintf(line, sizeof line, "%lld ", now_us());
    va_start(arguments, format);
    vsnprintf(line + length, sizeof line - (size_t)length - 1, format, arguments);
    va_end(arguments);
    size_t size = strlen(line);
    line[size++] = '\n';
    if (write(STDOUT_FILENO, line, size) != (ssize_t)size)
        _exit(3);
}

static void require(bool ok, const char *what)
{
    if (ok)
        return;
    fprintf(stderr, "%s: %s\n", what, evbus_last_error());
    _exit(2);
}

static const char *or_dash(const char *text)
{
    return text && *text ? text : "-";
}

static int number_of(const evbus_event *event)
{
    const char *colon = strrchr(evbus_event_id(event), ':');
    return colon ? atoi(colon + 1) : 0;
}

/* The data is a JSON string of one letter, which depends on the event's number. */
static evbus_event *new_event(const char *type, size_t size)
{
    char text[64];
    int number = ++last_number;
    evbus_event *event = evbus_event_new(type);
    char *data = malloc(size);
    require(event && data, "allocating an event");
    memset(data, 'a' + number % 26, size);
    data[0] = data[size - 1] = '"';
    require(evbus_event_set_json(event, data, size) == 0, "setting data");
    free(data);
    snprintf(text, sizeof text, "%s:%d", self, number);
    evbus_event_set_id(event, text);
    snprintf(text, sizeof text, "%zu", size);
    evbus_event_set_attr(event, "size", text);
    snprintf(text, sizeof text, "%d", number % KEYS);
    evbus_event_set_attr(event, "k", text);
    return event;
}

static bool is_intact(const evbus_event *event)
{
    size_t size = 0;
    const char *data = evbus_event_data(event, &size), *expected = evbus_event_attr(event, "size");
    char letter[] = {(char)('a' + number_of(event) % 26), 0};
    return data && expected && size == strtoul(expected, NULL, 10) &&
           strspn(data + 1, letter) == size - 2;
}

static void on_reply(evbus_event *reply, int error, void *id)
{
    record("reply %s %d %s", (char *)id, error,
           or_dash(reply ? evbus_event_attr(reply, "answers") : NULL));
    free(id);
}

static void on_cancelled(int result, void *id)
{
    record("cancelled %s %d", (char *)id, result);
    free(id);
}

static void cancel(const evbus_event *event)
{
    char *id = strdup(evbus_event_id(event));
    record("cancel %s", id);
    if (evbus_cancel_async(bus, evbus_event_type(event), id, on_cancelled, id) < 0)
        free(id);
}

static void on_report(evbus_event *event, int outcome, int error, int64_t receivers, void *user)
{
    (void)receivers, (void)user;
    record("report %s %d %d %s", evbus_event_id(event), outcome, error,
           or_dash(evbus_event_position(event)));
}

static void record_publish(const evbus_event *event, const char *kind, int delay_ms)
{
    long thread = syscall(SYS_gettid);
    record("publish %s %s %s %d %ld %d %s", evbus_event_id(event), kind, evbus_event_type(event),
           number_of(event) % KEYS, thread == getpid() ? 0 : thread, delay_ms,
           evbus_event_attr(event, "size"));
}

static void record_result(const evbus_event *event, int result)
{
    if (result < 0)
        record("failed %s %s", evbus_event_id(event), evbus_last_error());
    record("published %s %d", evbus_event_id(event), result);
}

static void publish(const char *kind, const char *type, size_t size)
{
    evbus_event *event = new_event(type, size);
    int result, number = number_of(event);
    int delay_ms = strcmp(kind, "scheduled") ? 0 : 300 + number * 389 % 2000;
    const char *timeout = flowing ? "timeout=1s" : "timeout=20s";
    if (!strcmp(kind, "urgent")) {
        kind = "request";
        timeout = "timeout=30ms";
    }
    record_publish(event, kind, delay_ms);
    if (delay_ms)
        evbus_event_set_delay(event, delay_ms);
    if (strcmp(kind, "request") != 0) {
        result = evbus_publish_report(bus, event, 0, on_report, NULL);
    } else {
        char *id = strdup(evbus_event_id(event));
        result = evbus_request_async(bus, event, timeout, on_reply, id);
        if (result < 0)
            free(id);
    }
    record_result(event, result);
    if (result >= 0 && delay_ms && number % CANCEL_EVERY == 0)
        cancel(event);
    evbus_event_unref(event);
}

/* An event with a delivery report would not be a follow-up. Only ack=explicit needs the cause. */
static int follow_up(const struct subscription *s, const evbus_event *input, const char *type,
                     size_t size, int flags)
{
    evbus_event *event = new_event(type, size);
    require(!s->explicit || evbus_event_set_cause(event, input) == 0, "setting the cause");
    const char *kind = flags & EVBUS_NO_HISTORY ? "unstored-follow-up" : "follow-up";
    record_publish(event, flags & EVBUS_LOCAL_ONLY ? "local-follow-up" : kind, 0);
    record("follows %s %s %s", s->name, evbus_event_id(input), evbus_event_id(event));
    int result = evbus_publish_event(bus, event, flags);
    record_result(event, result);
    evbus_event_unref(event);
    return result;
}

static void forward(const struct subscription *s, const evbus_event *input)
{
    char type[32];
    int length = snprintf(type, sizeof type, "%s", evbus_event_type(input));
    type[length - 1]++;
    for (int left = atoi(s->action + strlen("forward")); left > 0; left--)
        follow_up(s, input, type, FOLLOW_UP_BYTES, 0);
}

/* Large pages can use up the reserve. They stay local, or they would also fill the history. */
static int print_pages(const struct subscription *s, const evbus_event *job)
{
    bool is_large = !strcmp(s->action, "print-large");
    int result = 0;
    record("attempt %s %s %d", s->name, evbus_event_id(job), evbus_event_attempt(job));
    for (int left = is_large ? LARGE_PAGES : SMALL_PAGES; left > 0 && result >= 0; left--)
        result = is_large ? follow_up(s, job, PAGE_TYPE, LARGE_PAGE_BYTES, EVBUS_LOCAL_ONLY)
                          : follow_up(s, job, PAGE_TYPE, FOLLOW_UP_BYTES, 0);
    return result < 0 ? result : 0;
}

static void reply_to(const evbus_event *request)
{
    evbus_event *reply = evbus_event_new("query.answer");
    evbus_event_set_attr(reply, "answers", evbus_event_id(request));
    evbus_reply(bus, request, reply);
    evbus_event_unref(reply);
}

/* `cause` is needed only where the bus cannot know the input. */
static int publish_item(const char *type, const char *item, int bytes, int delay_ms,
                        const evbus_event *cause)
{
    evbus_event *event = new_event(type, (size_t)bytes);
    require(!cause || evbus_event_set_cause(event, cause) == 0, "setting the cause");
    evbus_event_set_attr(event, "item", item);
    if (delay_ms)
        evbus_event_set_delay(event, delay_ms);
    record("item %s %s %s %d %ld %d", evbus_event_id(event), type, item, number_of(event) % KEYS,
           syscall(SYS_gettid), delay_ms);
    int result = evbus_publish_event(bus, event, 0);
    record("published %s %d", evbus_event_id(event), result);
    if (result < 0)
        record("error %s", evbus_last_error());
    else if (delay_ms == NEVER_MS)
        cancel(event);
    evbus_event_unref(event);
    return result < 0 ? result : 0;
}

static void send_items(const char *words)
{
    char type[32], item[16];
    int first, count;
    require(sscanf(words, "%31s %d %d", type, &first, &count) == 3, words);
    for (int number = first; number < first + count; number++) {
        snprintf(item, sizeof item, "%d", number);
        publish_item(type, item, ITEM_BYTES, 0, NULL);
    }
}

static void send_long(const char *words)
{
    char type[32];
    require(sscanf(words, "%31s", type) == 1, words);
    evbus_event *event = new_event(type, ITEM_BYTES);
    evbus_event_set_attr(event, "k", "long");
    require(evbus_publish_event(bus, event, 0) >= 0, words);
    evbus_event_unref(event);
}

static int run_long(void)
{
    record("held");
    while (!hurried)
        poll(NULL, 0, TICK_MS);
    return 0;
}

static void sweep(const char *words)
{
    char type[32], id[64];
    require(sscanf(words, "%31s %63s", type, id) == 2, words);
    record("swept %s %d", id, evbus_cancel(bus, type, id, CLOSE_MS));
}

static int emit(const struct subscription *s, const evbus_event *input)
{
    const struct step *step = &s->step;
    const char *parent = evbus_event_attr(input, "item");
    const evbus_event *cause = s->explicit || !strcmp(step->kind, "defer") ? input : NULL;
    bool reminds = !strcmp(step->kind, "remind");
    int depth = 0, result = 0;
    for (const char *letter = parent; *letter; letter++)
        depth += *letter == '.';
    for (int i = 0; i < step->fan && depth < step->depth && result == 0; i++) {
        char item[64];
        snprintf(item, sizeof item, "%s.%d", parent, i);
        result = publish_item(step->type, item, step->bytes, reminds ? SOON_MS : 0, cause);
        if (reminds && result == 0)
            result = publish_item(step->type, "-", step->bytes, NEVER_MS, cause);
    }
    return result;
}

/* evbus_request(3) tells a program to repeat a request after these results. */
static bool is_unanswered(int error)
{
    return error == EVBUS_ETIMEDOUT || error == EVBUS_ENORESPONDER;
}

static int ask(const struct subscription *s, const evbus_event *input)
{
    for (;; poll(NULL, 0, TICK_MS)) {
        evbus_event *request = new_event(QUERY_TYPE, ITEM_BYTES);
        evbus_event *reply = evbus_request(bus, request, 3000);
        int error = reply ? 0 : evbus_last_code();
        if (error)
            record("error %s", evbus_last_error());
        evbus_event_unref(request);
        evbus_event_unref(reply);
        if (!is_unanswered(error))
            return error ? error : emit(s, input);
    }
}

struct deferred {
    const struct subscription *s;
    evbus_event *input;
};

static void finish_deferred(struct deferred *deferred, int error)
{
    if (error)
        record("error %s", evbus_last_error());
    int result = error ? error : emit(deferred->s, deferred->input);
    record("end %s %s %d", deferred->s->name, evbus_event_id(deferred->input), result);
    if (deferred->s->grouped && result == 0)
        evbus_event_ack(deferred->input);
    else if (deferred->s->grouped)
        evbus_event_nack(deferred->input, -1);
    evbus_event_unref(deferred->input);
    free(deferred);
}

static void on_deferred_reply(evbus_event *reply, int error, void *deferred)
{
    (void)reply;
    if (is_unanswered(error)) {
        evbus_event *request = new_event(QUERY_TYPE, ITEM_BYTES);
        error = evbus_request_async(bus, request, "timeout=3s", on_deferred_reply, deferred);
        evbus_event_unref(request);
        if (!error)
            return;
    }
    finish_deferred(deferred, error);
}

static int defer(const struct subscription *s, evbus_event *input)
{
    struct deferred *deferred = malloc(sizeof *deferred);
    require(deferred, "allocating a request");
    *deferred = (struct deferred){s, evbus_event_ref(input)};
    on_deferred_reply(NULL, EVBUS_ENORESPONDER, deferred); /* sends the first request */
    return s->grouped ? EVBUS_LATER : 0;
}

enum { HANG_MS = 1000, BACKLOG_LIMIT = 8, OFFER_MS = 100, OLD_OFFER = 15, MAX_OPERATORS = 2 };

struct operator_state {
    char kind[16], type[32], group[32];
    const char *step; /* the last one begun */
    bool final;       /* it began after "hurry" */
    atomic_int result;
    atomic_llong done_us; /* 0 while a step runs */
};

static struct operator_state operators[MAX_OPERATORS];
static int operator_count;

/* What a job does in this attempt. */
static const char *fate_of(const char *action, int number, int attempt)
{
    if (hurried)
        return "succeed";
    if (!strcmp(action, "hang"))
        return number % 11 == 0 ? "abandon" : number % 7 == 0 && attempt == 1 ? "hang" : "succeed";
    if (number % 17 == 0)
        return attempt > number % 2 ? "reject" : "fail";
    return number % 19 == 0 || (number % 7 == 0 && attempt == 1) ? "fail" : "succeed";
}

/* A job that will time out is logged as failed at once, although its handler reports success. */
static int run_job(const struct subscription *s, evbus_event *event)
{
    static evbus_event *volatile abandoned[1024]; /* reachable, for the leak checker */
    static atomic_uint abandoned_count;
    const char *id = evbus_event_id(event);
    int number = number_of(event), attempt = evbus_event_attempt(event);
    const char *fate = fate_of(s->action, number, attempt);
    int spread_ms = attempt == 1 ? 1700 : 500;
    int delay_ms = strcmp(fate, "fail") ? 0 : 100 + number * 389 % spread_ms;
    char reason[80];
    snprintf(reason, sizeof reason, "%s %s in attempt %d", fate, id, attempt);
    record("job %s %s %d %s %d", s->name, id, attempt, fate, delay_ms);
    record("end %s %s %d", s->name, id, -(strcmp(fate, "succeed") != 0));
    if (!strcmp(fate, "fail"))
        evbus_event_fail(event, delay_ms, reason);
    else if (!strcmp(fate, "reject"))
        evbus_event_reject(event, reason);
    else if (!strcmp(fate, "hang"))
        poll(NULL, 0, HANG_MS);
    if (strcmp(fate, "abandon") != 0)
        return 0;
    abandoned[abandoned_count++ % 1024] = evbus_event_ref(event);
    (void)abandoned[0];
    return EVBUS_LATER;
}

static void on_offered(evbus_event *event, int outcome, int error, int64_t receivers, void *user)
{
    (void)error, (void)user;
    record("offered %s %d %lld", evbus_event_attr(event, "offer"), outcome, (long long)receivers);
}

/* The ids come from the clock, so processes compete for new ones and repeat old ones. */
static void offer(const char *type, int count)
{
    char id[32], name[64];
    evbus_event *event = evbus_event_new(type);
    snprintf(id, sizeof id, "once:%lld", now_us() / 1000 / OFFER_MS - (count % 3 ? 0 : OLD_OFFER));
    snprintf(name, sizeof name, "%s:%d", self, count);
    evbus_event_set_id(event, id);
    evbus_event_set_attr(event, "offer", name);
    record("offer %s %s %s", name, id, type);
    require(evbus_publish_report(bus, event, 0, on_offered, NULL) >= 0, "offering an event");
    evbus_event_unref(event);
}

static void add_operator(const char *words)
{
    require(operator_count < MAX_OPERATORS, "too many operators");
    struct operator_state *o = &operators[operator_count++];
    require(sscanf(words, "%15s %31s %31s", o->kind, o->type, o->group) == 3, words);
    o->step = "";
    o->done_us = 1;
}

static void on_operated(int result, void *user)
{
    struct operator_state *o = user;
    record("operated %s %d", o->group, result);
    o->result = result;
    o->done_us = now_us();
}

/* NULL if no step is due. A new process resumes first, because the last may have died in a pause. */
static const char *next_step(const struct operator_state *o)
{
    long long done_us = o->done_us, idle_ms = (now_us() - done_us) / 1000;
    bool succeeded = *o->step && o->result >= 0;
    if (!done_us || idle_ms < 100)
        return NULL;
    if (!strcmp(o->kind, "limit"))
        return succeeded ? NULL : "limit";
    if (!succeeded || hurried || !strcmp(o->step, "purge"))
        return succeeded && o->final ? NULL : "resume";
    if (!strcmp(o->step, "resume"))
        return idle_ms < 900 ? NULL : "pause";
    return idle_ms < 1300 ? NULL : !strcmp(o->kind, "purge") ? "purge" : "resume";
}

static void run_operator(struct operator_state *o)
{
    const char *step = next_step(o);
    int result;
    if (!step)
        return;
    o->step = step;
    o->final = hurried;
    o->done_us = 0;
    record("operate %s %s %d", o->group, step, BACKLOG_LIMIT);
    if (!strcmp(step, "pause"))
        result = evbus_group_pause_async(bus, o->type, o->group, on_operated, o);
    else if (!strcmp(step, "resume"))
        result = evbus_group_resume_async(bus, o->type, o->group, on_operated, o);
    else if (!strcmp(step, "purge"))
        result = evbus_group_purge_async(bus, o->type, o->group, on_operated, o);
    else
        result = evbus_group_limit_async(bus, o->type, o->group, BACKLOG_LIMIT, on_operated, o);
    if (result < 0)
        on_operated(result, o);
}

static void run_operators(void)
{
    for (int i = 0; i < operator_count; i++)
        run_operator(&operators[i]);
}

static void work_slowly(void)
{
    for (long long began_us = now_us(); now_us() - began_us < slow_ms * 1000LL;)
        poll(NULL, 0, 20);
}

/* Logs the attempt. Every event succeeds in the end, unless retries= is below MOST_FAILURES. */
static bool fails_for_now(const struct subscription *s, const evbus_event *event)
{
    int number = number_of(event), attempt = evbus_event_attempt(event);
    bool fails = attempt <= (number % POISON_EVERY ? number % FLAKY_EVERY == 0 : MOST_FAILURES);
    record("job %s %s %d %s 0", s->name, evbus_event_id(event), attempt,
           fails ? "fail" : "succeed");
    return fails;
}

static int fail_in_place(const struct subscription *s, const evbus_event *event)
{
    record("job %s %s %d fail 0", s->name, evbus_event_id(event), evbus_event_attempt(event));
    record("end %s %s -1", s->name, evbus_event_id(event));
    return -1;
}

static int on_event(evbus_sub *sub, evbus_event *event, void *user)
{
    const struct subscription *s = user;
    int result = 0, number = number_of(event);
    (void)sub;
    if (!strcmp(evbus_event_type(event), "evbus.poll"))
        return 0;
    if (!strcmp(or_dash(evbus_event_attr(event, "k")), "long"))
        return run_long();
    if (!strcmp(s->action, "count")) {
        record("counted %s", evbus_event_id(event));
        return 0;
    }
    if (!strcmp(s->action, "letter")) {
        record("letter %s", or_dash(evbus_event_attr(event, "dead.id")));
        return 0;
    }
    record("begin %s %s %s %s %s %d", s->name, evbus_event_id(event), evbus_event_type(event),
           or_dash(evbus_event_position(event)), or_dash(evbus_event_attr(event, "evbus.fence")),
           is_intact(event));
    if (failing && s->retries)
        return fail_in_place(s, event);
    if (s->delay_ms && !hurried)
        poll(NULL, 0, s->delay_ms);
    if (!strcmp(s->action, "job") || !strcmp(s->action, "hang"))
        return run_job(s, event);
    if (!strcmp(s->step.kind, "defer"))
        return defer(s, event);
    if (!strcmp(s->action, "recover") ||
        (unreliable && s->step.fan && !strchr(evbus_event_attr(event, "item"), '.')))
        result = -fails_for_now(s, event);
    if (s->step.fan && result == 0)
        result = !strcmp(s->step.kind, "ask") ? ask(s, event) : emit(s, event);
    else if (!strcmp(s->action, "relay") && number % 3 == 0)
        publish("event", RELAY_TYPE, 16);
    else if (!strncmp(s->action, "forward", strlen("forward")))
        forward(s, event);
    else if (!strncmp(s->action, "print", strlen("print")))
        result = print_pages(s, event);
    else if (!strcmp(s->action, "unstored"))
        follow_up(s, event, LOG_TYPE, ITEM_BYTES, EVBUS_NO_HISTORY);
    else if (!strcmp(s->action, "share") || !strcmp(s->action, "wait"))
        work_slowly();
    else if (!strcmp(s->action, "reply"))
        reply_to(event);
    else if (!strcmp(s->action, "flaky"))
        result = -(number % POISON_EVERY == 0 ||
                   (number % FLAKY_EVERY == 0 && evbus_event_attempt(event) == 1));
    record("end %s %s %d", s->name, evbus_event_id(event), result);
    return result;
}

static int on_system_event(evbus_sub *sub, evbus_event *event, void *user)
{
    (void)sub, (void)user;
    if (!strcmp(evbus_event_type(event), "evbus.stopping"))
        closing = true;
    record("system %s %s", evbus_event_type(event), or_dash(evbus_event_data(event, NULL)));
    return 0;
}

static void on_log(int level, const char *line, void *user)
{
    (void)user;
    record("log %d %s", level, line);
}

static void *consume(void *user)
{
    struct subscription *s = user;
    evbus_event *event;
    while (evbus_queue_next(s->queue, -1, &event, NULL) == 1) {
        if (on_event(NULL, event, s) != 0)
            evbus_event_nack(event, -1);
        evbus_event_unref(event);
    }
    return NULL;
}

static void *finish_event(void *event)
{
    evbus_events_finish((evbus_event *[]){event}, 1);
    return NULL;
}

static void handle_explicitly(struct subscription *s, evbus_event *event)
{
    pthread_t other;
    int result = on_event(NULL, event, s);
    if (result == EVBUS_LATER) /* it would keep its slot for ever, so it is only late */
        poll(NULL, 0, HANG_MS);
    else if (result != 0)
        evbus_event_nack(event, -1);
    if (s->hands_off)
        require(!pthread_create(&other, NULL, finish_event, event) && !pthread_detach(other),
                "starting a thread");
    else
        finish_event(event);
}

/* An event is returned before its call is logged, with the rest of its batch. */
static void *consume_explicitly(void *user)
{
    struct subscription *s = user;
    evbus_event *events[MAX_BATCH];
    int count, most = s->consumer_count == 1 ? MAX_BATCH : 1;
    while ((count = evbus_queue_next_many(s->queue, -1, events, NULL, most)) > 0) {
        int i = 0;
        for (; i < count; i++) {
            if (!strcmp(evbus_event_type(events[i]), "evbus.answer"))
                evbus_event_unref(events[i]);
            else if ((s->cancels && closing) || (s->returns && ++s->taken % RETURN_EVERY == 0))
                break;
            else
                handle_explicitly(s, events[i]);
        }
        for (; i < count; i++) {
            record("return %s %s", s->name, evbus_event_id(events[i]));
            evbus_event_return(events[i]);
            evbus_event_unref(events[i]);
        }
    }
    return NULL;
}

static bool is_healthy(void)
{
    char *report = closing ? NULL : evbus_health_json(bus);
    bool healthy = report && strstr(report, "\"status\":\"healthy\"");
    evbus_string_free(report);
    return healthy;
}

/* Missing ticks show the rules when this process did not run. */
static void *tick(void *user)
{
    (void)user;
    while (!finished) {
        bool healthy = is_healthy();
        record("tick %d %lld %d", evbus_mode(bus), (long long)evbus_stat(bus, "outbox_events"),
               healthy);
        poll(NULL, 0, TICK_MS);
    }
    return NULL;
}

static void subscribe(const char *words)
{
    char pattern[32], queue[80];
    int used = 0;
    require(sub_count < MAX_SUBS, "too many subscriptions");
    struct subscription *s = &subs[sub_count++];
    require(sscanf(words, "%31s %31s %d %63s %79s %n", s->name, pattern, &s->delay_ms, s->action,
                   queue, &used) == 5,
            words);
    struct step *step = &s->step;
    require(!strchr(s->action, ',') ||
                sscanf(s->action, "%7[^,],%31[^,],%d,%d,%d", step->kind, step->type, &step->fan,
                       &step->bytes, &step->depth) == 5,
            words);
    s->grouped = strstr(words, " group=");
    s->retries = (strstr(words, " durable=") || strstr(words, " leader=")) &&
                 (!strcmp(queue, "-") || strstr(words, "ack=explicit"));
    record("subscribe %s", words);
    if (!strcmp(queue, "-")) {
        s->sub = evbus_subscribe(bus, pattern, words + used, on_event, s);
        require(s->sub, words);
        return;
    }
    for (char *comma; (comma = strchr(queue, ','));)
        *comma = ' ';
    const char *concurrency = strstr(words, "concurrency=");
    s->consumer_count = concurrency ? atoi(strchr(concurrency, '=') + 1) : 1;
    s->explicit = strstr(words, "ack=explicit");
    s->returns = strstr(queue, "return");
    s->cancels = strstr(queue, "cancel");
    s->hands_off = strstr(queue, "handoff");
    s->queue = evbus_queue_open(bus, s->explicit ? NULL : queue);
    s->sub = evbus_queue_subscribe(s->queue, pattern, words + used, 0);
    require(s->sub && s->consumer_count <= MAX_THREADS, words);
    void *(*run)(void *) = s->explicit ? consume_explicitly : consume;
    for (int i = 0; i < s->consumer_count; i++)
        require(pthread_create(&s->consumers[i], NULL, run, s) == 0, "starting a thread");
}

static void record_counters(const struct subscription *s)
{
    bool in_queue = s->queue && !s->explicit;
    record("counters %s %lld %lld", s->name,
           (long long)(in_queue ? evbus_queue_stat(s->queue, "dropped")
                                : evbus_sub_stat(s->sub, "dropped")),
           (long long)(in_queue ? evbus_queue_stat(s->queue, "peak")
                                : evbus_sub_stat(s->sub, "peak")));
    record("outcomes %s %lld %lld", s->name, (long long)evbus_sub_stat(s->sub, "delivered"),
           (long long)evbus_sub_stat(s->sub, "failed"));
}

/* Logs the samples whose names begin with `prefix`. */
static void record_metrics(const char *prefix)
{
    char *text = evbus_metrics_text(bus), *rest = text;
    require(text, "reading the metrics");
    for (const char *line; (line = strsep(&rest, "\n"));)
        if (!strncmp(line, prefix, strlen(prefix)))
            record("metric %s", line);
    evbus_string_free(text);
}

static void record_groups(void)
{
    char *groups = evbus_groups_json(bus, NULL, CLOSE_MS);
    record("groups %s", groups ? groups : "null");
    evbus_string_free(groups);
}

static void unsubscribe(const char *name)
{
    for (struct subscription *s = subs; s < subs + sub_count; s++) {
        if (!s->sub || strcmp(s->name, name) != 0)
            continue;
        require(evbus_unsubscribe(s->sub) == 0, "unsubscribing");
        s->sub = NULL;
        record("unsubscribed %s", name);
    }
}

static void record_confirmations(void)
{
    for (struct subscription *s = subs; s < subs + sub_count; s++) {
        int result = s->sub && !s->confirmed ? evbus_sub_wait(s->sub, 0) : EVBUS_ETIMEDOUT;
        if (result == 0) {
            s->confirmed = true;
            record("confirmed %s", s->name);
        } else if (result == EVBUS_EDENIED && !s->refused) {
            s->refused = true;
            record("refused %s", s->name);
        }
    }
}

static void add_flow(const char *words)
{
    require(flow_count < MAX_FLOWS, "too many flows");
    struct flow *flow = &flows[flow_count++];
    require(sscanf(words, "%15s %31s %d %d %d", flow->kind, flow->type, &flow->period_ms,
                   &flow->burst, &flow->large_every) == 5,
            words);
}

static size_t next_size(struct flow *flow)
{
    int count = ++flow->count;
    if (!flow->large_every || count % flow->large_every)
        return 8 + (size_t)count % 200;
    return count % (8 * flow->large_every) ? 20000 : 300000;
}

static void run_flows(void)
{
    for (struct flow *flow = flows; flowing && flow < flows + flow_count; flow++) {
        if (now_us() < flow->due_us)
            continue;
        flow->due_us = now_us() + flow->period_ms * 1000LL;
        for (int i = 0; i < flow->burst; i++) {
            if (!strcmp(flow->kind, "offer"))
                offer(flow->type, ++flow->count);
            else
                publish(flow->kind, flow->type, next_size(flow));
        }
    }
}

static void probe(void)
{
    for (const struct flow *flow = flows; flow < flows + flow_count; flow++)
        if (!strcmp(flow->kind, "event") || !strcmp(flow->kind, "job") ||
            !strcmp(flow->kind, "request"))
            publish(flow->kind, flow->type, 8);
}

static void burst(const char *type)
{
    for (int i = 0; i < BURST_EVENTS; i++)
        publish("event", type, 8);
}

static void flood(const char *words)
{
    char type[32];
    int count, bytes;
    require(sscanf(words, "%31s %d %d", type, &count, &bytes) == 3, words);
    while (count-- > 0)
        publish("event", type, (size_t)bytes);
}

/* Returns false when the process is to end. */
static bool run_command(void)
{
    char line[400], verb[16];
    int used = 0;
    if (!fgets(line, sizeof line, stdin))
        return false;
    line[strcspn(line, "\n")] = 0;
    require(sscanf(line, "%15s %n", verb, &used) == 1, "empty command");
    if (!strcmp(verb, "subscribe"))
        subscribe(line + used);
    else if (!strcmp(verb, "unsubscribe"))
        unsubscribe(line + used);
    else if (!strcmp(verb, "flow"))
        add_flow(line + used);
    else if (!strcmp(verb, "operate"))
        add_operator(line + used);
    else if (!strcmp(verb, "resume") || !strcmp(verb, "pause"))
        flowing = !strcmp(verb, "resume");
    else if (!strcmp(verb, "burst"))
        burst(line + used);
    else if (!strcmp(verb, "flood"))
        flood(line + used);
    else if (!strcmp(verb, "send"))
        send_items(line + used);
    else if (!strcmp(verb, "sweep"))
        sweep(line + used);
    else if (!strcmp(verb, "probe"))
        probe();
    else if (!strcmp(verb, "long"))
        send_long(line + used);
    else if (!strcmp(verb, "figures"))
        record_metrics("evbus_group_");
    else if (!strcmp(verb, "groups"))
        record_groups();
    else if (!strcmp(verb, "slow"))
        slow_ms = atoi(line + used);
    else if (!strcmp(verb, "hurry"))
        hurried = true;
    else if (!strcmp(verb, "unreliable"))
        unreliable = true;
    else if (!strcmp(verb, "fail") || !strcmp(verb, "recover"))
        failing = !strcmp(verb, "fail");
    else
        require(!strcmp(verb, "close"), line);
    record("done %s", verb);
    return strcmp(verb, "close") != 0;
}

static void open_bus(char **settings)
{
    evbus_config *config = evbus_config_new();
    for (; *settings; settings++) {
        char *value = strchr(*settings, '=');
        require(value, *settings);
        *value++ = 0;
        require(evbus_config_set(config, *settings, value) == 0, *settings);
        if (!strstr(*settings, "password"))
            record("setting %s %s", *settings, value);
        if (!strcmp(*settings, "bus.name"))
            self = value;
    }
    require(self, "bus.name is missing");
    evbus_set_log(NULL, EVBUS_LOG_INFO, on_log, NULL);
    bus = evbus_open(config);
    require(bus, "opening the bus");
    evbus_config_free(config);
}

int main(int argc, char **argv)
{
    pthread_t ticker;
    struct pollfd input = {.fd = STDIN_FILENO, .events = POLLIN};
    (void)argc;
    setvbuf(stdin, NULL, _IONBF, 0);
    open_bus(argv + 1);
    evbus_sub *system_events = evbus_subscribe(bus, "evbus.>", NULL, on_system_event, NULL);
    require(system_events && pthread_create(&ticker, NULL, tick, NULL) == 0, "starting");
    while (poll(&input, 1, flowing ? 10 : 50) <= 0 || run_command()) {
        record_confirmations();
        run_flows();
        run_operators();
    }
    record("closing");
    int result = evbus_close(bus, CLOSE_MS);
    if (result != 0 && result != EVBUS_ETIMEDOUT) /* the rules judge the lost events */
        result = evbus_close(bus, CLOSE_MS);
    record("closed %d", result);
    require(result == 0, "closing the bus");
    for (struct subscription *s = subs; s < subs + sub_count; s++) {
        for (int i = 0; i < s->consumer_count; i++)
            pthread_join(s->consumers[i], NULL);
        if (s->sub) {
            record_counters(s);
            evbus_unsubscribe(s->sub);
        }
        if (s->queue)
            evbus_queue_free(s->queue);
    }
    static const char *const statistics[] = {
        "evicted", "gaps",   "outbox_events", "received",         "replayed",   "handled",
        "failed",  "pulled", "group_dead",    "group_deliveries", "rolled_back"};
    for (size_t i = 0; i < sizeof statistics / sizeof statistics[0]; i++)
        record("statistic %s %lld", statistics[i], (long long)evbus_stat(bus, statistics[i]));
    record_metrics("evbus_events_");
    record_metrics("evbus_group_settled_");
    finished = true;
    pthread_join(ticker, NULL);
    evbus_unsubscribe(system_events);
    evbus_free(bus);
    return 0;
}
