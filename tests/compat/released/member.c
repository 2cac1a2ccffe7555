/*
 * member.c - one process on a shared Redis, told what to do line by line on its standard input; it
 * answers a line each. It uses the public functions alone, so that it is built from this one source
 * against every version of the library.
 *
 *   open KEY=VALUE...            its bus; waits until it is connected
 *   publish TYPE FROM TO FLAGS   events with data {"n":FROM} to {"n":TO}; waits for their reports
 *   rich TYPE                    one event that uses every field
 *   sub TAG MODE PATTERN OPTIONS
 *                                ok handles, fail answers 1, later keeps the event for good,
 *                                reply answers a request with {"n":2 * n},
 *                                explain fails with the reason "no route", slow takes 50 ms
 *   marks TAG COUNT              how often 1..COUNT came, a digit each; a space; how many came out
 *                                of order; a space; the highest attribute evbus.fence; a space; data
 *                                of the last one that had no number
 *   last TAG                     the fields of the last event
 *   unsub TAG
 *   claim KEY, release KEY       their results
 *   ask TYPE N                   the data of the reply
 *   offline                      waits until its bus, if any, has noticed that Redis is gone; from
 *                                now on open, publish, rich and schedule do not wait for Redis
 *   schedule TYPE N DELAY_MS [FLAGS]
 *                                an event with data {"n":N} and the id N; a delay of 0: immediately
 *   cancel TYPE N                its result
 *   expiring TYPE COUNT          events with a TTL of 1 ms; waits until they have left the outbox
 *   revive TYPE                  retries the dead letters; how many
 *   jobs QUERY                   the first page, as JSON
 *   durables                     the durable subscriptions and leaders in the index, as JSON
 *   caused TYPE CAUSE DELAY_MS   an event with this cause id
 *   cause TAG                    the cause id of the last event
 *   skip NAME ID                 skips the event that blocks a durable subscription or leader
 *   move KIND NAME PATTERN POSITION TO
 *                                moves a checkpoint
 *   close                        ends the bus
 */
#include <evbus.h>
#include <pthread.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

enum { NUMBERS = 2001, SUBS = 16, WAIT_MS = 30000, TEXT = 1024 };

struct record {
    char tag[16], mode[8], cause[32];
    evbus_sub *sub;
    int reordered, highest;
    long long fence;
    unsigned char came[NUMBERS];
    char last[TEXT], other[TEXT]; /* of the last event; its data, where it has no number */
};

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER; /* guards the records */
static struct record records[SUBS];
static evbus *bus;
static bool offline;

static int number_of(const evbus_event *event)
{
    const char *data = evbus_event_data(event, NULL);
    return data && !strncmp(data, "{\"n\":", 5) ? atoi(data + 5) : -1;
}

static const char *or_none(const char *text)
{
    return text ? text : "none";
}

/* Under the lock. */
static void note(struct record *record, const evbus_event *event)
{
    const char *fence = evbus_event_attr(event, "evbus.fence");
    const char *data = or_none(evbus_event_data(event, NULL));
    int n = number_of(event);
    snprintf(record->last, TEXT, "%s|%s|%s|%s|%s|%lld|%d|%s|%s", evbus_event_type(event),
             evbus_event_id(event), evbus_event_version(event), evbus_event_source(event),
             evbus_event_correlation(event), (long long)evbus_event_time_us(event),
             evbus_event_is_json(event), or_none(evbus_event_attr(event, "colour")), data);
#if EVBUS_VERSION_NUMBER >= 0x000f00
    snprintf(record->cause, sizeof record->cause, "%s", or_none(evbus_event_cause_id(event)));
#endif
    if (fence && atoll(fence) > record->fence)
        record->fence = atoll(fence);
    if (n < 1 || n >= NUMBERS) {
        snprintf(record->other, TEXT, "%s", data);
        return;
    }
    record->reordered += n < record->highest;
    record->highest = n > record->highest ? n : record->highest;
    record->came[n] += record->came[n] < 9;
}

