/* log.c - collects the log lines of buses, so that a test can count them. */
#include "harness/log.h"
#include "harness/must.h"
#include <pthread.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

struct line {
    struct line *previous;
    int level;
    char text[];
};

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static struct line *newest;

static void collect(int level, const char *text, void *user)
{
    (void)user;
    size_t size = strlen(text) + 1;
    struct line *line = malloc(sizeof *line + size);
    ck_assert_ptr_nonnull(line);
    line->level = level;
    memcpy(line->text, text, size);

    pthread_mutex_lock(&lock);
    line->previous = newest;
    newest = line;
    pthread_mutex_unlock(&lock);
}

void log_watch(evbus *bus)
{
    must(evbus_set_log(bus, EVBUS_LOG_WARNING, collect, NULL) == 0);
}

static bool has_all(const char *line, const char *const *texts)
{
    while (*texts && strstr(line, *texts))
        texts++;
    return !*texts;
}

int log_count_at(int level, const char *const *texts)
{
    int count = 0;
    pthread_mutex_lock(&lock);
    for (const struct line *line = newest; line; line = line->previous)
        count += (!level || line->level == level) && has_all(line->text, texts);
    pthread_mutex_unlock(&lock);
    return count;
}

void log_clear(void)
{
    pthread_mutex_lock(&lock);
    while (newest) {
        struct line *line = newest;
        newest = line->previous;
        free(line);
    }
    pthread_mutex_unlock(&lock);
}

const char *log_tail(void)
{
    static char tail[2000];
    size_t used = 0;
    tail[0] = '\0';
    pthread_mutex_lock(&lock);
    for (const struct line *line = newest; line && used < sizeof tail; line = line->previous)
        used += (size_t)snprintf(tail + used, sizeof tail - used, "\nlogged: %s", line->text);
    pthread_mutex_unlock(&lock);
    return tail;
}
