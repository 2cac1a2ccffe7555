/* it_quota.c - a hosted Redis whose quota is spent. A real server refuses writes for lack of
 * replicas, and a proxy gives that error the provider's wording. */
#include "fixtures/advice.h"
#include "harness/middle.h"

#define REAL_ERROR "NOREPLICAS Not enough good replicas to write."

enum { JOBS = 10 };

static const char *const errors[] = {"ERR max requests limit exceeded",
                                     "ERR max daily request limit exceeded",
                                     "ERR DB capacity quota exceeded"};

/* Odd rounds start the publisher when the quota is already spent. */
START_TEST(jobs_wait_for_the_quota)
{
    const char *error = errors[_i / 2];
    bool starts_late = _i % 2;
    char padded[sizeof REAL_ERROR];
    snprintf(padded, sizeof padded, "%-*s", (int)strlen(REAL_ERROR), error);
    struct server *server = server_start(NULL);
    struct middle *middle = middle_start();
    struct middle_act act = {.path = server->socket, .reword = {REAL_ERROR, padded}};
    middle_become(middle, &act, NULL);
    atomic_int handled = 0;
    evbus *worker = server_bus(server, NULL);
    must_subscribe(worker, "order.paid", "group=invoices", handle_count, &handled);

    must(server_command(server, "CONFIG SET min-replicas-to-write %d", starts_late) == 0);
    set_url("redis", middle_port(middle));
    evbus *shop = bus_with("redis.url", target, "reconnect.backoff.max", "100ms", NULL);
    if (!starts_late)
        expect_connected(shop, SOON);
    must(server_command(server, "CONFIG SET min-replicas-to-write 1") == 0);
    for (int i = 0; i < JOBS; i++)
        bus_publish(shop, "order.paid", "1");
    EXPECT_SOON(strstr(read_health(shop), "\"status\":\"degraded\"") && strstr(output, error));
    expect_text(output, "raise the provider's quota");

    must(server_command(server, "CONFIG SET min-replicas-to-write 0") == 0);
    must(evbus_flush(shop, SOON) == 0);
    expect_count(&handled, JOBS, SOON);
    bus_end(shop);
    bus_end(worker);
    middle_free(middle);
    server_free(server);
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("quota");
    suite_add_loop(suite, NULL, jobs_wait_for_the_quota, 120, 2 * EVB_COUNT(errors));
    return suite_run(suite, argc, argv);
}
