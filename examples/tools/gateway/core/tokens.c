/* tokens.c - reads the token file, and looks tokens up in it. */
#include "tokens.h"
#include "../base/map.h"
#include "secret_file.h"
#include "signed_token.h"
#include <evbus.h>
#include <openssl/evp.h>
#include <openssl/sha.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

enum { TOKEN_MIN = 16, DIGEST_ROOM = 45 };

struct token {
    struct map_node node; /* first */
    struct token *next;
    struct access access;
    struct signing_key key; /* with SCOPE_SIGN */
    int line;
    char digest[DIGEST_ROOM]; /* SHA-256, in base64 */
};

struct tokens {
    struct token *first;
    struct map by_digest; /* so that the time of a lookup reveals nothing about a token */
    const struct signing_key *keys;
};

static const struct {
    const char *name;
    enum scope scope, included;
} scopes[] = {{"publish", SCOPE_PUBLISH, SCOPE_NONE},  {"read", SCOPE_READ, SCOPE_NONE},
              {"history", SCOPE_HISTORY, SCOPE_TRACE}, {"metrics", SCOPE_METRICS, SCOPE_NONE},
              {"admin", SCOPE_ADMIN, SCOPE_METRICS},   {"sign", SCOPE_SIGN, SCOPE_READ}};

enum { SCOPES = sizeof scopes / sizeof scopes[0] };

const char *scope_name(enum scope scope)
{
    for (size_t i = 0; i < SCOPES; i++)
        if (scopes[i].scope == scope || scopes[i].included == scope)
            return scopes[i].name;
    return "none";
}

struct reader {
    struct tokens *tokens;
    const char *path;
    int line;
    int word;   /* the number of the last word that was read */
    char *rest; /* of the line */
};

static __attribute__((format(printf, 2, 3))) int refuse(const struct reader *reader,
                                                        const char *format, ...)
{
    char why[256];
    va_list values;
    va_start(values, format);
    vsnprintf(why, sizeof why, format, values);
    va_end(values);
    return secret_file_fail(reader->path, ", line %d: %s", reader->line, why);
}

/* A long word may be a token. */
static const char *shown(const char *word)
{
    return strlen(word) < TOKEN_MIN ? word : "...";
}

static size_t separator_at(const char *text, bool splits_at_commas)
{
    return splits_at_commas && *text == ',' ? 1 : evb_blank_at(text);
}

/* Returns the next word, which is empty at the end of the line. If `has_comma` is not NULL, commas
 * also end the word, and it reports whether one follows. */
static char *next_word(struct reader *reader, bool *has_comma)
{
    char *word = reader->rest, *end = word;
    while (*end && !separator_at(end, has_comma))
        end++;
    reader->rest = end;
    for (size_t step; (step = separator_at(reader->rest, has_comma)) > 0;)
        reader->rest += step;
    if (has_comma)
        *has_comma = memchr(end, ',', (size_t)(reader->rest - end));
    *end = '\0';
    reader->word++;
    return word;
}

static enum scope find_scope(const char *word)
{
    for (size_t i = 0; i < SCOPES; i++)
        if (strcasecmp(scopes[i].name, word) == 0)
            return scopes[i].scope;
    return SCOPE_NONE;
}

static int read_scopes(struct reader *reader, struct access *access)
{
    for (bool has_more = true; has_more;) {
        const char *word = next_word(reader, &has_more);
        if (!find_scope(word))
            return refuse(reader,
                          "\"%s\" is no scope: after the token, write one or more of "
                          "publish,read,history,metrics,admin,sign, then a space and the types",
                          shown(word));
        access->scopes |= find_scope(word);
    }
    if ((access->scopes & SCOPE_SIGN) && (access->scopes & ~(SCOPE_SIGN | SIGNED_SCOPES)))
        return refuse(reader, "signed tokens can only read: write sign or sign,history");

    for (size_t i = 0; i < SCOPES; i++)
        if (access->scopes & scopes[i].scope)
            access->scopes |= scopes[i].included;
    return 0;
}

/* Removes a pair of quotes in place. */
static char *unquote(char *word)
{
    size_t length = strlen(word);
    if (length < 2 || !strchr("'\"", *word) || word[length - 1] != *word)
        return word;
    word[length - 1] = '\0';
    return word + 1;
}

static int check_pattern(const struct reader *reader, const char *pattern, bool is_quoted)
{
    /* Files for release 0.3.0 may have "metrics" as a type, and those for 0.11.0 "sign". */
    if (!is_quoted && (find_scope(pattern) & ~(SCOPE_METRICS | SCOPE_SIGN)))
        return refuse(reader,
                      "\"%s\" is a scope among the types: join scopes with commas, or write '%s' "
                      "for a type of that name",
                      pattern, pattern);
    if (!is_quoted && (*pattern == '-' || strncmp(pattern, "//", 2) == 0))
        return refuse(reader,
                      "\"%s\" looks like a comment or an exclusion: begin a comment with #, or put "
                      "a type of that name in quotes",
                      shown(pattern));
    if (!pattern_can_be_granted(pattern))
        return refuse(reader,
                      "word %d (\"%s\") is not a type or pattern such as order.created, order.* or "
                      "order.>; a comment begins with a space and #",
                      reader->word, shown(pattern));
    return 0;
}

