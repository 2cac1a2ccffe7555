/* secret.c - see secret.h. */
#include "base/secret.h"
#include "base/ascii.h"
#include <string.h>
#include <unistd.h>

enum { MASK_LENGTH = 4 };

struct span {
    size_t start, end; /* equal: there is no secret */
};

/* `mark` is in lower case. The offset after its first occurrence; `length`: there is none. */
static size_t find_after(const char *text, size_t length, const char *mark)
{
    for (size_t at = 0; at < length; at++) {
        size_t same = 0;
        while (mark[same] && at + same < length && evb_ascii_lower(text[at + same]) == mark[same])
            same++;
        if (!mark[same])
            return at + same;
    }
    return length;
}

/* `login`: where a user or password would begin. It ends at the last '@'. A parameter's value runs
 * to the end of the text, because people forget to escape '&' and '@'. */
static struct span find_span(const char *text, size_t length, size_t login)
{
    static const char *const marks[] = {"password=", "pass_word=", "pwd=", "private key-"};
    struct span span = {length, length};

    for (size_t at = login + 1; at < length; at++)
        if (text[at] == '@')
            span = (struct span){login, at};
    for (size_t i = 0; i < sizeof marks / sizeof marks[0]; i++) {
        size_t value = find_after(text, length, marks[i]);
        if (value < length)
            span.end = length;
        if (value < span.start)
            span.start = value;
    }
    return span;
}

static struct span find_in_text(const char *text, size_t length)
{
    return find_span(text, length, find_after(text, length, "://"));
}

static struct span find_in_value(const char *value)
{
    size_t length = strlen(value), first = strcspn(value, ":/");
    bool has_bare_login = value[first] == ':' && strncmp(value + first, "://", 3) != 0;

    return has_bare_login ? find_span(value, length, first + 1) : find_in_text(value, length);
}

/* The logins with which the library's own messages explain the syntax of a URL. */
static bool is_placeholder(const char *text, size_t length)
{
    static const char *const logins[] = {"user:password", ":password", "user:"};

    for (size_t i = 0; i < sizeof logins / sizeof logins[0]; i++)
        if (strlen(logins[i]) == length && memcmp(text, logins[i], length) == 0)
            return true;
    return false;
}

/* Returns the word's new length. The rest of the message moves up. */
static size_t mask_word(char *word, size_t length)
{
    size_t without_punctuation = length;
    while (without_punctuation > 0 && strchr("\"').,:;", word[without_punctuation - 1]))
        without_punctuation--;
    struct span span = find_in_text(word, without_punctuation);
    size_t hidden = span.end - span.start, stars = hidden < MASK_LENGTH ? hidden : MASK_LENGTH;

    if (hidden == 0 || is_placeholder(word + span.start, hidden))
        return length;
    memset(word + span.start, '*', hidden);
    memmove(word + span.start + stars, word + span.end, strlen(word + span.end) + 1);
    return length - (hidden - stars);
}

const char *evb_secret_find(const char *text, size_t length)
{
    struct span span = find_in_text(text, length);

    return span.start < span.end ? text + span.start : NULL;
}

void evb_secret_mask_message(char *message)
{
    /* A shortcut, because a full outbox makes a message for each publish call. */
    if (!strchr(message, '@') && !strstr(message, "d=") && !strstr(message, "D="))
        return;
    for (char *word = message; *word; word += strspn(word, " "))
        word += mask_word(word, strcspn(word, " "));
}

bool evb_secret_is_in_value(const char *value)
{
    struct span span = find_in_value(value);

    return span.start < span.end;
}

void evb_secret_mask_value(char *value)
{
    struct span span = find_in_value(value);

    memset(value + span.start, '*', span.end - span.start);
}

bool evb_secret_is_in_path(const char *path)
{
    return evb_secret_is_in_value(path) && access(path, F_OK) != 0;
}
