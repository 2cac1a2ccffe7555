/* doctor_retention.c - the services' limits of the history, and those that Redis has recorded.
 * Main thread. */
#include "../fields.h"
#include "doctor.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

enum { WAIT_MS = 1000, VALUES_SHOWN = 4, VALUE_TEXT = 32 };

struct unit {
    long long size; /* the last one of a table has 1 */
    const char *name;
};

static const struct {
    const char *key;
    struct unit units[4]; /* those of status reports */
} limits[DOCTOR_LIMITS] = {
    [DOCTOR_TTL] = {"history.ttl", {{3600000, "h"}, {60000, "m"}, {1000, "s"}, {1, "ms"}}},
    [DOCTOR_MAX_EVENTS] = {"history.max.events", {{1, ""}}},
    [DOCTOR_MAX_BYTES] = {"history.max.bytes",
                          {{1 << 30, "GiB"}, {1 << 20, "MiB"}, {1 << 10, "KiB"}, {1, ""}}}};

/* ---- the records ---- */

static long long default_of(int limit)
{
    int index = 0;
    int64_t ms = 0;
    while (strcmp(evbus_config_key(index), limits[limit].key) != 0)
        index++;
    if (limit != DOCTOR_TTL)
        return cli_bytes(evbus_config_default(index));
    cli_duration(evbus_config_default(index), 0, INT64_MAX, &ms);
    return ms;
}

/* The field has "value end" for each limit. Any client can write it. */
static void take_records(struct doctor *doctor, char *field, long long now_ms)
{
    for (int i = 0; i < DOCTOR_LIMITS; i++) {
        struct doctor_record record;
        record.value = strtoll(field, &field, 10);
        record.end_ms = strtoll(field, &field, 10);
        if (record.end_ms <= now_ms || record.value > 1LL << 40)
            continue;
        if (i == DOCTOR_MAX_BYTES)
            doctor->recorded_size = record.value;
        if (record.value > default_of(i))
            doctor->records[i] = record;
    }
}

static bool select_database(struct doctor *doctor)
{
    const char *database = doctor_text(doctor, "redis.db");
    if (atoi(database) == 0)
        return true;
    redisReply *reply = WIRE_ASK(&doctor->wire, "SELECT", database);
    bool is_selected = reply && reply->type == REDIS_REPLY_STATUS;
    freeReplyObject(reply);
    return is_selected;
}

/* In a Cluster, the other masters reply MOVED. Other checks report missing permissions. */
void doctor_read_records(struct doctor *doctor)
{
    char key[300];
    if (!doctor_is_on(doctor, "history.enabled") || !select_database(doctor))
        return;
    snprintf(key, sizeof key, "%shistory:{0}:state", doctor_text(doctor, "key.prefix"));
    redisReply *field = WIRE_ASK(&doctor->wire, "HGET", key, "limits");
    bool exists = field && field->type == REDIS_REPLY_STRING;
    redisReply *now = exists ? WIRE_ASK(&doctor->wire, "TIME") : NULL;
    if (exists && reply_is_pair(now))
        take_records(doctor, field->str, atoll(now->element[0]->str) * 1000);
    freeReplyObject(now);
    freeReplyObject(field);
}

static bool sets(json_t *service, const char *key, const char *value)
{
    json_t *name;
    size_t i;
    json_array_foreach(json_object_get(service, "retention_adopted"), i, name)
    {
        if (strcmp(json_string_value(name), key) == 0)
            return false;
    }
    return strcmp(field_text(json_object_get(service, "retention"), key, ""), value) == 0;
}

/* A service that has not answered may set it. */
static bool may_be_set(json_t *services, const char *key, const char *value)
{
    json_t *service;
    size_t i;
    json_array_foreach(services, i, service)
    {
        if (!field_is_true(service, "answered") || sets(service, key, value))
            return true;
    }
    return !services;
}

