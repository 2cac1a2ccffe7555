/*
 * guard.c - may this request come in?
 *
 * Any page that a browser shows can send requests to 127.0.0.1. Browsers tell the page's origin,
 * which has to be the gateway itself or one that --origin names. A page can also give its own name
 * the address 127.0.0.1; so without tokens, the gateway answers only to names of this machine.
 *
 * A reverse proxy that sends such a name cannot be told from a local program.
 */
#include "guard.h"
#include "../core/signed_token.h"
#include "../streams/client.h"
#include <stdio.h>
#include <string.h>
#include <strings.h>

enum { AUTHORIZATION_MAX = 2047 };

static const char token_is_missing[] =
    "a token is needed: send \"Authorization: Bearer TOKEN\", or add access_token=TOKEN to the URL";

static const char *or_empty(const char *text)
{
    return text ? text : "";
}

static const char *host_of(const char *origin)
{
    const char *host = strstr(origin, "://");
    return host ? host + 3 : origin;
}

static bool is_loopback(const char *host)
{
    char name[ORIGIN_ROOM];
    bool bracket = *host == '[';
    size_t length = strcspn(host + bracket, bracket ? "]" : ":");
    const char *rest = host + bracket + length;
    if (bracket && *rest++ != ']')
        return false;
    snprintf(name, sizeof name, "%.*s", (int)length, host + bracket);
    return (!*rest || *rest == ':') &&
           (strcasecmp(name, "localhost") == 0 || settings_is_loopback(name));
}

static bool is_named(const struct settings *settings, const char *text, bool host_only)
{
    for (int i = 0; i < settings->origin_count; i++) {
        const char *origin = settings->origins[i];
        if (strcmp(origin, "*") == 0 || strcasecmp(host_only ? host_of(origin) : origin, text) == 0)
            return true;
    }
    return false;
}

static bool allows_names(const struct gateway *gateway, const char *host, const char *origin,
                         struct pass *pass)
{
    if (strlen(host) >= ORIGIN_ROOM || strlen(origin) >= ORIGIN_ROOM) {
        snprintf(pass->refusal, sizeof pass->refusal, "the Host or Origin header is too long");
        return false;
    }
    if (origin[0] && is_named(&gateway->settings, origin, false))
        snprintf(pass->origin, sizeof pass->origin, "%s", origin);
    if (!gateway->tokens && !is_loopback(host) && !is_named(&gateway->settings, host, true)) {
        snprintf(pass->refusal, sizeof pass->refusal,
                 "without --tokens, the gateway answers only to names of its own machine: ask for "
                 "127.0.0.1, or start it with --tokens");
        return false;
    }
    if (!origin[0] || pass->origin[0] || strcasecmp(host_of(origin), host) == 0)
        return true;
    snprintf(pass->refusal, sizeof pass->refusal,
             "pages of another origin may not use the gateway: start it with --origin and the URL "
             "of the page, or have your proxy forward the Host header");
    return false;
}

/* Drafts of WebSocket have another name for Origin. If the URL names a host too, a proxy may have
 * used either, so both must pass. */
static bool is_from_here(const struct gateway *gateway, const struct head *head, struct pass *pass)
{
    if (head_count(head, "host") > 1 ||
        head_count(head, "origin") + head_count(head, "sec-websocket-origin") > 1) {
        snprintf(pass->refusal, sizeof pass->refusal,
                 "the Host or Origin header is repeated: send it once");
        return false;
    }

    const char *origin = head_header(head, "origin");
    if (!origin)
        origin = or_empty(head_header(head, "sec-websocket-origin"));
    return allows_names(gateway, or_empty(head_header(head, "host")), origin, pass) &&
           (!head->authority || allows_names(gateway, head->authority, origin, pass));
}

/* From the header, or from the URL, because browsers cannot add headers to WebSocket and event
 * streams. Beside a token in the URL, a very long header is for another recipient, such as a login
 * proxy. "": none. NULL: it is ambiguous. */
static const char *token_of(const struct head *head)
{
    const char *header = head_header(head, "authorization");
    const char *parameter = head_parameter(head, "access_token");
    if (header && (!parameter || strlen(header) <= AUTHORIZATION_MAX) &&
        strncasecmp(header, "Bearer ", 7) == 0)
        return head_count(head, "authorization") > 1 ? NULL : header + 7 + strspn(header + 7, " ");
    return or_empty(parameter);
}

/* NULL, or why the request has no valid token. */
static const char *authenticate(const struct tokens *tokens, const struct head *head,
                                struct access *access)
{
    const char *token = token_of(head);
    if (!token)
        return "the Authorization header is repeated: send it once";
    if (!token[0])
        return token_is_missing;
    return tokens_check(tokens, token, access);
}

