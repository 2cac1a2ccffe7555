/* limit_months.c - two months of an ordinary system with the default settings, on a Redis of 64 MB
 * whose clock moves with the library's. */
#include "harness/bus.h"
#include "harness/clock.h"
#include "harness/must.h"
#include "harness/soon.h"
#include "harness/suite.h"
#include "harness/until.h"
#include "limits/scenario.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { DAYS = 60, PODS = 8, MAXMEMORY = 64 * MIB };
/* Each day. Without a limit, the groups of ended pods would take 90 MB. */
enum { PRICES = 20, INVALID_JOBS = 10, ORDERS = 50, REPORTS = 50 };

static struct server *server;
static int64_t ahead_s;
static atomic_int removed_groups, other_gaps;

static int note_gap(evbus_sub *, evbus_event *gap, void *)
{
    const char *data = evbus_event_data(gap, nullptr);
    if (strstr(data, "the group cache-")) {
        removed_groups++;
    } else {
        printf("gap: %s\n", data);
        other_gaps++;
    }
    return 0;
}

static evbus *start_service(void)
{
    log_watch(nullptr);
    evbus *bus = evbus_open_url(server->url, nullptr);
    must(bus);
    bus_subscribe(bus, "evbus.gap", nullptr, note_gap, nullptr);
    expect_connected(bus, SOON);
    return bus;
}

static void advance(int ms)
{
    ahead_s += ms / SECOND;
    clock_server_set(server, ahead_s);
    must(clock_advance(ms, nullptr));
}

/* Time without a connected bus would not count towards group.ttl. */
static void pass_night(void)
{
    advance(DAY + 2 * MINUTE); /* so the weekly reader is a quarter of an hour late */
    server_command(server, "HSET evbus:group:{0} (seen) %lld", (long long)clock_server_ms(server));
}

static long long memory_figure(const char *name)
{
    char *info = server_text(server, "INFO memory");
    long long value = atoll(strstr(info, name) + strlen(name));
    free(info);
    return value;
}

static int reject(evbus_sub *, evbus_event *job, void *)
{
    return evbus_event_reject(job, "invalid");
}

static evbus *deploy(int day, atomic_int *handled)
{
    char options[60];
    evbus *bus = start_service();
    for (int pod = 0; pod < PODS; pod++) {
        snprintf(options, sizeof options, "group=cache-%d-%d from=now", day, pod);
        must_subscribe(bus, "price", options, handle_count, handled);
    }
    snprintf(options, sizeof options, "durable=view-%d", day);
    must_subscribe(bus, "order", options, handle_count, handled);
    must_subscribe(bus, "import", "group=importer", reject, nullptr);
    return bus;
}

static void catch_up(const struct source *source, const char *options, struct tally *tally)
{
    evbus *bus = start_service();
    must_subscribe(bus, source->type, options, tally_handle, tally);
    EXPECT_SOON(tally->handled >= source->count || other_gaps);
    must_close(bus);
    ck_assert_int_eq(other_gaps, 0);
    tally_expect(tally, source->count);
}

START_TEST(two_months_pass)
{
    struct source sources[] = {{.type = "price", .bytes = LARGE},
                               {.type = "import", .bytes = LARGE},
                               {.type = "order", .bytes = SMALL},
                               {.type = "report", .bytes = SMALL}};
    const int counts[SOURCES] = {PRICES, INVALID_JOBS, ORDERS, REPORTS};
    struct tally weekly = {}, weekdays = {};
    server = clock_server_start(0);
    ck_assert_int_eq(server_command(server, "CONFIG SET maxmemory %d", MAXMEMORY), 0);
    catch_up(&sources[2], "durable=weekly", &weekly);
    catch_up(&sources[3], "group=office", &weekdays);

    for (int day = 1; day <= DAYS; day++) {
        atomic_int handled = 0;
        evbus *shop = start_service(), *pods = deploy(day, &handled);
        for (int i = 0; i < SOURCES; i++) {
            sources[i].bus = shop;
            source_publish(&sources[i], counts[i]);
        }
        must(evbus_flush(shop, suite_patience(SOON)) == 0);
        expect_count(&handled, PODS * PRICES + ORDERS, SOON);
        expect_stat(pods, "group_dead", INVALID_JOBS, SOON);
        must_close(pods);
        if (day % 7 < 5 || day == DAYS)
            catch_up(&sources[3], "group=office", &weekdays);
        if (day % 7 == 0 || day == DAYS)
            catch_up(&sources[2], "durable=weekly", &weekly);
        advance(6 * SECOND); /* a heartbeat */
        must(clock_await_replies(shop));
        must_close(shop);
        pass_night();
    }

    long long letters = server_command(server, "XLEN evbus:dead:{0}:order");
    printf("peak memory: %.1f MiB; %d groups removed; %lld of %d dead letters kept\n",
           (double)memory_figure("used_memory_peak:") / MIB, removed_groups, letters,
           DAYS * INVALID_JOBS);
    ck_assert_int_gt(removed_groups, 0);
    ck_assert_int_eq(other_gaps, 0);
    ck_assert_int_ge(letters, NEAR(MAXMEMORY / 8 / LARGE));
    server_free(server);
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("two months on a small server");
    suite_add(suite, nullptr, two_months_pass, CASE_SECONDS);
    return suite_run(suite, argc, argv);
}
