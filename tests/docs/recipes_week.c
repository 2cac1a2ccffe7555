/*
 * recipes_week.c - a week in simulated time, for the recipe "Surviving long outages".
 * recipes_load.sh puts the recipe's settings into the environment.
 *
 *   recipes_week publish FIRST LAST   publishes these orders, and is killed a week later
 *   recipes_week resume COUNT         on memory://, prints what subscribers get after a week off
 */
#include <err.h>
#include <evbus_test.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { MINUTE_MS = 60000, WEEK_MS = 7 * 24 * 60 * MINUTE_MS, TIMEOUT_MS = 40000 };

static void require(int condition)
{
    if (!condition)
        errx(1, "%s", evbus_last_error());
}

static void publish_orders(evbus *bus, int first, int last)
{
    for (int id = first; id <= last; id++) {
        char json[32];
        snprintf(json, sizeof json, "{\"id\":%d}", id);
        require(evbus_publish(bus, "order.paid", json) >= 0);
    }
}

static int print_order(evbus_sub *sub, evbus_event *order, void *options)
{
    (void)sub;
    printf("%s got %s\n", (char *)options, evbus_event_field(order, "id"));
    return 0;
}

static void run_subscriber(char *options)
{
    evbus *bus = evbus_open_env(NULL, NULL);
    evbus_sub *sub = evbus_subscribe(bus, "order.paid", options, print_order, options);
    require(sub && evbus_memory_advance(MINUTE_MS) == 0 && evbus_close(bus, TIMEOUT_MS) == 0);
    evbus_unsubscribe(sub);
    evbus_free(bus);
}

static void run_subscribers(void)
{
    run_subscriber("group=invoices");
    run_subscriber("durable=ledger");
}

int main(int argc, char **argv)
{
    evbus *bus = evbus_open_env(NULL, NULL);
    require(bus != NULL);
    if (argc == 4 && strcmp(argv[1], "publish") == 0) {
        publish_orders(bus, atoi(argv[2]), atoi(argv[3]));
        require(evbus_clock_advance(WEEK_MS, NULL, NULL) >= 0);
        raise(SIGKILL);
    } else if (argc == 3 && strcmp(argv[1], "resume") == 0) {
        int count = atoi(argv[2]);
        run_subscribers();
        publish_orders(bus, 1, count - 1);
        require(evbus_memory_advance(WEEK_MS) == 0);
        publish_orders(bus, count, count); /* publishing trims the history */
        run_subscribers();
    } else
        errx(2, "usage: recipes_week publish FIRST LAST | resume COUNT");
    evbus_free(bus);
    return 0;
}
