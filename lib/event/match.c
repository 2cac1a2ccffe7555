/*
 * match.c - checks event types and patterns, matches one against the other, writes a pattern in
 * Redis's words. Called from publish and receive (matches), subscribe (check, wire). Any thread.
 */
#include "event/match.h"
#include "base/err.h"
#include "base/way.h"
#include <evbus.h>
#include <stdio.h>
#include <string.h>

#define GLOB_MARK   "glob:"
#define MARK_LENGTH (sizeof GLOB_MARK - 1)
#define MQTT_HINT   "; for MQTT's a/+/b/#, separate the words with dots and write a.*.b.>"

static bool is_glob(const char *pattern, size_t length)
{
    return length >= MARK_LENGTH && memcmp(pattern, GLOB_MARK, MARK_LENGTH) == 0;
}

static bool is_type_byte(char c)
{
    return (c >= '-' && c <= ':') || (c >= 'A' && c <= 'Z') || c == '_' || (c >= 'a' && c <= 'z');
}

static int length_check(const char *what, size_t length)
{
    if (length == 0)
        return evb_fail(EVBUS_EINVAL, "%s is empty", what);
    if (length > EVB_TYPE_MAX)
        return evb_fail(EVBUS_EINVAL, "%s is %zu bytes long, at most %d are allowed", what, length,
                        EVB_TYPE_MAX);
    return 0;
}

static int byte_fail(const char *what, const char *text, size_t at, const char *hint)
{
    unsigned char byte = (unsigned char)text[at];
    char shown[16];

    snprintf(shown, sizeof shown, byte > ' ' && byte < 0x7f ? "'%c'" : "byte 0x%02x", byte);
    return evb_fail(EVBUS_EINVAL, "%s: %s at offset %zu is none of A-Z a-z 0-9 . _ - : /%s", what,
                    shown, at, hint);
}

/* Byte by byte: 0, or what is wrong. */
static int type_check_slowly(const char *type, size_t length)
{
    for (size_t i = 0; i < length; i++) {
        if (!is_type_byte(type[i]))
            return byte_fail("event type", type, i, "");
        if (type[i] == '.' && (i == 0 || type[i - 1] == '.' || i + 1 == length))
            return evb_fail(EVBUS_EINVAL, "event type has an empty word at offset %zu", i);
    }
    return 0;
}

/* Two times eight bytes at once, in any processor's vectors. */
typedef unsigned char bytes __attribute__((vector_size(16)));
typedef uint64_t halves __attribute__((vector_size(16)));

/* All are bytes of a type, and no two dots meet in an eight. */
static inline bool eights_good(const char *first, const char *second)
{
    halves both;
    memcpy(&both, first, 8);
    memcpy((char *)&both + 8, second, 8);
    bytes text = (bytes)both;
    halves dots = (halves)(text == '.');
    halves good = (halves)(((text | 0x20) - 'a' < 26) | (text - '-' <= ':' - '-') | (text == '_'));
    good &= ~(dots & dots << 8);
    return (good[0] & good[1]) == UINT64_MAX;
}

/* Where the next eight begin: with the last of those before, for two dots may meet there. */
static inline const char *behind(const char *eight, const char *last)
{
    return eight + 7 < last ? eight + 7 : last;
}

/* Every new type of an event passes here. Whatever is not good that way is looked at byte by byte.
 */
EVB_NOINLINE int evb_type_check(const char *type, size_t length)
{
    int error = length_check("event type", length);
    if (error)
        return error;
    if (length < 8 || type[0] == '.' || type[length - 1] == '.')
        return type_check_slowly(type, length);
    const char *last = type + length - 8, *first = type, *second = behind(first, last);
    while (eights_good(first, second)) {
        if (second == last)
            return 0;
        first = behind(second, last);
        second = behind(first, last);
    }
    return type_check_slowly(type, length);
}

/* One word of a pattern: 1 if it is a wildcard, 0 if not, or EVBUS_EINVAL. */
static int word_check(const char *pattern, size_t start, size_t end, bool last)
{
    if (start == end)
        return evb_fail(EVBUS_EINVAL, "pattern has an empty word at offset %zu", start);
    if (end - start == 1 && pattern[start] == '*')
        return 1;
    if (end - start == 1 && pattern[start] == '>' && last)
        return 1;
    for (size_t i = start; i < end; i++) {
        if (pattern[i] == '*' || pattern[i] == '>')
            return evb_fail(EVBUS_EINVAL,
                            "pattern: '%c' at offset %zu must be a whole word%s; for a Redis glob "
                            "begin with " GLOB_MARK,
                            pattern[i], i, pattern[i] == '>' ? ", the last one" : "");
        if (!is_type_byte(pattern[i]))
            return byte_fail("pattern", pattern, i,
                             pattern[i] == '+' || pattern[i] == '#' ? MQTT_HINT : "");
    }
    return 0;
}

