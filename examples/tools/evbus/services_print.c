/* services_print.c - the reports of evbus_services_json() as text. Main thread. */
#include "services_print.h"
#include "print.h"
#include "table.h"
#include <string.h>

static const char *text_of(json_t *object, const char *key)
{
    const char *text = json_string_value(json_object_get(object, key));
    return text ? text : "-";
}

static long long number_of(json_t *object, const char *key)
{
    return json_integer_value(json_object_get(object, key));
}

static bool is_true(json_t *object, const char *key)
{
    return json_is_true(json_object_get(object, key));
}

/* Appends to a list of words in a cell, which "-" begins as empty. */
static void extend_cell(json_t *row, const char *word)
{
    size_t last = json_array_size(row) - 1;
    const char *text = json_string_value(json_array_get(row, last));
    if (text && strcmp(text, "-") != 0)
        json_array_set_new(row, last, json_sprintf("%s, %s", text, word));
    else
        json_array_set_new(row, last, json_string(word));
}

/* Adds the states of a service or subscription to the last cell, or "ok" if that stays empty. */
static void extend_by_states(json_t *row, json_t *object)
{
    size_t i;
    json_t *state;
    json_array_foreach(json_object_get(object, "states"), i, state)
    {
        const char *name = json_string_value(state);
        extend_cell(row, !strcmp(name, "loss")  ? "lost events"
                         : !strcmp(name, "gap") ? "gaps"
                                                : name);
    }
    const char *text = json_string_value(json_array_get(row, json_array_size(row) - 1));
    if (text && !strcmp(text, "-"))
        extend_cell(row, "ok");
}

/* ---- the list ---- */

struct summary {
    long long backlog, lag_ms; /* the largest */
    unsigned long long failed; /* the sum */
};

static struct summary summarize(json_t *service)
{
    struct summary all = {0};
    size_t i;
    json_t *sub;
    json_array_foreach(json_object_get(service, "subscriptions"), i, sub)
    {
        long long backlog = number_of(sub, "backlog"), lag_ms = number_of(sub, "lag_ms");
        all.backlog = backlog > all.backlog ? backlog : all.backlog;
        all.lag_ms = lag_ms > all.lag_ms ? lag_ms : all.lag_ms;
        all.failed += (unsigned long long)number_of(sub, "failed");
    }
    return all;
}

/* Older versions report only their mode. */
static bool is_degraded(json_t *service)
{
    return json_object_get(service, "reason") || !strcmp(text_of(service, "mode"), "degraded");
}

static void add_state(json_t *row, json_t *service)
{
    table_add_cell(row, "-");
    if (!is_true(service, "answered"))
        extend_cell(row, "silent");
    if (is_degraded(service))
        extend_cell(row, "degraded");
    extend_by_states(row, service);
}

static void add_leads(json_t *row, json_t *service)
{
    size_t i;
    json_t *sub;
    table_add_cell(row, "-");
    json_array_foreach(json_object_get(service, "subscriptions"), i, sub)
    {
        if (is_true(sub, "leading"))
            extend_cell(row, text_of(sub, "name"));
    }
}

static void add_service(json_t *row, json_t *service)
{
    struct summary all = summarize(service);
    table_add_cell(row, "%s", text_of(service, "name"));
    table_add_cell(row, "%s", text_of(service, "node"));
    table_add_cell(row, "%s", text_of(service, "host"));
    if (is_true(service, "answered")) {
        table_add_duration(row, number_of(service, "uptime_ms"));
        table_add_cell(row, "%lld", number_of(json_object_get(service, "outbox"), "events"));
        table_add_cell(row, "%lld", all.backlog);
        table_add_duration(row, all.lag_ms);
        table_add_cell(row, "%llu", all.failed);
        table_add_cell(row, "%lld", number_of(json_object_get(service, "lost"), "events"));
    } else {
        for (int i = 0; i < 6; i++)
            table_add_cell(row, "-");
    }
    add_leads(row, service);
    add_state(row, service);
}

void services_print_table(json_t *services)
{
    json_t *table = table_new("NAME NODE HOST UPTIME OUTBOX BACKLOG LAG FAILED LOST LEADS STATE");
    size_t i;
    json_t *service;
    json_array_foreach(services, i, service)
    {
        add_service(table_add_row(table), service);
    }
    table_print(table, "", "lllrrrrrrll");
}

