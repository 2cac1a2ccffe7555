/*
 * guard.h - may this request come in? Looks at its token, at the page it comes from and at the name
 * by which it calls the gateway. Loop only.
 */
#ifndef GATEWAY_GUARD_H
#define GATEWAY_GUARD_H
#include "../core/gateway.h"
#include "../streams/hub.h"
#include "refusal_log.h"

enum { ORIGIN_ROOM = 256 };

struct pass {
    struct access access;       /* owned */
    char origin[ORIGIN_ROOM];   /* of another page that may read the answer; "": none */
    char refusal[REFUSAL_ROOM]; /* it quotes nothing of the request */
    bool is_routine;            /* the refusal: the token is missing or has expired */
};

/* 0, or the HTTP status of a refusal. Fills in pass->origin in either case. */
int guard_check(const struct gateway *gateway, const struct head *head, enum scope scope,
                struct pass *pass);
/* NULL: events of this pattern (or type) are allowed; else the reason, in `why`. */
const char *guard_pattern(const struct access *access, const char *pattern, char *why, size_t room);
/* The same for a subscription, whose `name` is a pattern or the id of a task. */
const char *guard_subscription(const struct access *access, enum topic_kind kind, const char *name,
                               char *why, size_t room);
/* Gives a client a new signed token, which may be NULL. Returns NULL, or why the old one stays. */
const char *guard_replace_token(struct client *client, const char *token);
/* Reads the file of tokens again. Clients whose token no longer covers what they get are closed. */
void guard_renew(struct gateway *gateway);

#endif
