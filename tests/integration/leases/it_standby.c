/* it_standby.c - what a durable subscription does while it cannot have its name. */
#include "harness/bus.h"
#include "harness/log.h"
#include "harness/must.h"
#include "harness/soon.h"
#include "harness/suite.h"
#include "harness/until.h"
#include <stdlib.h>
#include <string.h>

#define KEY "evbus:durable:{0}:d"

static struct server *server;
static atomic_int by_holder, by_standby, by_witness;

static evbus *open_service(const char *name)
{
    evbus *bus = server_bus(server, "bus.name", name, "lease.ttl", "1h", NULL);
    expect_connected(bus, SOON);
    return bus;
}

static void begin(void)
{
    server = server_start(NULL);
    by_holder = by_standby = by_witness = 0;
}

static evbus_sub *subscribe_refused(evbus *bus, const char *pattern, const char *options)
{
    evbus_sub *sub = bus_subscribe(bus, pattern, options, handle_count, &by_standby);
    ck_assert_int_eq(evbus_sub_wait(sub, SOON), EVBUS_EDENIED);
    return sub;
}

static void publish_with(evbus *bus, const char *type, int flags)
{
    evbus_event *event = evbus_event_new(type);
    must(evbus_publish_event(bus, event, flags) > 0);
    evbus_event_unref(event);
}

static int request(evbus *bus, const char *type)
{
    evbus_event *event = evbus_event_new(type);
    evbus_event *reply = evbus_request(bus, event, SOON);
    int rc = reply ? 0 : evbus_last_code();
    evbus_event_unref(reply);
    evbus_event_unref(event);
    return rc;
}

static int count_and_reply(evbus_sub *sub, evbus_event *event, void *bus)
{
    int rc = handle_count(sub, event, &by_holder);
    if (evbus_event_deadline_ms(event) > 0) {
        evbus_event *reply = evbus_event_new("answer");
        rc = evbus_reply(bus, event, reply) < 0 ? -1 : 0;
        evbus_event_unref(reply);
    }
    return rc;
}

static const char *const kinds[] = {"durable=d", "durable=d deliver=inline",
                                    "durable=d deliver=workers key=all"};

START_TEST(standby_runs_only_its_local_only_events)
{
    begin();
    evbus *holder = open_service("shop"), *standby = open_service("shop");
    evbus *client = open_service("client");
    must_subscribe(holder, "t", "durable=d", count_and_reply, holder);
    evbus_sub *sub = subscribe_refused(standby, "t", kinds[_i]);
    must_subscribe(standby, "t", NULL, handle_count, &by_witness);

    ck_assert_int_eq(request(client, "t"), 0);
    ck_assert_int_eq(request(standby, "t"), 0);
    publish_with(client, "t", EVBUS_NO_HISTORY);
    publish_with(standby, "t", EVBUS_NO_HISTORY);
    server_command(server, "PUBLISH evbus:events:t {\"data\":1}");
    EXPECT_SOON(by_holder == 5 && by_witness == 5);
    publish_with(standby, "t", EVBUS_LOCAL_ONLY);
    EXPECT_SOON(by_standby > 0 && evbus_sub_stat(sub, "queued") == 0);
    ck_assert_int_eq(by_standby, 1);

    must_close(holder);
    EXPECT_SOON(evbus_sub_wait(sub, 0) == 0);
    publish_with(client, "t", EVBUS_NO_HISTORY);
    publish_with(standby, "t", EVBUS_NO_HISTORY);
    EXPECT_SOON(by_standby >= 3);
    must_close(standby);
    ck_assert_int_eq(by_standby, 3);
    must_close(client);
    server_free(server);
}
END_TEST

START_TEST(standby_is_no_responder_for_its_own_bus)
{
    begin();
    evbus *holder = open_service("shop"), *standby = open_service("shop");
    must_subscribe(holder, "old", "durable=d", handle_count, &by_holder);
    subscribe_refused(standby, "new", "durable=d");
    ck_assert_int_eq(request(standby, "new"), EVBUS_ENORESPONDER);
    must_close(standby);
    must_close(holder);
    server_free(server);
}
END_TEST

static void leave_checkpoint(void)
{
    evbus *billing = open_service("billing");
    must_subscribe(billing, "order.paid", "durable=d", handle_count, &by_holder);
    must_close(billing);
}

static bool has_health(evbus *bus, const char *text)
{
    char *health = evbus_health_json(bus);
    bool has = strstr(health, text) != NULL;
    evbus_string_free(health);
    return has;
}

START_TEST(copied_name_is_refused_until_its_checkpoint_is_deleted)
{
    begin();
    leave_checkpoint();
    evbus *mailer = open_service("mailer");
    log_watch(mailer);
    publish_with(mailer, "order.paid", 0);
    evbus_sub *sub = subscribe_refused(mailer, "user.created", "durable=d");
    ck_assert_int_eq(log_warnings("billing", "order.paid", "its own name"), 1);
    EXPECT_SOON(has_health(mailer, "its own name"));
    publish_with(mailer, "user.created", 0);
    must(evbus_flush(mailer, SOON) == 0);

    evbus *billing = open_service("billing");
    must_subscribe(billing, "order.paid", "durable=d", handle_count, &by_holder);
    EXPECT_SOON(by_holder == 1);
    must_close(billing);
    ck_assert_int_eq(by_standby, 0);

    ck_assert_int_eq(evbus_durable_delete(mailer, "d", SOON), 1);
    EXPECT_SOON(evbus_sub_wait(sub, 0) == 0 && by_standby == 1);
    EXPECT_SOON(!has_health(mailer, "its own name"));
    must_close(mailer);
    server_free(server);
}
END_TEST

static const struct {
    const char *service, *pattern, *type;
    bool is_recorded; /* release 0.15.0 does not record the service */
} successors[] = {{"billing", "payment.received", "payment.received", true},
                  {"accounts", "order.paid", "order.paid", true},
                  {"accounts", "order.*", "order.paid", true},
                  {"mailer", "user.created", "user.created", false}};

START_TEST(successor_with_the_same_service_or_a_related_pattern_resumes)
{
    begin();
    leave_checkpoint();
    if (!successors[_i].is_recorded)
        ck_assert_int_eq(server_command(server, "HDEL " KEY " service"), 1);
    evbus *bus = open_service(successors[_i].service);
    log_watch(bus);
    publish_with(bus, successors[_i].type, 0);
    must(evbus_flush(bus, SOON) == 0);

    must_subscribe(bus, successors[_i].pattern, "durable=d", handle_count, &by_holder);
    EXPECT_SOON(by_holder == 1);
    ck_assert_int_eq(log_warnings("durable"), 0);
    char *service = server_text(server, "HGET " KEY " service");
    ck_assert_str_eq(service, successors[_i].service);
    free(service);
    must_close(bus);
    server_free(server);
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("standby");
    suite_add_loop(suite, NULL, standby_runs_only_its_local_only_events, 120,
                   (int)(sizeof kinds / sizeof *kinds));
    suite_add(suite, NULL, standby_is_no_responder_for_its_own_bus, 120);
    suite_add(suite, NULL, copied_name_is_refused_until_its_checkpoint_is_deleted, 120);
    suite_add_loop(suite, NULL, successor_with_the_same_service_or_a_related_pattern_resumes, 120,
                   (int)(sizeof successors / sizeof *successors));
    return suite_run(suite, argc, argv);
}