/* ---- one service ---- */

static json_t *add_field(json_t *table, const char *label)
{
    json_t *row = table_add_row(table);
    table_add_cell(row, "%s", label);
    return row;
}

/* The members of an object that are not 0, as "name value". */
static void add_members(json_t *row, json_t *object, const char *except)
{
    const char *key;
    json_t *value;
    table_add_cell(row, "-");
    json_object_foreach(object, key, value)
    {
        if (!strcmp(key, except) || (!json_is_string(value) && !json_integer_value(value)))
            continue;
        json_t *word = json_is_string(value) ? json_sprintf("%s %s", key, json_string_value(value))
                                             : json_sprintf("%s %lld", key, number_of(object, key));
        if (word)
            extend_cell(row, json_string_value(word));
        json_decref(word);
    }
}

static void print_fields(json_t *service)
{
    json_t *table = json_array(), *outbox = json_object_get(service, "outbox");
    table_add_cell(add_field(table, "name"), "%s", text_of(service, "name"));
    table_add_cell(add_field(table, "node"), "%s", text_of(service, "node"));
    add_state(add_field(table, "state"), service);
    if (json_object_get(service, "reason"))
        table_add_cell(add_field(table, "reason"), "%s", text_of(service, "reason"));
    if (number_of(service, "pid"))
        table_add_cell(add_field(table, "process"), "%lld on %s", number_of(service, "pid"),
                       text_of(service, "host"));
    if (is_true(service, "answered")) {
        table_add_cell(add_field(table, "bus"), "version %s, %s, %s", text_of(service, "version"),
                       text_of(service, "mode"), text_of(service, "role"));
        table_add_duration(add_field(table, "uptime"), number_of(service, "uptime_ms"));
        table_add_cell(add_field(table, "events"), "%lld published, %lld received",
                       number_of(service, "published"), number_of(service, "received"));
        table_add_cell(add_field(table, "outbox"), "%lld of %lld events, %lld of %lld bytes",
                       number_of(outbox, "events"), number_of(outbox, "max_events"),
                       number_of(outbox, "bytes"), number_of(outbox, "max_bytes"));
        add_members(add_field(table, "lost"), json_object_get(service, "lost"), "events");
        add_members(add_field(table, "retention"), json_object_get(service, "retention"), "");
    }
    table_print(table, "", "ll");
}

static void add_subscription(json_t *row, json_t *sub)
{
    table_add_cell(row, "%s", text_of(sub, "pattern"));
    table_add_cell(row, "%s", text_of(sub, "kind"));
    table_add_cell(row, "%s", text_of(sub, "name"));
    table_add_cell(row, "%lld", number_of(sub, "backlog"));
    table_add_duration(row, number_of(sub, "lag_ms"));
    table_add_cell(row, "%lld", number_of(sub, "handled"));
    table_add_cell(row, "%lld", number_of(sub, "failed"));
    table_add_cell(row, "%lld", number_of(sub, "dropped"));
    table_add_cell(row, "-");
    extend_by_states(row, sub);
    if (json_object_get(sub, "leading"))
        extend_cell(row, is_true(sub, "leading") ? "leading" : "standby");
}

static void add_published(json_t *row, json_t *type)
{
    table_add_cell(row, "%s", text_of(type, "type"));
    table_add_cell(row, "%lld", number_of(type, "count"));
}

static void print_section(json_t *items, long long omitted, const char *titles, const char *align,
                          void (*add)(json_t *row, json_t *item))
{
    size_t i;
    json_t *item;
    if (!json_array_size(items))
        return;
    json_t *table = table_new(titles);
    json_array_foreach(items, i, item)
    {
        add(table_add_row(table), item);
    }
    putchar('\n');
    table_print(table, "  ", align);
    if (omitted)
        printf("  and at least %lld more\n", omitted);
}

void services_print_detail(json_t *service)
{
    print_fields(service);
    print_section(json_object_get(service, "subscriptions"),
                  number_of(service, "subscriptions_omitted"),
                  "SUBSCRIPTION KIND NAME BACKLOG LAG HANDLED FAILED DROPPED STATE", "lllrrrrrl",
                  add_subscription);
    print_section(json_object_get(service, "publishes"), number_of(service, "publishes_omitted"),
                  "PUBLISHES EVENTS", "lr", add_published);
}
