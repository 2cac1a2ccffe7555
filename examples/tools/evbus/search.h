/* search.h - searches of the history and the queues. They last as long as Redis answers, and show
 * their progress on a terminal. Errors are left for cli_fail(). Main thread. */
#ifndef SEARCH_H
#define SEARCH_H
#include "cli.h"
#include <jansson.h>

#define SEARCH_SIZE_ADVICE "raise that limit, as in -X event.max.bytes=64MiB"

struct search {
    const struct cli *cli;
    evbus *bus;
    int wait_ms; /* for each reply */
};

/* `start`, followed by the names and values of a list that ends with a NULL name. NULL values are
 * left out. free() the result. NULL: no memory, which the functions below accept as a query. */
char *search_query(const char *start, const char *const *options);
/* As evbus_history(). `what` is for progress_begin(). */
evbus_list *search_history(const struct search *search, const char *query, const char *what);
/* Reports that so many events are not shown because of their size, unless there are none. */
void search_report_omitted(int64_t count);

/* Borrows a job of evbus_jobs_json(). False ends the search. */
typedef bool (*search_job_fn)(json_t *job, void *user);
/* Passes at most `limit` jobs to `fn`, and holds one page at a time. Returns their number, plus one
 * if there are more; or -1. */
int64_t search_jobs(const struct search *search, const char *query, int64_t limit, search_job_fn fn,
                    void *user);

#endif
