/* group_dead_letter.c - makes a dead letter and publishes it. Loop only. */
#include "features/group/group_dead_letter.h"
#include "base/err.h"
#include "base/list.h"
#include <stdio.h>
#include <string.h>

enum { SUFFIX = sizeof EVB_DEAD_SUFFIX - 1 };

size_t evb_dead_suffixes(const char *type)
{
    size_t count = 0;
    for (size_t length = strlen(type); count < EVB_DEAD_GENERATIONS && length >= SUFFIX &&
                                       !memcmp(type + length - SUFFIX, EVB_DEAD_SUFFIX, SUFFIX);
         length -= SUFFIX)
        count++;
    return count;
}

static int explain(evbus_event *letter, const evbus_event *event, const struct evb_dead *dead)
{
    char attempts[12], reason[512];
    snprintf(attempts, sizeof attempts, "%d", dead->attempts);
    snprintf(reason, sizeof reason, "%s", dead->reason);
    int rc = evbus_event_set_attr(letter, "dead.reason", reason);
    rc = rc ? rc : evbus_event_set_attr(letter, "dead.group", dead->group);
    rc = rc ? rc : evbus_event_set_attr(letter, "dead.attempts", attempts);
    if (!rc && dead->line)
        rc = evbus_event_set_attr(letter, "dead.pattern", dead->type);
    if (!rc && dead->key && *dead->key)
        rc = evbus_event_set_attr(letter, "dead.key", dead->key);
    if (rc || !event)
        return rc;
    const char *position = evbus_event_position(event);
    rc = evbus_event_set_attr(letter, "dead.id", evbus_event_id(event));
    rc = rc ? rc : evbus_event_set_attr(letter, "dead.time", evbus_event_timestamp(event));
    if (!rc && position)
        rc = evbus_event_set_attr(letter, "dead.position", position);
    if (!rc && event->source.length)
        rc = evbus_event_set_attr(letter, "dead.source", event->source.ptr);
    if (!rc && evb_event_is_request(event))
        rc = evbus_event_set_attr(letter, "dead.request", "yes");
    return rc;
}

/* Writes the letter's type. Only in a pattern group can it be too long; a truncated type keeps its
 * suffixes. An unreadable event has the pattern as its type, with "_" for each character that is
 * invalid in a type. */
static void write_type(char type[EVB_TYPE_MAX + 1], const char *of)
{
    size_t suffixes = evb_dead_suffixes(of), length = strlen(of) - suffixes * SUFFIX;
    size_t most = EVB_TYPE_MAX - (suffixes + 1) * SUFFIX;
    length = length < most ? length : most;
    memcpy(type, of, length);
    for (size_t i = 0; i < length; i++)
        if (evb_type_check(type + i, 1) != 0 && type[i] != '.')
            type[i] = '_';
    while (length > 0 && type[length - 1] == '.')
        length--;
    for (size_t i = 0; i <= suffixes; i++)
        memcpy(type + length + i * SUFFIX, EVB_DEAD_SUFFIX, sizeof EVB_DEAD_SUFFIX);
}

/* The event may itself be a dead letter. What explain() sets only if it applies must not be
 * inherited from it: a retry would go to the first letter's group. Receivers would read none of
 * the attributes if there were too many. */
static int copy_attrs(evbus_event *letter, const evbus_event *event)
{
    static const char *const optional[] = {"dead.pattern", "dead.key", "dead.position",
                                           "dead.source", "dead.request"};
    uint32_t kept = letter->attr_count;
    int rc = evb_event_copy_attrs(letter, event);
    for (uint32_t i = kept; i < letter->attr_count; i++) {
        bool inherited = false;
        for (size_t k = 0; k < EVB_COUNT(optional); k++)
            inherited = inherited || !strcmp(letter->attrs[i].name.ptr, optional[k]);
        if (!inherited && kept < EVB_ATTR_READ_MAX)
            letter->attrs[kept++] = letter->attrs[i];
    }
    letter->attr_count = kept;
    return rc;
}

static evbus_event *letter_of(const evbus_event *event, const struct evb_dead *dead)
{
    char type[EVB_TYPE_MAX + 1];
    write_type(type, event ? event->type.ptr : dead->type);
    struct evb_text data = event && !dead->without_data ? event->data : (struct evb_text){0};
    evbus_event *letter =
        evb_event_make(type, strlen(type), data.ptr, data.length, !event || event->is_json);
    if (!letter)
        return NULL;
    int rc = explain(letter, event, dead);
    if (rc == 0 && event && event->version.length)
        rc = evbus_event_set_version(letter, event->version.ptr);
    if (rc == 0 && event)
        rc = evbus_event_set_cause(letter, event);
    if (rc == 0 && event) /* for a retry; dead.id names the event itself */
        rc = evb_event_set_flow(letter, evb_event_correlation(event), evb_event_cause_id(event));
    if (rc == 0 && event)
        rc = copy_attrs(letter, event);
    if (rc == 0)
        return letter;
    evbus_event_unref(letter);
    return NULL;
}

/* Whether a retry can rebuild the event from its letter alone. */
static bool is_whole(const evbus_event *event, const struct evb_dead *dead)
{
    for (uint32_t i = 0; i < event->attr_count; i++)
        if (!strncmp(event->attrs[i].name.ptr, "dead.", SUFFIX))
            return false;
    return !dead->without_data && event->attr_count <= EVB_ATTR_MAX &&
           event->type.length + SUFFIX <= EVB_TYPE_MAX;
}

int evb_dead_send(struct evbus *bus, const evbus_event *event, const struct evb_dead *dead,
                  evbus_report_fn fn, void *user)
{
    bool keep_original = event ? !is_whole(event, dead) : !strcmp(dead->reason, EVB_DEAD_UNREAD);
    evbus_event *letter = letter_of(event, dead);
    int rc = letter ? evb_dead_store_bury(bus, letter, dead, keep_original, fn, user)
                    : evb_fail_memory();
    evbus_event_unref(letter);
    return rc;
}