/* `services` NULL: they are not known. */
static void show_record(struct doctor *doctor, int limit, json_t *services)
{
    const struct doctor_record *record = &doctor->records[limit];
    const struct unit *unit = limits[limit].units;
    const char *key = limits[limit].key;
    char value[VALUE_TEXT], end[VALUE_TEXT];
    time_t end_s = (time_t)(record->end_ms / 1000);
    struct tm date;
    if (!record->value || !gmtime_r(&end_s, &date))
        return;
    while (record->value % unit->size != 0)
        unit++;
    snprintf(value, sizeof value, "%lld%s", record->value / unit->size, unit->name);
    strftime(end, sizeof end, "%Y-%m-%d %H:%M UTC", &date);

    if (may_be_set(services, key, value))
        doctor_say(doctor, "retention", DOCTOR_OK,
                   "%s=%s is recorded until %s, for services that do not set it", key, value, end);
    else
        doctor_say(
            doctor, "retention", DOCTOR_WARNING,
            "%s=%s is recorded until %s, but no connected service sets it: the default "
            "applies after that\nSet %s in a service, to keep this limit or to change it now",
            key, value, end, key);
}

/* ---- the services ---- */

/* Maps each value of the setting to the names of the buses that have it. The caller frees it. */
static json_t *group_by_value(json_t *buses, const char *key)
{
    json_t *values = json_object(), *bus;
    size_t i;
    json_array_foreach(buses, i, bus)
    {
        const char *value = field_text(json_object_get(bus, "retention"), key, NULL);
        if (!value)
            continue;
        if (!json_object_get(values, value))
            json_object_set_new(values, value, json_array());
        json_array_append(json_object_get(values, value), json_object_get(bus, "name"));
    }
    return values;
}

static void warn(struct doctor *doctor, const char *key, json_t *values)
{
    char list[VALUES_SHOWN * 120] = "";
    const char *value;
    json_t *names;
    int shown = 0;
    json_object_foreach(values, value, names)
    {
        char more[40] = "";
        size_t length = strlen(list);
        if (shown++ == VALUES_SHOWN)
            break;
        if (json_array_size(names) > 1)
            snprintf(more, sizeof more, " and %zu more", json_array_size(names) - 1);
        snprintf(list + length, sizeof list - length, "%s%s in %s%s", length ? ", " : "",
                 strlen(value) <= 20 ? value : "?", json_string_value(json_array_get(names, 0)),
                 more);
    }
    doctor_say(doctor, "retention", DOCTOR_WARNING,
               "services disagree on %s (%s%s): the smallest value trims the history for all\n"
               "Set the same %s in all services; 'evbus services NAME' shows the settings of one",
               key, list, shown > VALUES_SHOWN ? ", ..." : "", key);
}

void doctor_retention(struct doctor *doctor)
{
    int wait_ms = doctor->wait_ms < WAIT_MS ? doctor->wait_ms : WAIT_MS;
    if (wait_ms < doctor->wait_ms / 2) /* a silent service costs the whole wait */
        wait_ms = doctor->wait_ms / 2;
    char *text = evbus_services_json(doctor->bus, wait_ms);
    json_t *list = text ? json_loads(text, 0, NULL) : NULL;
    json_t *buses = json_object_get(list, "services"), *bus;
    for (int limit = 0; limit < DOCTOR_LIMITS; limit++)
        show_record(doctor, limit, buses);
    if (!text) {
        doctor_say(doctor, "retention", DOCTOR_HINT, "could not be compared: %s",
                   evbus_last_error());
        return;
    }
    size_t i, answered = 0, services = json_array_size(buses);
    bool agree = true;
    json_array_foreach(buses, i, bus)
    {
        answered += field_is_true(bus, "answered");
    }
    json_array_extend(buses, json_object_get(list, "guests")); /* their explicit limits trim too */
    for (i = 0; i < DOCTOR_LIMITS; i++) {
        json_t *values = group_by_value(buses, limits[i].key);
        if (json_object_size(values) > 1)
            warn(doctor, limits[i].key, values);
        agree = agree && json_object_size(values) <= 1;
        json_decref(values);
    }
    if (agree && answered < services)
        doctor_say(doctor, "retention", DOCTOR_HINT,
                   "could not be compared for %zu of %zu services, which did not answer\n'evbus "
                   "services' lists them",
                   services - answered, services);
    else if (agree && answered > 1)
        doctor_say(doctor, "retention", DOCTOR_OK, "the same in the %zu services that answered",
                   answered);
    json_decref(list);
    evbus_string_free(text);
}
