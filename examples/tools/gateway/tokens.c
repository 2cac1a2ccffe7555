/* tokens.c - the file of tokens, and whether a pattern lies within another one. */
#include "tokens.h"
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { TOKEN_LEAST = 16, LINE_ROOM = 4096 };

struct token {
    struct token *next;
    struct access access;
    size_t length;
    char *patterns; /* owned */
    char text[];
};

struct tokens {
    struct token *first;
    struct tokens *previous; /* owned */
};

static const struct {
    const char *name;
    enum scope scope;
} scopes[] = {{"publish", SCOPE_PUBLISH},
              {"read", SCOPE_READ},
              {"history", SCOPE_HISTORY},
              {"admin", SCOPE_ADMIN}};

enum { SCOPES = sizeof scopes / sizeof scopes[0] };

const char *scope_name(enum scope scope)
{
    for (size_t i = 0; i < SCOPES; i++)
        if (scopes[i].scope == scope)
            return scopes[i].name;
    return "none";
}

/* ---- patterns ---- */

/* The length of the word at `at`, without its dot. */
static size_t word_at(const char *at)
{
    return strcspn(at, ".");
}

bool pattern_covers(const char *allowed, const char *wanted)
{
    if (strncmp(wanted, "glob:", 5) == 0)
        return strcmp(allowed, ">") == 0;
    while (*allowed && *wanted) {
        size_t a = word_at(allowed), w = word_at(wanted);
        if (a == 1 && *allowed == '>')
            return true;
        if (w == 1 && *wanted == '>')
            return false;
        if (!(a == 1 && *allowed == '*') && (a != w || memcmp(allowed, wanted, a) != 0))
            return false;
        allowed += a + (allowed[a] == '.');
        wanted += w + (wanted[w] == '.');
    }
    return !*allowed && !*wanted;
}

bool access_covers(const struct access *access, const char *pattern)
{
    for (const char *at = access->patterns; at && *at; at += strlen(at) + 1)
        if (pattern_covers(at, pattern))
            return true;
    return !access->patterns;
}

/* ---- the file ---- */

/* SCOPE_* bits, or 0 with the bad word in *bad. */
static unsigned parse_scopes(char *text, const char **bad)
{
    unsigned bits = 0;
    char *rest = text;
    for (char *word; (word = strsep(&rest, ",")) != NULL;) {
        size_t i = 0;
        while (i < SCOPES && strcmp(scopes[i].name, word) != 0)
            i++;
        *bad = word;
        if (i == SCOPES)
            return 0;
        bits |= scopes[i].scope;
    }
    return bits;
}

/* The rest of the line: words, each with a NUL, and one more NUL. NULL: no memory. */
static char *parse_patterns(char *rest)
{
    char *all = calloc(1, strlen(rest) + 2), *to = all;
    for (char *word; all && (word = strsep(&rest, " \t\r\n")) != NULL;)
        if (*word)
            to = stpcpy(to, word) + 1;
    return all;
}

/* A line that is not blank. False: `error` says why. */
static bool add_line(struct tokens *tokens, char *line, char *error, size_t room)
{
    const char *bad = "";
    char *text = strsep(&line, " \t\r\n"), *words = NULL;
    while (line && *line && strchr(" \t\r\n", *line))
        line++;
    words = line ? strsep(&line, " \t\r\n") : NULL;
    if (strlen(text) < TOKEN_LEAST) {
        snprintf(error, room, "a token needs %d characters or more: try \"openssl rand -hex 32\"",
                 TOKEN_LEAST);
        return false;
    }
    unsigned bits = words && *words ? parse_scopes(words, &bad) : 0;
    if (!bits) {
        snprintf(error, room,
                 "\"%s\" is no scope: behind the token stand one or more of "
                 "publish,read,history,admin",
                 strlen(bad) < TOKEN_LEAST ? bad : "..."); /* a long word may be a token */
        return false;
    }
    struct token *token = calloc(1, sizeof *token + strlen(text) + 1);
    char *patterns = token && line ? parse_patterns(line) : NULL;
    if (!token || (line && !patterns)) {
        free(token);
        snprintf(error, room, "out of memory");
        return false;
    }
    token->length = strlen(text);
    strcpy(token->text, text);
    token->patterns = patterns;
    token->access = (struct access){bits, patterns && *patterns ? patterns : NULL, token->text};
    token->next = tokens->first;
    tokens->first = token;
    return true;
}

struct tokens *tokens_load(const char *path, struct tokens *previous, char *error, size_t room)
{
    char line[LINE_ROOM], why[200];
    int number = 0;
    struct tokens *tokens = calloc(1, sizeof *tokens);
    FILE *file = tokens ? fopen(path, "re") : NULL;
    if (!file) {
        snprintf(error, room, "%s: %s", path, strerror(errno));
        free(tokens);
        return NULL;
    }
    why[0] = '\0';
    while (!why[0] && fgets(line, sizeof line, file)) {
        char *text = line + strspn(line, " \t\r\n");
        number++;
        if (*text && *text != '#')
            add_line(tokens, text, why, sizeof why);
    }
    explicit_bzero(line, sizeof line);
    fclose(file);
    if (!why[0] && !tokens->first)
        snprintf(why, sizeof why, "there is no token: write lines \"TOKEN SCOPE,... PATTERN...\"");
    if (!why[0]) {
        tokens->previous = previous;
        return tokens;
    }
    snprintf(error, room, "%s, line %d: %s", path, number, why);
    tokens_free(tokens);
    return NULL;
}

void tokens_free(struct tokens *tokens)
{
    if (tokens && tokens->previous)
        tokens_free(tokens->previous);
    for (struct token *token = tokens ? tokens->first : NULL, *next; token; token = next) {
        next = token->next;
        explicit_bzero(token->text, token->length);
        free(token->patterns);
        free(token);
    }
    free(tokens);
}

/* Takes the same time wherever the first difference is. */
static bool is_same(const struct token *token, const char *text, size_t length)
{
    unsigned char differs = token->length != length;
    for (size_t i = 0; i < token->length; i++)
        differs |= (unsigned char)(token->text[i] ^ text[length ? i % length : 0]);
    return !differs;
}

bool tokens_find(const struct tokens *tokens, const char *text, struct access *access)
{
    const struct token *found = NULL;
    for (const struct token *token = tokens->first; token; token = token->next)
        if (is_same(token, text, strlen(text)))
            found = token;
    if (found)
        *access = found->access;
    return found;
}
