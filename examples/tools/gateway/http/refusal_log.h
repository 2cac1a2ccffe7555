/*
 * refusal_log.h - logs why tokens and origins are refused, because browsers hide such a response
 * from the page. Loop only.
 */
#ifndef GATEWAY_REFUSAL_LOG_H
#define GATEWAY_REFUSAL_LOG_H
#include "../core/settings.h"

enum { REFUSAL_ROOM = 512 };

/* Logs each reason at most once a minute. `reason` must contain no text from the client, which
 * could be a token. `origin` is the request's Origin header, or NULL. A routine refusal, which
 * correct applications cause too, is logged only at log.level=debug. */
void refusal_log(const struct settings *settings, const char *reason, const char *origin,
                 bool is_routine);

#endif