/* `to` is zeroed, and has room for the rest of the line and two NULs. */
static int read_patterns(struct reader *reader, char *to)
{
    for (bool has_comma; *reader->rest;) {
        char *word = next_word(reader, &has_comma), *pattern = unquote(word);
        int error = check_pattern(reader, pattern, pattern != word);
        if (error)
            return error;
        to = stpcpy(to, pattern) + 1;
    }
    return 0;
}

static bool is_within(const struct access *one, const struct access *other)
{
    for (const char *at = one->patterns ? one->patterns : ">\0"; *at; at += strlen(at) + 1)
        if (!access_covers(other, at))
            return false;
    return (one->scopes & ~other->scopes) == 0;
}

static int check_repeated(const struct reader *reader, const struct token *token,
                          const struct token *other)
{
    if (is_within(&token->access, &other->access) && is_within(&other->access, &token->access))
        return 0;
    return refuse(reader, "line %d grants something else to the same token: keep one line",
                  other->line);
}

static bool make_digest(const char *text, char digest[DIGEST_ROOM])
{
    unsigned char bytes[SHA256_DIGEST_LENGTH];
    return SHA256((const unsigned char *)text, strlen(text), bytes) &&
           EVP_EncodeBlock((unsigned char *)digest, bytes, sizeof bytes) > 0;
}

static int add_key(const struct reader *reader, struct token *token)
{
    if (strlen(token->access.token) < SIGNING_KEY_MIN)
        return refuse(reader, "a key needs %d characters or more: try \"openssl rand -hex 32\"",
                      SIGNING_KEY_MIN);

    token->key = (struct signing_key){reader->tokens->keys, &token->access};
    reader->tokens->keys = &token->key;
    return 0;
}

static int index_token(const struct reader *reader, struct token *token)
{
    struct map *map = &reader->tokens->by_digest;
    if (!make_digest(token->access.token, token->digest))
        return refuse(reader, "OpenSSL cannot compute SHA-256: check its configuration");

    const struct token *other = (struct token *)map_find(map, token->digest);
    if (other)
        return check_repeated(reader, token, other);
    if (map_add(map, &token->node, token->digest) != 0)
        return refuse(reader, "out of memory");
    return token->access.scopes & SCOPE_SIGN ? add_key(reader, token) : 0;
}

/* Release 0.2.0 read a comment as types, and so did not let its token cover all. The comment is not
 * quoted, because it may contain a token. */
static void warn_of_comment(const struct reader *reader)
{
    fprintf(stderr,
            "evbus-gateway: warning: %s, line %d: the token covers all types, because the words "
            "after # are a comment; write its types before the #, or > for all\n",
            reader->path, reader->line);
}

static int read_line(char *line, int number, void *user)
{
    struct reader *reader = user;
    size_t whole = strlen(line);
    *reader = (struct reader){reader->tokens, reader->path, number, 0, evb_line_uncomment(line)};
    bool has_comment = strlen(reader->rest) < whole;
    const char *text = next_word(reader, NULL);
    if (strlen(text) < TOKEN_MIN)
        return refuse(reader, "a token needs %d characters or more: try \"openssl rand -hex 32\"",
                      TOKEN_MIN);

    struct token *token = calloc(1, sizeof *token);
    if (!token)
        return refuse(reader, "out of memory");
    token->next = reader->tokens->first;
    reader->tokens->first = token;
    token->line = number;
    char *patterns = access_init(&token->access, text, strlen(reader->rest) + 2);
    if (!patterns)
        return refuse(reader, "out of memory");

    int error = read_scopes(reader, &token->access);
    if (!error)
        error = read_patterns(reader, patterns);
    token->access.patterns = *patterns ? patterns : NULL;
    if (!error && has_comment && !*patterns)
        warn_of_comment(reader);
    return error ? error : index_token(reader, token);
}

struct tokens *tokens_load(const char *path)
{
    struct reader reader = {.tokens = calloc(1, sizeof *reader.tokens), .path = path};
    if (!reader.tokens) {
        evbus_set_error(EVBUS_ENOMEM, "out of memory");
        return NULL;
    }
    int error = secret_file_read(path, read_line, &reader);
    if (!error && !reader.tokens->first)
        error = secret_file_fail(path,
                                 ": there is no token: write lines \"TOKEN SCOPE,... PATTERN...\"");
    if (error) {
        tokens_free(reader.tokens);
        return NULL;
    }
    return reader.tokens;
}

void tokens_free(struct tokens *tokens)
{
    if (!tokens)
        return;
    for (struct token *token = tokens->first, *next; token; token = next) {
        next = token->next;
        access_fini(&token->access);
        free(token);
    }
    map_fini(&tokens->by_digest);
    free(tokens);
}

const char *tokens_check(const struct tokens *tokens, const char *text, struct access *access)
{
    char digest[DIGEST_ROOM];
    if (!make_digest(text, digest))
        return "out of memory";

    const struct token *found = (struct token *)map_find(&tokens->by_digest, digest);
    if (found && (found->access.scopes & SCOPE_SIGN))
        return "this is a key: keep it on your server, and send a token that is signed with it";
    if (found) {
        access_set(access, &found->access);
        return NULL;
    }

    if (!signed_token_has_three_parts(text))
        return "the token is not known: look into the file given with --tokens";
    if (!tokens->keys)
        return "the token is not known, and the file given with --tokens has no line \"KEY sign\" "
               "to check a signature";
    return signed_token_check(text, tokens->keys, access_clock_ms(), access);
}
