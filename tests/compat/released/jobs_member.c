/*
 * jobs_member.c - one process of the fleet in upgrade.c, built against each version like member.c.
 * "job" has an exact group and "step.*" an ordered one; each job is published to both. Handlers
 * append "TYPE NUMBER KEY RESULT" to a journal that all processes share.
 *
 *   open JOURNAL KEY=VALUE...      its bus; waits until it is connected
 *   work MODE                      joins both groups, or changes the mode:
 *                                  stuck     keeps "hold" jobs, puts "retry" jobs off for long
 *                                  normal    finishes the jobs that it has kept, and retries soon
 *                                  repaired  also handles "dead" jobs, which otherwise fail
 *   publish NUMBER KEY FATE DELAY  FATE: ok, hold, retry or dead; DELAY in milliseconds
 *   flow FIRST                     publishes every second number from FIRST on, in the background
 *   stop                           ends the flow; the next number
 *   cancel TYPE ID                 its result; the id of a scheduled job is TYPE-NUMBER
 *   letters TYPE                   the numbers of the dead letters
 *   retry TYPE                     retries them; how many
 *   close                          ends the bus
 */
#include "jobs_member.h"
#include <evbus.h>
#include <fcntl.h>
#include <poll.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { WAIT_MS = 30000, LONG_MS = 600000, FLOW_MS = 25, MAX_KEPT = 64 };

static evbus *bus;
static evbus_sub *subs[2];
static int journal, next_number;
static pthread_t flow_thread;
static atomic_bool flowing;

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER; /* guards the following */
static bool stuck, repaired;
static evbus_event *kept[MAX_KEPT];
static int kept_count;

static void require(bool ok)
{
    if (ok)
        return;
    printf("error %s\n", evbus_last_error());
    exit(1);
}

static int number_of(const evbus_event *event)
{
    return atoi(evbus_event_data(event, NULL));
}

static void record(const evbus_event *event, int result)
{
    dprintf(journal, "%s %d %s %c\n", evbus_event_type(event), number_of(event),
            evbus_event_attr(event, "k"), result);
}

static int on_job(evbus_sub *sub, evbus_event *event, void *user)
{
    const char *fate = evbus_event_attr(event, "fate");
    int result = HANDLED;
    (void)sub, (void)user;
    pthread_mutex_lock(&lock);
    if (!strcmp(fate, "hold") && stuck && kept_count < MAX_KEPT) {
        kept[kept_count++] = evbus_event_ref(event);
        result = KEPT;
    } else if (!strcmp(fate, "retry") && evbus_event_attempt(event) == 1) {
        result = stuck ? PUT_OFF : FAILED;
    } else if (!strcmp(fate, "dead") && !repaired) {
        result = FAILED;
    }
    record(event, result);
    pthread_mutex_unlock(&lock);
    if (result == PUT_OFF)
        evbus_event_nack(event, LONG_MS);
    return result == KEPT ? EVBUS_LATER : -(result != HANDLED);
}

static void work(const char *mode)
{
    pthread_mutex_lock(&lock);
    stuck = !strcmp(mode, "stuck");
    repaired = !strcmp(mode, "repaired");
    while (!stuck && kept_count) {
        record(kept[--kept_count], HANDLED);
        evbus_event_ack(kept[kept_count]);
        evbus_event_unref(kept[kept_count]);
    }
    pthread_mutex_unlock(&lock);
    if (subs[0])
        return;
    subs[0] = evbus_subscribe(bus, EXACT_TYPE, "group=exact size=4", on_job, NULL);
    subs[1] = evbus_subscribe(bus, "step.*", "group=ordered key=attr:k size=4", on_job, NULL);
    for (int i = 0; i < 2; i++)
        require(subs[i] && evbus_sub_wait(subs[i], WAIT_MS) == 0);
}

