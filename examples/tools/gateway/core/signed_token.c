/*
 * signed_token.c - every check of a signed token: its format, header, signature and claims, in that
 * order. Nothing in a token selects the algorithm or the key (RFC 8725, sections 3.1 and 3.10).
 */
#include "signed_token.h"
#include <assert.h>
#include <jansson.h>
#include <openssl/crypto.h>
#include <openssl/evp.h>
#include <openssl/hmac.h>
#include <openssl/sha.h>
#include <stdio.h>
#include <string.h>

#define BASE64URL "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_"

enum { NBF_LEEWAY_MS = 60000 };
static const double exp_max = 1e11; /* the year 5138 in seconds, or 1973 in milliseconds */

const char signed_token_expired[] =
    "the token has expired: get a new one, or check \"exp\" and the servers' clocks";

struct part {
    unsigned char bytes[SIGNED_TOKEN_MAX];
    size_t length;
};

/* Decodes base64url up to the next dot. OpenSSL's decoder ignores the unused bits of the last
 * character, which would give each signature four spellings. */
static bool decode(const char *text, struct part *part)
{
    static const char alphabet[] = BASE64URL;
    unsigned bits = 0, bit_count = 0;
    assert(strlen(text) <= sizeof part->bytes);

    for (part->length = 0; *text && *text != '.'; text++) {
        bits = bits << 6 | (unsigned)(strchr(alphabet, *text) - alphabet);
        bit_count += 6;
        if (bit_count >= 8) {
            bit_count -= 8;
            part->bytes[part->length++] = (unsigned char)(bits >> bit_count);
            bits &= (1U << bit_count) - 1;
        }
    }
    return bit_count < 6 && bits == 0;
}

/* jansson accepts only UTF-8 (RFC 8725, section 3.7), and no NUL that would cut a string short. */
static json_t *decode_json(const char *text)
{
    struct part part;
    if (!decode(text, &part))
        return NULL;
    return json_loadb((const char *)part.bytes, part.length, JSON_REJECT_DUPLICATES, NULL);
}

static bool is_string(const json_t *value, const char *text)
{
    return json_is_string(value) && strcmp(json_string_value(value), text) == 0;
}

static const char *check_format(const char *text)
{
    if (strlen(text) > SIGNED_TOKEN_MAX)
        return "the token is too long: the maximum length is 8000 characters";
    if (!signed_token_has_three_parts(text) || text[strspn(text, BASE64URL ".")])
        return "the token's header, claims and signature must be in base64url, without padding, "
               "quotes or spaces";
    return NULL;
}

static const char *check_header(const char *text)
{
    const char *why = NULL;
    json_t *header = decode_json(text);
    if (!is_string(json_object_get(header, "alg"), "HS256"))
        why = "the token is neither in the file given with --tokens nor signed with HS256";
    else if (json_object_get(header, "crit"))
        why = "the token's header has \"crit\", but the gateway supports no extensions: omit it";
    json_decref(header);
    return why;
}

/* The key that has signed it, or NULL. */
static const struct access *find_key(const char *text, const struct signing_key *keys)
{
    unsigned char expected[SHA256_DIGEST_LENGTH];
    const char *dot = strrchr(text, '.');
    struct part signature;
    if (!decode(dot + 1, &signature) || signature.length != sizeof expected)
        return NULL;

    for (const struct signing_key *key = keys; key; key = key->next) {
        const char *secret = key->access->token;
        if (HMAC(EVP_sha256(), secret, (int)strlen(secret), (const unsigned char *)text,
                 (size_t)(dot - text), expected, NULL) &&
            CRYPTO_memcmp(signature.bytes, expected, sizeof expected) == 0)
            return key->access;
    }
    return NULL;
}

/* NULL if it is absent or null, which is how Go writes an empty slice. */
static const json_t *optional_claim(const json_t *claims, const char *name)
{
    const json_t *claim = json_object_get(claims, name);
    return json_is_null(claim) ? NULL : claim;
}

static double milliseconds_of(const json_t *seconds)
{
    return json_number_value(seconds) * 1000;
}

static const char *check_times(const json_t *claims, int64_t time_ms)
{
    const json_t *end = json_object_get(claims, "exp"), *start = optional_claim(claims, "nbf");
    if (!json_is_number(end))
        return "the token needs \"exp\": its expiry as a number of seconds since 1970";
    if (json_number_value(end) > exp_max)
        return "the token's \"exp\" is too large: give seconds since 1970, not milliseconds";
    if (milliseconds_of(end) < (double)(time_ms + 1))
        return signed_token_expired;

    if (start && !json_is_number(start))
        return "the token's \"nbf\" must be a number of seconds since 1970";
    if (start && milliseconds_of(start) > (double)(time_ms + NBF_LEEWAY_MS))
        return "the token is not valid yet: check \"nbf\" and the servers' clocks";
    return NULL;
}