static int glob_check(const char *glob, size_t length)
{
    int error = length_check("pattern after " GLOB_MARK, length);

    if (error)
        return error;
    for (size_t i = 0; i < length; i++)
        if ((unsigned char)glob[i] < 0x20 || glob[i] == 0x7f)
            return evb_fail(EVBUS_EINVAL, "pattern has a control character, byte 0x%02x",
                            (unsigned char)glob[i]);
    return EVB_PATTERN_GLOB;
}

int evb_pattern_check(const char *pattern, size_t length)
{
    int kind = EVB_PATTERN_EXACT;
    int error;

    if (is_glob(pattern, length))
        return glob_check(pattern + MARK_LENGTH, length - MARK_LENGTH);
    error = length_check("pattern", length);
    if (error)
        return error;
    const char *comma = memchr(pattern, ',', length);
    if (comma)
        return evb_fail(EVBUS_EINVAL,
                        "pattern has a comma at offset %td; give each pattern separately",
                        comma - pattern);
    const char *space = memchr(pattern, ' ', length);
    if (space)
        return evb_fail(
            EVBUS_EINVAL,
            "pattern has a space at offset %td; remove it, or give each pattern separately",
            space - pattern);
    for (size_t start = 0, i = 0; i <= length; i++) {
        if (i < length && pattern[i] != '.')
            continue;
        int wild = word_check(pattern, start, i, i == length);
        if (wild < 0)
            return wild;
        if (wild)
            kind = EVB_PATTERN_WORDS;
        start = i + 1;
    }
    return kind;
}

static bool words_match(const char *pattern, size_t pattern_length, const char *type, size_t length)
{
    size_t p = 0, t = 0;

    while (p < pattern_length && t < length) {
        if (pattern[p] == '>')
            return true;
        if (pattern[p] == '*') {
            if (type[t] == '.')
                return false;
            const char *dot = memchr(type + t, '.', length - t);
            t = dot ? (size_t)(dot - type) : length;
        } else if (pattern[p] == type[t]) {
            t++;
        } else {
            return false;
        }
        p++;
    }
    return p == pattern_length && t == length;
}

bool evb_pattern_matches(const char *pattern, size_t pattern_length, const char *type,
                         size_t length)
{
    bool glob = is_glob(pattern, pattern_length);

    if (glob) {
        pattern += MARK_LENGTH;
        pattern_length -= MARK_LENGTH;
    }
    if (evb_type_is_system(type, length) && !evb_type_is_system(pattern, pattern_length))
        return false;
    if (glob)
        return evb_glob_matches(pattern, pattern_length, type, length);
    return (pattern_length == length && memcmp(pattern, type, length) == 0) ||
           words_match(pattern, pattern_length, type, length);
}

/*
 * A class "[...]" with its bracket at glob[0]: how long it is, and whether it takes c. As Redis has
 * it: a range may stand the wrong way round, its end may be ']', and a missing ']' is forgiven. Its
 * ends are compared as char: where that is signed, bytes above 127 come before all others.
 */
static size_t class_length(const char *glob, size_t length, char c, bool *takes)
{
    size_t i = 1;
    bool negated = i < length && glob[i] == '^';
    bool found = false;

    if (negated)
        i++;
    while (i < length && glob[i] != ']') {
        char low = glob[i], high = low;

        if (low == '\\' && i + 1 < length) {
            low = high = glob[i + 1];
            i += 2;
        } else if (i + 2 < length && glob[i + 1] == '-') {
            high = glob[i + 2];
            i += 3;
        } else {
            i++;
        }
        if (low <= high ? c >= low && c <= high : c >= high && c <= low)
            found = true;
    }
    *takes = found != negated;
    return i < length ? i + 1 : i;
}

/* The length of the piece at glob[0] (not a '*') if it takes c, else 0. */
static size_t piece_taking(const char *glob, size_t length, char c)
{
    bool takes;
    size_t used;

    switch (glob[0]) {
    case '?':
        return 1;
    case '[':
        used = class_length(glob, length, c, &takes);
        return takes ? used : 0;
    case '\\':
        if (length > 1)
            return glob[1] == c ? 2 : 0;
        return c == '\\' ? 1 : 0;
    default:
        return glob[0] == c ? 1 : 0;
    }
}

/* Every piece but '*' takes exactly one byte, so only the last '*' ever has to give back: the work
 * is bounded by the product of the two lengths. */