static void explain_missing_scope(struct pass *pass, enum scope scope)
{
    if (!access_is_signed(&pass->access))
        snprintf(pass->refusal, sizeof pass->refusal,
                 "the token lacks the scope \"%s\": add it in the file given with --tokens",
                 scope_name(scope));
    else if (scope == SCOPE_HISTORY)
        snprintf(pass->refusal, sizeof pass->refusal,
                 "the token's key lacks the scope \"history\": write sign,history in the file "
                 "given with --tokens");
    else
        snprintf(pass->refusal, sizeof pass->refusal,
                 "a signed token cannot use this route: use a static token with the scope \"%s\"",
                 scope_name(scope));
}

int guard_check(const struct gateway *gateway, const struct head *head, enum scope scope,
                struct pass *pass)
{
    *pass = (struct pass){.access.scopes = SCOPE_ALL};
    bool is_allowed = is_from_here(gateway, head, pass);
    if (scope == SCOPE_NONE)
        return 0;
    if (!is_allowed)
        return 403;
    if (!gateway->tokens)
        return 0;

    const char *why = authenticate(gateway->tokens, head, &pass->access);
    if (why) {
        snprintf(pass->refusal, sizeof pass->refusal, "%s", why);
        pass->is_routine = why == token_is_missing || why == signed_token_expired;
        return 401;
    }
    if (pass->access.scopes & scope)
        return 0;
    explain_missing_scope(pass, scope);
    return 403;
}

const char *guard_pattern(const struct access *access, const char *pattern, char *why, size_t room)
{
    bool is_special = strncmp(pattern, "evbus.", 6) == 0 || strncmp(pattern, "glob:", 5) == 0;
    if (strlen(pattern) > NAME_MOST)
        snprintf(why, room, "the pattern is too long: a type has at most 255 characters");
    else if (is_special && !(access->scopes & SCOPE_ADMIN))
        snprintf(why, room,
                 "patterns with \"glob:\" and the bus's own events need the scope "
                 "\"admin\"");
    else if (!access_covers(access, pattern))
        snprintf(why, room, "the token does not cover %s: ask for a type or pattern that it names",
                 pattern);
    else
        return NULL;
    return why;
}

const char *guard_subscription(const struct access *access, enum topic_kind kind, const char *name,
                               char *why, size_t room)
{
    if (kind != TOPIC_TASK)
        return guard_pattern(access, kind == TOPIC_GENERAL ? "general_updates" : name, why, room);
    if (access_names_task(access, name) || !guard_pattern(access, "task_updates", why, room))
        return NULL;

    if (access_is_signed(access))
        snprintf(why, room, "the token does not cover the task %s: add it to \"tasks\"", name);
    return why;
}

static bool may_go_on(const struct client *client, const struct access *access)
{
    char why[REFUSAL_ROOM];
    for (const struct interest *at = client->interests; at; at = at->next_of_client) {
        if (guard_subscription(access, at->topic->kind, topic_name(at->topic), why, sizeof why))
            return false;
    }
    return access->scopes & SCOPE_READ;
}

const char *guard_replace_token(struct client *client, const char *token)
{
    if (!access_is_signed(&client->access))
        return "only a signed token can be renewed: connect again with the new token";
    if (!token)
        return "the message needs the new \"token\" as a string";

    struct access access = {0};
    const char *why = tokens_check(client->gateway->tokens, token, &access);
    if (!why && !access_is_signed(&access))
        why = "the new token must be signed too";
    if (!why && !may_go_on(client, &access))
        why = "the new token does not cover all subscriptions: unsubscribe first, or connect again";
    if (why)
        refusal_log(&client->gateway->settings, why, NULL, why == signed_token_expired);
    else
        access_set(&client->access, &access);
    access_fini(&access);
    return why;
}

static void recheck_token(struct client *client)
{
    struct access access = {0};
    const char *why = tokens_check(client->gateway->tokens, client->access.token, &access);
    client_close_if_expired(client);
    if (!why && may_go_on(client, &access))
        access_set(&client->access, &access);
    else
        client_close(client, "its token has changed");
    access_fini(&access);
}

void guard_renew(struct gateway *gateway)
{
    struct tokens *tokens = tokens_load(gateway->settings.tokens);
    if (!tokens) {
        fprintf(stderr, "evbus-gateway: the tokens stay as they were: %s\n", evbus_last_error());
        return;
    }

    tokens_free(gateway->tokens);
    gateway->tokens = tokens;
    LIST_EACH(struct client, client, &gateway->clients, link)
        recheck_token(client);
}