static void answer(const evbus_event *request)
{
    char text[32];
    evbus_event *reply = evbus_event_new("reply");
    snprintf(text, sizeof text, "{\"n\":%d}", 2 * number_of(request));
    evbus_event_set_json(reply, text, strlen(text));
    evbus_reply(bus, request, reply);
}

static int on_event(evbus_sub *sub, evbus_event *event, void *user)
{
    struct record *record = user;
    (void)sub;
    pthread_mutex_lock(&lock);
    note(record, event);
    pthread_mutex_unlock(&lock);
    if (!strcmp(record->mode, "reply"))
        answer(event);
    if (!strcmp(record->mode, "slow"))
        nanosleep(&(struct timespec){.tv_nsec = 50000000}, NULL);
#if EVBUS_VERSION_NUMBER >= 0x000f00
    if (!strcmp(record->mode, "explain"))
        evbus_event_fail(event, -1, "no route");
#endif
    if (strcmp(record->mode, "later") != 0)
        return !strcmp(record->mode, "fail");
    evbus_event_ref(event); /* never answered: the process ends with it in hand */
    return EVBUS_LATER;
}

static struct record *find(const char *tag)
{
    for (size_t i = 0; i < SUBS; i++)
        if (!strcmp(records[i].tag, tag))
            return &records[i];
    return NULL;
}

static void say_result(int rc)
{
    if (rc < 0)
        printf("error %s\n", evbus_last_error());
    else
        printf("%d\n", rc);
}

static void say_flushed(int rc)
{
    say_result(rc < 0 || offline ? rc : evbus_flush(bus, WAIT_MS));
}

/* Until then the bus writes events to the dead connection, and those never expire. */
static void go_offline(void)
{
    offline = true;
    for (int ms = 0; bus && evbus_mode(bus) != EVBUS_MODE_DEGRADED; ms++) {
        if (ms == WAIT_MS) {
            printf("error the bus is still connected\n");
            return;
        }
        nanosleep(&(struct timespec){.tv_nsec = 1000000}, NULL);
    }
    say_result(0);
}

static void open_bus(char *words)
{
    evbus_config *config = evbus_config_new();
    int rc = 0;
    for (char *next, *word = strtok_r(words, " ", &next); word && rc == 0;
         word = strtok_r(NULL, " ", &next)) {
        char *value = strchr(word, '=');
        *value = '\0';
        rc = evbus_config_set(config, word, value + 1);
    }
    bus = rc == 0 ? evbus_open(config) : NULL;
    evbus_config_free(config);
    say_result(!bus ? evbus_last_code() : offline ? 0 : evbus_wait_connected(bus, WAIT_MS));
}

static void publish(const char *words)
{
    char type[64] = "", text[32];
    int from = 0, to = 0, flags = 0, rc = 0;
    sscanf(words, "%63s %d %d %d", type, &from, &to, &flags);
    for (int n = from; n <= to && rc >= 0; n++) {
        evbus_event *event = evbus_event_new(type);
        snprintf(text, sizeof text, "{\"n\":%d}", n);
        evbus_event_set_json(event, text, strlen(text));
        rc = evbus_publish_event(bus, event, flags);
        evbus_event_unref(event);
    }
    say_flushed(rc);
}

static void publish_rich(const char *type)
{
    evbus_event *event = evbus_event_new(type);
    evbus_event_set_id(event, "id \"1\"");
    evbus_event_set_version(event, "2.1");
    evbus_event_set_source(event, "caf\xc3\xa9");
    evbus_event_set_correlation(event, "trace-9");
    evbus_event_set_time_us(event, INT64_C(1700000000123000));
    evbus_event_set_attr(event, "colour", "blue/\\green");
    evbus_event_set_bytes(event, "\x01\xff*", 3);
    int rc = evbus_publish_event(bus, event, 0);
    evbus_event_unref(event);
    say_flushed(rc);
}

