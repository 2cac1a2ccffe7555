/*
 * failover.c - Redis Sentinels replace the master, and no event is lost. Run it twice: each process
 * publishes ten numbered events a second, checks that none of the other's numbers is missing, and
 * prints its bus's mode changes and gaps. It ends after 600 events, or on SIGTERM.
 *
 *     export EVBUS_SENTINEL_HOSTS=10.0.0.1,10.0.0.2,10.0.0.3
 *     ./failover & ./failover
 *     redis-cli -h 10.0.0.1 -p 26379 SENTINEL FAILOVER mymaster
 */
#include <evbus.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>

static volatile sig_atomic_t is_ending;

static void on_sigterm(int)
{
    is_ending = 1;
}

static int on_tick(evbus_sub *, evbus_event *event, void *user)
{
    const char *data = evbus_event_data(event, NULL);
    long *last = user, number = data ? strtol(data, NULL, 10) : 0;
    if (number < 1)
        return -1; /* not a numbered tick */
    if (*last && number > 1 && number - 1 != *last)
        printf("WRONG: %ld came after %ld\n", number, *last);
    else if (!*last || number % 20 == 0)
        printf("the other process is at %ld\n", number);
    *last = number;
    return 0;
}

/* evbus.mode reports a lost or restored connection, and evbus.gap events that may be lost. */
static int on_news(evbus_sub *, evbus_event *event, void *)
{
    printf("%s %s\n", evbus_event_type(event), evbus_event_data(event, NULL));
    return 0;
}

/* While there is no master, publishing does not wait: the bus keeps the events. */
static int publish_ticks(evbus *bus, long count, long *published)
{
    const struct timespec pause = {.tv_nsec = 100000000};
    char number[24];
    int rc = 0;
    while (*published < count && rc >= 0 && !is_ending) {
        snprintf(number, sizeof number, "%ld", ++*published);
        rc = evbus_publish(bus, "demo.tick", number);
        nanosleep(&pause, NULL);
    }
    return rc < 0 ? rc : evbus_flush(bus, 30000); /* until Redis has acknowledged all */
}

int main(int argc, char **argv)
{
    long last = 0, published = 0, count = argc > 1 ? strtol(argv[1], NULL, 10) : 600;
    if (count < 1) {
        fprintf(stderr, "usage: failover [COUNT]\n");
        return 2;
    }
    setvbuf(stdout, NULL, _IOLBF, 0);
    signal(SIGTERM, on_sigterm);
    evbus *bus = evbus_open_env(NULL, "log.stderr=yes");
    evbus_sub *subs[] = {evbus_subscribe(bus, "evbus.mode", NULL, on_news, NULL),
                         evbus_subscribe(bus, "evbus.gap", NULL, on_news, NULL),
                         evbus_subscribe(bus, "demo.tick", "echo=no", on_tick, &last)};
    int rc = subs[0] && subs[1] && subs[2] ? publish_ticks(bus, count, &published) : -1;
    rc = rc < 0 ? rc : evbus_close(bus, 30000);
    if (rc < 0)
        fprintf(stderr, "%s\n", evbus_last_error());
    else
        printf("published %ld, acknowledged %lld, failovers %lld\n", published,
               (long long)evbus_stat(bus, "acked"), (long long)evbus_stat(bus, "failovers"));
    for (size_t i = 0; i < sizeof subs / sizeof subs[0]; i++)
        evbus_unsubscribe(subs[i]);
    evbus_free(bus);
    return rc < 0;
}
