/*
 * cache_invalidation.c - a cache in every process that stays correct across Redis outages. Reads
 * these commands from standard input:
 *   drop ID   announces that the template has changed in the database
 *   get ID    prints the template, from the cache if possible
 * EVBUS_REDIS_URL names the Redis. Without one, the process works alone. This is an interactive
 * demonstration, which ends with its input. For a service, start from service.c.
 *
 * - Events only remove entries, and values come only from the database. So the order of events
 *   does not matter, and neither do duplicates.
 * - evbus.gap empties the cache, because any invalidation may have been lost.
 * - While Redis is unreachable, invalidations do not arrive, so entries expire after a second.
 * - Every entry expires eventually, because a publisher can crash before it sends its event.
 *
 * One process also claims each change, for work that is needed only once. To honour the locks of
 * other software (SET <prefix><event id> 1 NX EX 300), set EVBUS_CLAIM_PREFIX to its prefix.
 */
#ifndef _GNU_SOURCE
#define _GNU_SOURCE
#endif
#include <evbus_jansson.h>
#include <fcntl.h>
#include <pthread.h>
#include <signal.h>
#include <stdbool.h>
#include <stdio.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

enum { ROOM = 500, MAX_AGE_MS = 300000, OFFLINE_MAX_AGE_MS = 1000 };

struct entry {
    char id[64], text[200]; /* id "": unused */
    int64_t loaded_ms;
    bool loaded_offline;
};

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static struct entry cache[ROOM];
static unsigned long invalidations;

static int64_t now_ms(void)
{
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return (int64_t)now.tv_sec * 1000 + now.tv_nsec / 1000000;
}

/* Stands for a slow query. */
static void query_database(struct entry *entry)
{
    struct timespec now;
    struct tm utc;
    char seconds[32];
    clock_gettime(CLOCK_REALTIME, &now);
    strftime(seconds, sizeof seconds, "%Y-%m-%dT%H:%M:%S", gmtime_r(&now.tv_sec, &utc));
    snprintf(entry->text, sizeof entry->text, "as of %s.%03ldZ", seconds, now.tv_nsec / 1000000);
}

static struct entry *slot_of(const char *id)
{
    size_t hash = 0;
    while (*id)
        hash = hash * 31 + (unsigned char)*id++;
    return &cache[hash % ROOM];
}

/* id NULL: removes all entries. */
static void invalidate(const char *id)
{
    pthread_mutex_lock(&lock);
    if (id)
        slot_of(id)->id[0] = '\0';
    else
        memset(cache, 0, sizeof cache);
    invalidations++;
    pthread_mutex_unlock(&lock);
}

static struct entry get(const evbus *bus, const char *id)
{
    bool offline = evbus_mode(bus) == EVBUS_MODE_DEGRADED;
    pthread_mutex_lock(&lock);
    struct entry entry = *slot_of(id);
    unsigned long before = invalidations;
    pthread_mutex_unlock(&lock);
    int64_t max_age_ms = offline || entry.loaded_offline ? OFFLINE_MAX_AGE_MS : MAX_AGE_MS;
    if (strcmp(entry.id, id) == 0 && now_ms() - entry.loaded_ms < max_age_ms)
        return entry;

    entry = (struct entry){.loaded_ms = now_ms(), .loaded_offline = offline};
    snprintf(entry.id, sizeof entry.id, "%s", id);
    query_database(&entry);
    pthread_mutex_lock(&lock);
    if (invalidations == before) /* otherwise the result may already be out of date */
        *slot_of(id) = entry;
    pthread_mutex_unlock(&lock);
    return entry;
}

static int publish(evbus *bus, const char *type, const char *id)
{
    return evbus_jansson_publish_new(bus, type, json_pack("{s:s}", "templateId", id));
}

/* Runs in every process; in the publisher's, before the publish call returns. A gap has no
 * templateId, so it removes all entries. */
static int on_change(evbus_sub *sub, evbus_event *event, void *user)
{
    const char *id = evbus_event_field(event, "templateId");
    (void)sub;
    invalidate(id);
    printf("%s %s\n", (const char *)user, id ? id : "all");
    return 0;
}

/* Runs in one process. If that process fails or dies, another one takes over. */
static int on_refill(evbus_sub *sub, evbus_event *event, void *bus)
{
    const char *id = evbus_event_field(event, "templateId");
    (void)sub;
    if (!id)
        return 0;
    printf("refilling %s\n", id); /* for example, render the template and store the result */
    int rc = publish(bus, "config.template.loaded", id);
    return rc < 0 ? rc : 0;
}

/* Makes reading fail, so that the program ends normally and sends its remaining events. */
static void on_sigterm(int number)
{
    (void)number;
    dup2(open("/dev/null", O_WRONLY), STDIN_FILENO);
}

int main(void)
{
    char line[100], id[64];
    setvbuf(stdout, NULL, _IOLBF, 0);
    signal(SIGTERM, on_sigterm);
    /* If this returns NULL, subscribing fails and the first error stays. */
    evbus *bus = evbus_open_env(NULL, "log.stderr=yes");
    evbus_sub *subs[] = {
        evbus_subscribe(bus, "evbus.gap", "deliver=inline", on_change, "dropped"),
        evbus_subscribe(bus, "config.template.invalidated", "deliver=inline", on_change, "dropped"),
        evbus_subscribe(bus, "config.template.loaded", "deliver=inline", on_change, "loaded"),
        evbus_subscribe(bus, "config.template.invalidated", "claim=refill deliver=workers",
                        on_refill, bus)};
    bool failed = !subs[0] || !subs[1] || !subs[2] || !subs[3];
    if (!failed) {
        evbus_wait_connected(bus, 2000); /* the cache also works if this times out */
        printf("ready\n");
    }
    while (!failed && fgets(line, sizeof line, stdin))
        if (sscanf(line, "drop %63s", id) == 1)
            failed = publish(bus, "config.template.invalidated", id) < 0;
        else if (sscanf(line, "get %63s", id) == 1)
            printf("%s: %s\n", id, get(bus, id).text);
    if (failed)
        fprintf(stderr, "%s\n", evbus_last_error());
    if (bus && evbus_close(bus, 30000) < 0) { /* even after a failure, sends the earlier events */
        fprintf(stderr, "%s\n", evbus_last_error());
        failed = true;
    }
    for (size_t i = 0; i < sizeof subs / sizeof subs[0]; i++)
        evbus_unsubscribe(subs[i]);
    evbus_free(bus);
    return failed;
}