#ifndef FIRST_RELEASE /* which has no scheduled events, and cannot retry dead letters */
static void schedule(const char *words)
{
    char type[64] = "", id[16] = "", text[32];
    int delay_ms = 0, flags = 0;
    sscanf(words, "%63s %15s %d %d", type, id, &delay_ms, &flags);
    evbus_event *event = evbus_event_new(type);
    snprintf(text, sizeof text, "{\"n\":%s}", id);
    evbus_event_set_json(event, text, strlen(text));
    evbus_event_set_id(event, id);
    evbus_event_set_delay(event, delay_ms);
    int rc = evbus_publish_event(bus, event, flags);
    evbus_event_unref(event);
    say_flushed(rc);
}

static void cancel(const char *words)
{
    char type[64] = "", id[16] = "";
    sscanf(words, "%63s %15s", type, id);
    say_result(evbus_cancel(bus, type, id, WAIT_MS));
}

static void publish_expiring(const char *words)
{
    char type[64] = "";
    int count = 0, rc = 0;
    sscanf(words, "%63s %d", type, &count);
    int64_t expired = evbus_stat(bus, "expired") + count;
    while (count-- > 0 && rc >= 0) {
        evbus_event *event = evbus_event_new(type);
        evbus_event_set_ttl(event, 1);
        rc = evbus_publish_event(bus, event, 0);
        evbus_event_unref(event);
    }
    for (int ms = 0; rc >= 0 && evbus_stat(bus, "expired") < expired; ms++) {
        nanosleep(&(struct timespec){.tv_nsec = 1000000}, NULL);
        if (ms == WAIT_MS) {
            printf("error some of the events did not expire\n");
            return;
        }
    }
    say_result(rc);
}

static void revive(const char *type)
{
    char query[100];
    int retried = 0;
    snprintf(query, sizeof query, "type=%s dead=yes", type);
    evbus_list *letters = evbus_history(bus, query, WAIT_MS);
    for (int i = 0; letters && i < evbus_list_count(letters); i++)
        retried += evbus_dead_retry(bus, evbus_list_at(letters, i), WAIT_MS) == 1;
    say_result(letters ? retried : evbus_last_code());
    evbus_list_free(letters);
}
#endif

#if EVBUS_VERSION_NUMBER >= 0x000f00
static void say_json(char *page)
{
    if (page)
        printf("%s\n", page);
    else
        say_result(evbus_last_code());
    evbus_string_free(page);
}

static void publish_caused(const char *words)
{
    char type[64] = "", cause[32] = "";
    int delay_ms = 0;
    sscanf(words, "%63s %31s %d", type, cause, &delay_ms);
    evbus_event *event = evbus_event_new(type);
    evbus_event_set_correlation(event, "trace-9");
    evbus_event_set_cause_id(event, cause);
    if (delay_ms)
        evbus_event_set_delay(event, delay_ms);
    int rc = evbus_publish_event(bus, event, 0);
    evbus_event_unref(event);
    say_flushed(rc);
}

static void skip(const char *words)
{
    char name[64] = "", id[16] = "";
    sscanf(words, "%63s %15s", name, id);
    say_result(evbus_durable_skip(bus, name, id, WAIT_MS));
}

static void move(const char *words)
{
    char kind[16] = "", name[64] = "", pattern[64] = "", position[64] = "", to[64] = "";
    sscanf(words, "%15s %63s %63s %63s %63s", kind, name, pattern, position, to);
    say_result(evbus_durable_move(bus, kind, name, pattern, position, to, WAIT_MS));
}
#endif

static void subscribe(const char *words)
{
    char pattern[64] = "";
    int at = 0;
    struct record *record = find("");
    sscanf(words, "%15s %7s %63s %n", record->tag, record->mode, pattern, &at);
    record->sub = evbus_subscribe(bus, pattern, words + at, on_event, record);
    say_result(record->sub ? evbus_sub_wait(record->sub, WAIT_MS) : evbus_last_code());
}

