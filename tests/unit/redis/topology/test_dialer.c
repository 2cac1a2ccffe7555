/* test_dialer.c - endpoints, and which failure a search reports. it_discovery tests the dialing. */
#include "redis/topology/dialer.h"
#include "harness/suite.h"
#include <evbus.h>

START_TEST(endpoints_differ_by_tls_name)
{
    struct evb_endpoint a = evb_endpoint_of("10.0.0.1", 6379), b = a;
    ck_assert_str_eq(a.names.server, "10.0.0.1");
    ck_assert(evb_endpoint_is_same(&a, &b));
    b.names = evb_endpoint_of("node.test", 6379).names;
    ck_assert(!evb_endpoint_is_same(&a, &b));
}
END_TEST

START_TEST(first_reply_is_preferred_to_network_errors)
{
    struct evb_log log;
    evb_log_init(&log, "test", 0);
    struct evb_client client = {.log = &log};
    struct evb_dialer dialer = {.conn = {.client = &client, .link.name = "cluster"},
                                .endpoint = evb_endpoint_of("::1", 7000)};
    struct evb_search_error error = {0};
    evb_search_error_note(&error, "node ", &dialer, EVBUS_ESYS, "cluster connection: refused");
    ck_assert_str_eq(error.why, "node [::1]:7000: refused");
    evb_search_error_note(&error, "node ", &dialer, EVBUS_EAUTH, "[::1]:7000: WRONGPASS");
    evb_search_error_note(&error, "node ", &dialer, EVBUS_ETIMEDOUT, "no answer in time");
    evb_search_error_note(&error, "node ", &dialer, EVBUS_EDENIED, "NOPERM");
    ck_assert_int_eq(error.code, EVBUS_EAUTH);
    ck_assert_str_eq(error.why, "node [::1]:7000: WRONGPASS");
    evb_log_fini(&log);
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("dialer");
    suite_add(suite, "endpoints", endpoints_differ_by_tls_name, 10);
    suite_add(suite, "errors", first_reply_is_preferred_to_network_errors, 10);
    return suite_run(suite, argc, argv);
}
