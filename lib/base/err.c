/* err.c - the thread's last error and the table of codes. Any thread. */
#include "base/err.h"
#include "base/platform.h"
#include "base/secret.h"
#include <errno.h>
#include <evbus.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

static _Thread_local struct evb_failure last;
static _Thread_local struct {
    const void *call; /* NULL: there is none */
    char text[sizeof last.text];
} given_reason;

static const struct {
    int code;
    const char *word, *text;
} names[] = {
    {EVBUS_OK, "none", "no error"},
    {EVBUS_ENOMEM, "memory", "out of memory"},
    {EVBUS_EINVAL, "invalid", "invalid argument"},
    {EVBUS_ETIMEDOUT, "timeout", "timed out"},
    {EVBUS_EAWAY, "away", "Redis is unreachable"},
    {EVBUS_EFULL, "full", "no room in the outbox, a backlog or another limited buffer"},
    {EVBUS_ETOOBIG, "too_big", "too big"},
    {EVBUS_ECLOSED, "closed", "closed"},
    {EVBUS_ENOENT, "not_found", "not found"},
    {EVBUS_EPARSE, "malformed", "malformed data"},
    {EVBUS_ETLS, "tls", "TLS failed"},
    {EVBUS_EAUTH, "auth", "authentication refused"},
    {EVBUS_EDENIED, "denied", "permission denied by Redis"},
    {EVBUS_ENOTSUP, "unsupported", "not supported"},
    {EVBUS_EDEADLK, "deadlock", "would deadlock"},
    {EVBUS_EFORK, "fork", "belongs to the parent process"},
    {EVBUS_ENORESPONDER, "no_responder", "no responder"},
    {EVBUS_EREMOTE, "refused", "refused by the responder"},
    {EVBUS_ESYS, "io", "system call failed"},
    {EVBUS_EPARTIAL, "partial", "a full receiver has missed the event"},
};

static void mark_new(void)
{
    if (!last.is_new)
        given_reason.call = NULL;
    last.is_new = true;
}

__attribute__((format(printf, 2, 0))) static void set_last(int code, const char *format,
                                                           va_list args)
{
    vsnprintf(last.text, sizeof last.text, format, args);
    evb_secret_mask_message(last.text);
    last.code = code;
    last.missing = 0;
    mark_new();
    evb_fail_by_obstacle(EVBUS_OBSTACLE_NONE, 0);
}

int evb_fail(int code, const char *format, ...)
{
    va_list args;
    va_start(args, format);
    set_last(code, format, args);
    va_end(args);
    return code;
}

int evb_fail_memory(void)
{
    return evb_fail(EVBUS_ENOMEM, "out of memory");
}

int evb_fail_errno(const char *what)
{
    return evb_fail(EVBUS_ESYS, "%s: %s", what, evb_errno_text(errno));
}

void evb_fail_by_obstacle(int kind, int64_t id)
{
    last.obstacle = kind;
    last.obstacle_id = id;
}

int evbus_last_obstacle(int64_t *id)
{
    if (id)
        *id = last.obstacle_id;
    return last.obstacle;
}

const char *evb_errno_text(int number)
{
    return evb_platform_error_text(number);
}

void *evb_none(int missing)
{
    last.missing |= missing;
    return NULL;
}

void evb_none_forget(void)
{
    last.missing = 0;
}

int evb_fail_null(int missing, const char *format, ...)
{
    va_list args;
    va_start(args, format);
    if (last.missing & missing)
        last.code = EVBUS_EINVAL;
    else
        set_last(EVBUS_EINVAL, format, args);
    va_end(args);
    mark_new();
    return EVBUS_EINVAL;
}

bool *evb_failure_flag(void)
{
    return &last.is_new;
}

void evb_failure_set_reason(const void *call, const char *reason)
{
    mark_new();
    given_reason.call = call;
    snprintf(given_reason.text, sizeof given_reason.text, "%s", reason);
}

const char *evb_failure_reason(const void *call)
{
    return last.is_new && given_reason.call == call ? given_reason.text : NULL;
}

struct evb_failure evb_failure_keep(void)
{
    return last;
}

void evb_failure_restore(const struct evb_failure *kept)
{
    last = *kept;
}

const char *evb_error_word(int error)
{
    for (size_t i = 0; i < sizeof names / sizeof names[0]; i++)
        if (names[i].code == error)
            return names[i].word;
    return "other";
}

const char *evbus_strerror(int error)
{
    for (size_t i = 0; i < sizeof names / sizeof names[0]; i++)
        if (names[i].code == error)
            return names[i].text;
    return "unknown error";
}

const char *evbus_last_error(void)
{
    return last.text;
}

int evbus_last_code(void)
{
    return last.code;
}

int evbus_set_error(int code, const char *message)
{
    if (code >= 0 || !message)
        return evb_fail(EVBUS_EINVAL, "evbus_set_error: needs a negative code and a message");
    struct evb_failure failure = {.code = code}; /* a copy: `message` may point into `last` */
    snprintf(failure.text, sizeof failure.text, "%s", message);
    failure.is_new = last.is_new;
    last = failure;
    mark_new();
    return code;
}
