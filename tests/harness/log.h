/* log.h - collects the log lines of buses, so that a test can count them. Any thread. */
#ifndef HARNESS_LOG_H
#define HARNESS_LOG_H
#include <evbus.h>

/* Collects the warnings and errors of a bus, or with NULL of all buses that are opened later. */
void log_watch(evbus *bus);
/* The number of collected lines that contain each of the texts. */
#define log_count(...)    log_count_at(0, (const char *const[]){__VA_ARGS__, NULL})
/* The same without errors. */
#define log_warnings(...) log_count_at(EVBUS_LOG_WARNING, (const char *const[]){__VA_ARGS__, NULL})
int log_count_at(int level, const char *const *texts);
void log_clear(void);
/* The last lines, newest first, for the message of a failure. Valid until the next call. */
const char *log_tail(void);

#endif