static void say_marks(const char *words)
{
    char tag[16] = "", marks[NUMBERS + 1] = "";
    int count = 0;
    sscanf(words, "%15s %d", tag, &count);
    struct record *record = find(tag);
    pthread_mutex_lock(&lock);
    for (int n = 1; n <= count; n++)
        marks[n - 1] = (char)('0' + record->came[n]);
    printf("%s %d %lld %s\n", marks, record->reordered, record->fence, record->other);
    pthread_mutex_unlock(&lock);
}

static void say_recorded(const char *text)
{
    pthread_mutex_lock(&lock);
    printf("%s\n", text);
    pthread_mutex_unlock(&lock);
}

static void unsubscribe(const char *tag)
{
    struct record *record = find(tag);
    evbus_unsubscribe(record->sub);
    memset(record, 0, sizeof *record);
    printf("0\n");
}

static void ask(const char *words)
{
    char type[64] = "", text[32];
    int n = 0;
    sscanf(words, "%63s %d", type, &n);
    evbus_event *request = evbus_event_new(type);
    snprintf(text, sizeof text, "{\"n\":%d}", n);
    evbus_event_set_json(request, text, strlen(text));
    evbus_event *reply = evbus_request(bus, request, WAIT_MS);
    if (reply)
        printf("%s\n", evbus_event_data(reply, NULL));
    else
        say_result(evbus_last_code());
    evbus_event_unref(reply);
    evbus_event_unref(request);
}

static void close_bus(void)
{
    int rc = evbus_close(bus, WAIT_MS);
    for (size_t i = 0; i < SUBS; i++)
        if (records[i].sub)
            evbus_unsubscribe(records[i].sub);
    evbus_free(bus);
    say_result(rc);
}

int main(void)
{
    char *line = NULL;
    size_t room = 0;
    setvbuf(stdout, NULL, _IOLBF, 0);
    while (getline(&line, &room, stdin) > 0) {
        char verb[16] = "";
        int at = 0;
        line[strcspn(line, "\n")] = '\0';
        sscanf(line, "%15s %n", verb, &at);
        char *rest = line + at;
        if (!strcmp(verb, "open"))
            open_bus(rest);
        else if (!strcmp(verb, "publish"))
            publish(rest);
        else if (!strcmp(verb, "rich"))
            publish_rich(rest);
        else if (!strcmp(verb, "sub"))
            subscribe(rest);
        else if (!strcmp(verb, "marks"))
            say_marks(rest);
        else if (!strcmp(verb, "last"))
            say_recorded(find(rest)->last);
        else if (!strcmp(verb, "unsub"))
            unsubscribe(rest);
        else if (!strcmp(verb, "claim"))
            say_result(evbus_claim(bus, rest, 0, WAIT_MS));
        else if (!strcmp(verb, "release"))
            say_result(evbus_release(bus, rest));
        else if (!strcmp(verb, "ask"))
            ask(rest);
        else if (!strcmp(verb, "offline"))
            go_offline();
#ifndef FIRST_RELEASE
        else if (!strcmp(verb, "schedule"))
            schedule(rest);
        else if (!strcmp(verb, "cancel"))
            cancel(rest);
        else if (!strcmp(verb, "expiring"))
            publish_expiring(rest);
        else if (!strcmp(verb, "revive"))
            revive(rest);
#endif
#if EVBUS_VERSION_NUMBER >= 0x000f00
        else if (!strcmp(verb, "jobs"))
            say_json(evbus_jobs_json(bus, rest, WAIT_MS));
        else if (!strcmp(verb, "durables"))
            say_json(evbus_durables_quick_json(bus, WAIT_MS));
        else if (!strcmp(verb, "caused"))
            publish_caused(rest);
        else if (!strcmp(verb, "cause"))
            say_recorded(find(rest)->cause);
        else if (!strcmp(verb, "skip"))
            skip(rest);
        else if (!strcmp(verb, "move"))
            move(rest);
#endif
        else if (!strcmp(verb, "close"))
            close_bus();
        else
            printf("error no such command: %s\n", verb);
    }
    free(line);
    return 0;
}
