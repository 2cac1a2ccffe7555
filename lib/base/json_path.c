/* json_path.c - values of JSON text by their path. Each name leads from a container to one of its
 * members, which the next name searches. Called on any thread that reads an event's data. */
#include "base/json_path.h"
#include "base/json.h"
#include <stdint.h>
#include <string.h>

#define ESCAPE_MAX 12 /* bytes: a surrogate pair */

/* A name ends at an unescaped dot. */
static const char *name_end(const char *name)
{
    while (*name && *name != '.')
        name += name[0] == '\\' && name[1] ? 2 : 1;
    return name;
}

/* The array index that a name denotes; -1: none. As in RFC 6901 section 4, leading zeros are not
 * allowed. */
static int64_t element_number(const char *name, const char *end)
{
    int64_t number = 0;
    if (name == end || end - name > 10 || (*name == '0' && end - name > 1))
        return -1;
    for (; name < end; name++) {
        if (*name < '0' || *name > '9')
            return -1;
        number = number * 10 + (*name - '0');
    }
    return number;
}

/* The length of the escape sequence or single byte at `p`. */
static size_t escape_length(const char *p)
{
    if (p[0] != '\\')
        return 1;
    if (p[1] != 'u')
        return 2;
    return (p[2] == 'd' || p[2] == 'D') && strchr("89abAB", p[3]) ? ESCAPE_MAX : 6;
}

/* True if the key, which ends at `quote`, equals the name after both are unescaped. */
static bool key_is(const char *key, const char *quote, const char *name, const char *end)
{
    while (key < quote) {
        char bytes[ESCAPE_MAX];
        size_t length = escape_length(key);
        memcpy(bytes, key, length);
        key += length;
        if (length > 1)
            length = evb_json_unescape(bytes, length);
        for (size_t i = 0; i < length; i++, name++) {
            name += end - name > 1 && *name == '\\';
            if (name == end || *name != bytes[i])
                return false;
        }
    }
    return name == end;
}

/* The first byte of the member of the container at `p` that the name picks; NULL: it has none. */
static const char *find_member(const char *p, const char *end, const char *name,
                               const char *behind_name)
{
    bool object = *p == '{', escaped;
    int64_t left = object ? -1 : element_number(name, behind_name);
    const char *found = NULL, *why;
    if (!object && left < 0)
        return NULL;
    p = evb_json_space(p + 1, end);
    while (*p != '}' && *p != ']') {
        if (object) {
            const char *key = p + 1, *quote = evb_json_string(key, end, &escaped, &why);
            p = evb_json_space(evb_json_space(quote + 1, end) + 1, end); /* after the colon */
            if (key_is(key, quote, name, behind_name))
                found = p;
        } else if (left-- == 0) {
            return p;
        }
        p = evb_json_space(evb_json_skip(p, end, &why), end);
        if (*p == ',')
            p = evb_json_space(p + 1, end);
    }
    return found;
}

const char *evb_json_find(const char *text, size_t length, const char *path, size_t *value_length)
{
    const char *end = text + length, *p = evb_json_space(text, end), *why;
    for (bool last = false; !last;) {
        const char *behind = name_end(path);
        if (*p != '{' && *p != '[')
            return NULL;
        p = find_member(p, end, path, behind);
        if (!p)
            return NULL;
        last = !*behind;
        path = behind + 1;
    }
    *value_length = (size_t)(evb_json_skip(p, end, &why) - p);
    return p;
}