bool evb_glob_matches(const char *glob, size_t glob_length, const char *text, size_t length)
{
    size_t g = 0, t = 0, star = 0, star_text = 0;
    bool starred = false;

    while (t < length) {
        size_t used;

        if (g < glob_length && glob[g] == '*') {
            if (++g == glob_length)
                return true;
            starred = true;
            star = g;
            star_text = t;
            continue;
        }
        used = g < glob_length ? piece_taking(glob + g, glob_length - g, text[t]) : 0;
        if (used) {
            g += used;
            t++;
        } else if (starred) {
            g = star;
            t = ++star_text;
        } else {
            return false;
        }
    }
    while (g < glob_length && glob[g] == '*')
        g++;
    return g == glob_length;
}

void evb_glob_escape(struct evb_buf *out, const char *text, size_t length)
{
    for (size_t i = 0; i < length; i++) {
        if (strchr("*?[]\\", text[i]))
            evb_buf_char(out, '\\');
        evb_buf_char(out, text[i]);
    }
}

int evb_patterns_check(const char *list)
{
    for (const char *p = list + strspn(list, " "); *p; p += strspn(p, " ")) {
        size_t length = strcspn(p, " ");
        int rc = evb_pattern_check(p, length);
        if (rc < 0)
            return rc;
        p += length;
    }
    return 0;
}

static bool matches_text_of(const char *pattern, const char *other)
{
    other += is_glob(other, strlen(other)) ? MARK_LENGTH : 0;
    return evb_pattern_matches(pattern, strlen(pattern), other, strlen(other));
}

bool evb_patterns_overlap(const char *a, const char *b)
{
    if (is_glob(a, strlen(a)) || is_glob(b, strlen(b)))
        return matches_text_of(a, b) || matches_text_of(b, a);
    while (*a != '>' && *b != '>') {
        size_t a_length = strcspn(a, "."), b_length = strcspn(b, ".");
        if (*a != '*' && *b != '*' && (a_length != b_length || memcmp(a, b, a_length) != 0))
            return false;
        if (!a[a_length] || !b[b_length])
            return a[a_length] == b[b_length];
        a += a_length + 1;
        b += b_length + 1;
    }
    return true;
}

bool evb_patterns_match(const char *list, const char *type, size_t length)
{
    for (const char *p = list + strspn(list, " "); *p; p += strspn(p, " ")) {
        size_t word = strcspn(p, " ");
        if (evb_pattern_matches(p, word, type, length))
            return true;
        p += word;
    }
    return false;
}

/* What all types of a pattern begin with: returns the length of that at *head. */
static size_t literal_head(const char *pattern, const char **head)
{
    bool glob = is_glob(pattern, strlen(pattern));
    *head = pattern + (glob ? MARK_LENGTH : 0);
    return strcspn(*head, glob ? "*?[\\" : "*>");
}

static bool may_overlap(const char *a, const char *b)
{
    const char *a_head, *b_head;
    size_t a_length = literal_head(a, &a_head), b_length = literal_head(b, &b_head);
    if (evb_type_is_system(a_head, a_length) || evb_type_is_system(b_head, b_length))
        return false;
    if ((a_head == a && b_head == b) || !a_head[a_length] || !b_head[b_length])
        return evb_patterns_overlap(a, b);
    return memcmp(a_head, b_head, a_length < b_length ? a_length : b_length) == 0;
}

bool evb_patterns_may_overlap(const char *list, const char *pattern)
{
    char one[MARK_LENGTH + EVB_TYPE_MAX + 1];
    for (const char *p = list + strspn(list, " "); *p; p += strspn(p, " ")) {
        size_t length = strcspn(p, " ");
        snprintf(one, sizeof one, "%.*s", (int)length, p);
        if (may_overlap(one, pattern))
            return true;
        p += length;
    }
    return false;
}

void evb_pattern_wire(struct evb_buf *out, const char *prefix, const char *pattern, size_t length)
{
    bool glob = is_glob(pattern, length);

    if (!glob && !memchr(pattern, '*', length) && !memchr(pattern, '>', length)) {
        evb_buf_text(out, prefix);
        evb_buf_add(out, pattern, length);
        return;
    }
    evb_glob_escape(out, prefix, strlen(prefix));
    if (glob) {
        evb_buf_add(out, pattern + MARK_LENGTH, length - MARK_LENGTH);
        return;
    }
    for (size_t i = 0; i < length; i++)
        evb_buf_char(out, pattern[i] == '>' ? '*' : pattern[i]);
}

int evbus_pattern_matches(const char *pattern, const char *type)
{
    if (!pattern || !type)
        return evb_fail(EVBUS_EINVAL, "evbus_pattern_matches: the pattern or the type is NULL");
    int kind = evb_pattern_check(pattern, strlen(pattern));
    return kind < 0 ? kind : evb_pattern_matches(pattern, strlen(pattern), type, strlen(type));
}
