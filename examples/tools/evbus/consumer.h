/* consumer.h - evbus sub as a member of a consumer group, or as a durable subscription. Each event
 * must then be completed explicitly. Main thread. */
#ifndef CONSUMER_H
#define CONSUMER_H
#include "cli.h"

struct consumer {
    const char *group, *durable, *order_by, *retries; /* borrowed from argv; NULL: not given */
};

bool consumer_is_set(const struct consumer *consumer);
/* Checks the flags. CLI_OK, or CLI_USAGE after a message. */
int consumer_check(const struct consumer *consumer, const struct cli *cli, const char *command);
/* The options of the subscription, which the caller frees. NULL: out of memory. Without
 * `prefetches`, a member fetches one job at a time: jobs that it returns unstarted lose their place
 * in the backlog. `since` may be NULL. */
char *consumer_options(const struct consumer *consumer, const char *since, bool prefetches);
/* Closes the bus after its subscriptions have ended, and waits until Redis has the results. CLI_OK,
 * or the exit status after a message. */
int consumer_close(const struct cli *cli, evbus *bus);

#endif