static void publish(int number, int key, const char *fate, int delay_ms)
{
    char text[32];
    for (int i = 0; i < 2; i++) {
        evbus_event *event = evbus_event_new(i ? ORDERED_TYPE : EXACT_TYPE);
        snprintf(text, sizeof text, "%d", number);
        evbus_event_set_json(event, text, strlen(text));
        if (delay_ms) { /* the release tells scheduled events apart by their id alone */
            snprintf(text, sizeof text, "%s-%d", evbus_event_type(event), number);
            evbus_event_set_id(event, text);
            evbus_event_set_delay(event, delay_ms);
        }
        snprintf(text, sizeof text, "%d", key);
        evbus_event_set_attr(event, "k", text);
        evbus_event_set_attr(event, "fate", fate);
        require(evbus_publish_event(bus, event, 0) >= 0);
        evbus_event_unref(event);
    }
}

static void *flow(void *user)
{
    (void)user;
    for (; flowing && next_number < NUMBERS; next_number += 2) {
        const char *fate = next_number % 23 == 0 ? "dead" : next_number % 7 == 0 ? "retry" : "ok";
        publish(next_number, next_number % KEYS, fate, 0);
        poll(NULL, 0, FLOW_MS);
    }
    return NULL;
}

static void open_bus(char *words)
{
    evbus_config *config = evbus_config_new();
    char *next;
    journal = open(strtok_r(words, " ", &next), O_WRONLY | O_APPEND | O_CREAT | O_CLOEXEC, 0600);
    for (char *word; (word = strtok_r(NULL, " ", &next));) {
        char *value = strchr(word, '=');
        *value = '\0';
        require(evbus_config_set(config, word, value + 1) == 0);
    }
    bus = evbus_open(config);
    evbus_config_free(config);
    require(journal >= 0 && bus && evbus_wait_connected(bus, WAIT_MS) == 0);
}

static void visit_letters(const char *type, bool retry)
{
    char query[80];
    int retried = 0;
    snprintf(query, sizeof query, "type=%s dead=yes limit=1000", type);
    evbus_list *letters = evbus_history(bus, query, WAIT_MS);
    require(letters);
    for (int i = 0; i < evbus_list_count(letters); i++) {
        if (retry)
            retried += evbus_dead_retry(bus, evbus_list_at(letters, i), WAIT_MS) == 1;
        else
            printf("%d ", number_of(evbus_list_at(letters, i)));
    }
    if (retry)
        printf("%d", retried);
    evbus_list_free(letters);
}

static void close_bus(void)
{
    require(evbus_close(bus, WAIT_MS) == 0);
    while (kept_count)
        evbus_event_unref(kept[--kept_count]);
    for (int i = 0; i < 2 && subs[i]; i++)
        evbus_unsubscribe(subs[i]);
    evbus_free(bus);
}

static void run_command(const char *verb, char *rest)
{
    char word[32] = "", id[16] = "";
    int number = 0, key = 0, delay_ms = 0;
    if (!strcmp(verb, "open")) {
        open_bus(rest);
    } else if (!strcmp(verb, "work")) {
        work(rest);
    } else if (!strcmp(verb, "publish")) {
        sscanf(rest, "%d %d %31s %d", &number, &key, word, &delay_ms);
        publish(number, key, word, delay_ms);
        require(evbus_flush(bus, WAIT_MS) >= 0);
    } else if (!strcmp(verb, "flow")) {
        next_number = atoi(rest);
        flowing = true;
        require(pthread_create(&flow_thread, NULL, flow, NULL) == 0);
    } else if (!strcmp(verb, "stop")) {
        flowing = false;
        pthread_join(flow_thread, NULL);
        printf("%d", next_number);
    } else if (!strcmp(verb, "cancel")) {
        sscanf(rest, "%31s %15s", word, id);
        printf("%d", evbus_cancel(bus, word, id, WAIT_MS));
    } else if (!strcmp(verb, "letters") || !strcmp(verb, "retry")) {
        visit_letters(rest, !strcmp(verb, "retry"));
    } else if (!strcmp(verb, "close")) {
        close_bus();
    } else {
        printf("error no such command: %s", verb);
    }
    printf("\n");
}

int main(void)
{
    char line[1024];
    setvbuf(stdout, NULL, _IOLBF, 0);
    while (fgets(line, sizeof line, stdin)) {
        char verb[16] = "";
        int at = 0;
        line[strcspn(line, "\n")] = '\0';
        sscanf(line, "%15s %n", verb, &at);
        run_command(verb, line + at);
    }
    return 0;
}
