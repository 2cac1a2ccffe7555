/* test_reminders.c - an hour with an outage, in less than a second: see "man evbus_test".
 * Build: cc reminders.c test_reminders.c $(pkg-config --cflags --libs evbus-test) */
#include "reminders.h"
#include <assert.h>
#include <evbus_test.h>

int main(void)
{
    enum { MINUTE_MS = 60 * 1000 };
    evbus_test *redis = evbus_test_start();
    evbus_config *config = evbus_config_new();
    evbus_config_set(config, "redis.url", evbus_test_url(redis));
    /* Every timer fires as the clock advances, so fewer heartbeats make the test quicker. */
    evbus_config_set(config, "redis.ping.interval", "10m");
    evbus_config_set(config, "group.reclaim", "30m");
    evbus *shop = evbus_open(config);
    struct reminders *reminders = reminders_open(config);
    evbus_test_advance(redis, 0); /* until all are connected */

    evbus_test_set(redis, EVBUS_TEST_AWAY);
    evbus_publish(shop, "basket.filled", "{\"basket\":\"anna\"}");
    evbus_publish(shop, "basket.filled", "{\"basket\":\"ben\"}");
    evbus_test_advance(redis, MINUTE_MS / 2);
    evbus_test_set(redis, EVBUS_TEST_SERVES);
    evbus_test_advance(redis, 50 * MINUTE_MS);
    evbus_publish(shop, "basket.paid", "{\"basket\":\"ben\"}");
    assert(reminders_sent(reminders) == 0);
    evbus_test_advance(redis, 11 * MINUTE_MS); /* the hour began when the buses had reconnected */
    assert(reminders_sent(reminders) == 1);    /* anna, once */

    reminders_close(reminders);
    evbus_free(shop);
    evbus_config_free(config);
    evbus_test_stop(redis);
    return 0;
}
