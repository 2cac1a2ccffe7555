/* retention.c - the limits of the history that a bus applies. Loop only. */
#include "redis/history/retention.h"
#include "base/minmax.h"
#include "config/config.h"
#include <evbus.h>
#include <inttypes.h>
#include <stdio.h>

struct unit {
    int64_t size; /* the last one of a table has 1 */
    const char *name;
};

static const struct unit times[] = {{3600000, "h"}, {60000, "m"}, {1000, "s"}, {1, "ms"}};
static const struct unit counts[] = {{1, ""}};
static const struct unit sizes[] = {{1 << 30, "GiB"}, {1 << 20, "MiB"}, {1 << 10, "KiB"}, {1, ""}};

static const struct {
    enum evb_cfg setting;
    const struct unit *units;
} limits[EVB_LIMITS] = {[EVB_LIMIT_AGE] = {EVB_CFG_HISTORY_TTL, times},
                        [EVB_LIMIT_EVENTS] = {EVB_CFG_HISTORY_MAX_EVENTS, counts},
                        [EVB_LIMIT_BYTES] = {EVB_CFG_HISTORY_MAX_BYTES, sizes}};

static void apply(struct evb_retention *retention, enum evb_history_limit which, int64_t value)
{
    retention->limit[which] = value;
    retention->share[which] =
        which == EVB_LIMIT_AGE ? value : (value - 1) / retention->partitions + 1;
}

/* Services that disagree replace the record in turn, so only a new maximum is logged. */
static void log_adoption(struct evb_retention *retention, enum evb_history_limit which,
                         struct evb_log *log)
{
    char text[EVB_LIMIT_TEXT];
    if (!evb_retention_is_adopted(retention, which) ||
        retention->limit[which] <= retention->logged[which])
        return;
    retention->logged[which] = retention->limit[which];
    evb_log(log, EVBUS_LOG_INFO,
            "%s is not set, so this bus applies %s, which another service has set",
            evb_limit_name(which), evb_retention_text(retention, which, text));
}

void evb_retention_init(struct evb_retention *retention, const struct evb_own_limit own[EVB_LIMITS],
                        bool is_service, int partitions)
{
    *retention = (struct evb_retention){.is_service = is_service, .partitions = partitions};
    for (int i = 0; i < EVB_LIMITS; i++) {
        retention->own[i] = own[i];
        apply(retention, i, own[i].value);
        retention->own_share[i] = retention->share[i];
        snprintf(retention->default_text[i], EVB_LIMIT_TEXT, "+%" PRId64, retention->share[i]);
    }
    if (!evb_retention_is_firm(retention, EVB_LIMIT_AGE))
        apply(retention, EVB_LIMIT_AGE, INT64_MAX);
}

void evb_retention_adopt(struct evb_retention *retention, const int64_t recorded[EVB_LIMITS],
                         struct evb_log *log)
{
    for (int i = 0; i < EVB_LIMITS; i++) {
        if (!retention->is_service || retention->own[i].is_set)
            continue;
        apply(retention, i, evb_max(retention->own[i].value, recorded[i]));
        if (log)
            log_adoption(retention, i, log);
    }
}

void evb_retention_warn_of_full(struct evb_retention *retention, struct evb_log *log)
{
    for (int i = 0; i < EVB_LIMITS; i++) {
        if (!evb_retention_is_adopted(retention, i) || retention->has_warned[i])
            continue;
        retention->has_warned[i] = true;
        evb_log(log, EVBUS_LOG_WARNING,
                "Redis is full, so this bus trims the history towards its default %s, although "
                "another service has set more: raise maxmemory, or set that limit here too",
                evb_limit_name(i));
    }
}

const char *evb_retention_text(const struct evb_retention *retention, enum evb_history_limit which,
                               char text[EVB_LIMIT_TEXT])
{
    const struct unit *unit = limits[which].units;
    int64_t value = retention->limit[which];
    while (value % unit->size != 0)
        unit++;
    snprintf(text, EVB_LIMIT_TEXT, "%" PRId64 "%s", value / unit->size, unit->name);
    return text;
}

const char *evb_limit_name(enum evb_history_limit which)
{
    return evbus_config_key((int)limits[which].setting);
}