static const char *check_audience(const json_t *audience)
{
    if (!audience || is_string(audience, "evbus"))
        return NULL;
    for (size_t i = 0; i < json_array_size(audience); i++)
        if (is_string(json_array_get(audience, i), "evbus"))
            return NULL;
    return "the token is for another service: include \"evbus\" in \"aud\", or omit that claim";
}

static const char *check_types(const json_t *types, const struct access *key)
{
    if (types && !json_is_array(types))
        return "the token's \"types\" must be an array, such as [\"user.7\"]";

    for (size_t i = 0; i < json_array_size(types); i++) {
        const char *type = json_string_value(json_array_get(types, i));
        if (!type || !pattern_can_be_granted(type))
            return "the token's \"types\" must be types or patterns, such as user.7 or user.7.>: "
                   "an "
                   "id may contain only A-Z a-z 0-9 _ - : /, so encode other characters";
        if (!access_covers(key, type))
            return "the token's \"types\" exceed those of its key in the file given with --tokens";
    }
    return NULL;
}

static const char *check_tasks(const json_t *tasks, const struct access *key)
{
    if (tasks && !json_is_array(tasks))
        return "the token's \"tasks\" must be an array, such as [\"task-7\"]";
    if (json_array_size(tasks) > 0 && !access_covers(key, "task_updates"))
        return "the token has \"tasks\": add task_updates to its key in the file given with "
               "--tokens";

    for (size_t i = 0; i < json_array_size(tasks); i++) {
        const json_t *id = json_array_get(tasks, i);
        if (!json_is_integer(id) && json_string_length(id) == 0)
            return "the token's \"tasks\" must be non-empty strings or integers";
    }
    return NULL;
}

/* Requiring types or tasks keeps out the application's other tokens (RFC 8725, section 3.12). */
static const char *check_claims(const json_t *claims, const struct access *key, int64_t time_ms)
{
    if (!json_is_object(claims))
        return "the token's claims must be a JSON object without repeated names, NUL characters or "
               "integers beyond 63 bits";

    const json_t *types = optional_claim(claims, "types");
    const json_t *tasks = optional_claim(claims, "tasks");
    const char *why = check_times(claims, time_ms);
    if (!why)
        why = check_audience(json_object_get(claims, "aud"));
    if (!why && !types && !tasks)
        why = "the token needs \"types\" or \"tasks\": \"types\" must be an array, such as "
              "[\"user.7\"]";
    if (!why)
        why = check_types(types, key);
    return why ? why : check_tasks(tasks, key);
}

/* Writes strings and integers into zeroed memory, and returns the first byte after the list. */
static char *write_list(const json_t *array, char *to, const char *end)
{
    for (size_t i = 0; i < json_array_size(array); i++) {
        const json_t *item = json_array_get(array, i);
        size_t room = (size_t)(end - to);
        if (json_is_integer(item))
            to += snprintf(to, room, "%" JSON_INTEGER_FORMAT, json_integer_value(item)) + 1;
        else
            to += snprintf(to, room, "%s", json_string_value(item)) + 1;
        assert(to < end);
    }
    return to + 1;
}

static const char *grant(const char *text, const json_t *claims, const struct access *key,
                         struct access *access)
{
    struct access granted;
    size_t room = strlen(text); /* the lists are shorter than their JSON */
    char *patterns = access_init(&granted, text, room);
    if (!patterns)
        return "out of memory";

    char *tasks = write_list(json_object_get(claims, "types"), patterns, patterns + room);
    write_list(json_object_get(claims, "tasks"), tasks, patterns + room);
    granted.patterns = patterns; /* even if it is empty, because NULL means all types */
    granted.tasks = tasks;
    granted.scopes = key->scopes & SIGNED_SCOPES;
    granted.expires_ms = (int64_t)milliseconds_of(json_object_get(claims, "exp"));

    access_set(access, &granted);
    access_fini(&granted);
    return NULL;
}

bool signed_token_has_three_parts(const char *text)
{
    int dots = 0;
    for (; *text; text++)
        dots += *text == '.';
    return dots == 2;
}

const char *signed_token_check(const char *text, const struct signing_key *keys, int64_t time_ms,
                               struct access *access)
{
    const char *why = check_format(text);
    if (!why)
        why = check_header(text);
    if (why)
        return why;

    const struct access *key = find_key(text, keys);
    if (!key)
        return "the token's signature matches no key in the file given with --tokens: sign with "
               "the key as text, without decoding it or adding a line break";

    json_t *claims = decode_json(strchr(text, '.') + 1);
    why = check_claims(claims, key, time_ms);
    if (!why)
        why = grant(text, claims, key, access);
    json_decref(claims);
    return why;
}
