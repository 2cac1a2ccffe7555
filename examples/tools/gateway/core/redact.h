/*
 * redact.h - keeps the library's messages from the holders of signed tokens, who are an
 * application's end users. Those messages can name servers, ACL rules and other users' types.
 * So can dead letters, which also have the data of a failed job. Loop only.
 */
#ifndef GATEWAY_REDACT_H
#define GATEWAY_REDACT_H
#include "access.h"
#include <evbus.h>
#include <string.h>

/* Returns `message`, which belongs to the code `error`, or logs it and returns a constant. */
const char *redact_error(const struct access *access, int error, const char *message);
/* The data of evbus.gap for a signed token. The caller frees it. NULL: no memory. */
char *redact_gap(const struct access *access, const char *json);

/* Whether it is a dead letter, which no signed token receives. The type alone does not decide:
 * game.player.dead is an ordinary event. */
static inline bool redact_is_private(const evbus_event *event)
{
    const char *suffix = strrchr(evbus_event_type(event), '.');
    return suffix && strcmp(suffix, ".dead") == 0 && evbus_event_attr(event, "dead.group");
}

#endif
