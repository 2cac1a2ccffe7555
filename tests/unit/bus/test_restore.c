/* test_restore.c - which partition, channel and node a record of the outbox file gets. */
#include "bus/restore_outbox.h"
#include "harness/must.h"
#include "fixtures/ring.h"
#include "harness/bus.h"
#include "harness/suite.h"
#include <event2/event.h>
#include <evbus_libevent.h>

static const struct row {
    const char *stored; /* the record's channel; its envelope has no type */
    bool cluster;
    const char *channel, *node;
} rows[] = {
    {"evbus:events:a", false, "evbus:events:a", "0123456789abcdef"},
    {"old:events:a", false, "evbus:events:a", "0123456789abcdef"},
    {"a", false, "evbus:events:a", "0123456789abcdef"},
    {"evbus:events:{0}:a", false, "evbus:events:a", "0123456789abcdef"},
    {"evbus:events:{10}:a", false, "evbus:events:a", "0123456789abcdf1"},
    {"evbus:events:a", true, "evbus:events:{522}:a", "0123456789abcdef"},
    {"old:{522}:a", true, "evbus:events:{522}:a", "0123456789abcdef"},
    {"no type", false, NULL, NULL},
};

/* Its loop does not run until the test turns it, and its Redis is unreachable. */
static evbus *open_bus(struct event_base *base, bool cluster)
{
    char url[128];
    evbus_config *config = evbus_config_new();
    if (cluster)
        snprintf(url, sizeof url, "redis-cluster://127.0.0.1:%d", server_free_port());
    else
        snprintf(url, sizeof url, "unix://%s/nowhere", folder);
    ck_assert_int_eq(evbus_config_set(config, "redis.url", url), 0);
    ck_assert_int_eq(evbus_config_set(config, "outbox.file", path), 0);
    ck_assert_int_eq(evbus_config_set(config, "outbox.bytes", "64KiB"), 0);
    evbus_set_log(NULL, EVBUS_LOG_WARNING, keep_line, NULL);
    evbus *bus = evbus_open_on(base, config);
    must(bus);
    evbus_config_free(config);
    return bus;
}

START_TEST(record_is_addressed_by_current_settings)
{
    const struct row *row = &rows[_i];
    struct event_base *base = event_base_new();
    file_of_version_1(path, row->stored, 1);
    evbus *bus = open_bus(base, row->cluster);
    event_base_loop(base, EVLOOP_NONBLOCK);
    ck_assert_int_eq(evbus_stat(bus, "outbox_events"), row->channel != NULL);
    if (row->channel) {
        const struct evb_node *waiting =
            &evb_partition_of(bus->partition, "a", 1)->redis.outbox.items;
        ck_assert(!evb_list_empty(waiting));
        const struct evb_item *item = evb_container(waiting->next, struct evb_item, node);
        ck_assert_uint_eq(item->channel.length, strlen(row->channel));
        ck_assert_mem_eq(item->channel.ptr, row->channel, item->channel.length);
        ck_assert_mem_eq(evb_item_node(item), row->node, EVB_NODE_LENGTH);
        ck_assert(item->seq == 1 && item->history && item->sent == EVB_ITEM_UNSENT);
    } else {
        expect_logged("1 event is damaged");
    }
    evbus_free(bus);
    event_base_free(base);
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("restore");
    tcase_add_loop_test(cases_with_folder(suite, "restore"),
                        record_is_addressed_by_current_settings, 0, (int)EVB_COUNT(rows));
    return suite_run(suite, argc, argv);
}
