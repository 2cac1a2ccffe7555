/* url.c - takes a Redis URL apart. Called by config.c, on the caller's thread. */
#include "config/url.h"
#include "base/alloc.h"
#include "base/ascii.h"
#include "base/buf.h"
#include "base/err.h"
#include "base/list.h"
#include "base/platform.h"
#include "config/option.h"
#include <evbus.h>
#include <stddef.h>
#include <string.h>

#define MASK   "****"
#define MEMORY "memory://"

enum place { HOST, SOCKET, SENTINELS, CLUSTER };

struct scheme {
    const char *mark;
    enum place place;
    bool tls;
};

static const struct scheme schemes[] = {
    {"redis://", HOST, false},
    {"rediss://", HOST, true},
    {"unix://", SOCKET, false},
    {"redis-sentinel://", SENTINELS, false},
    {"redis+sentinel://", SENTINELS, false},
    {"rediss-sentinel://", SENTINELS, true},
    {"rediss+sentinel://", SENTINELS, true},
    {"redis-cluster://", CLUSTER, false},
    {"redis+cluster://", CLUSTER, false},
    {"rediss-cluster://", CLUSTER, true},
    {"rediss+cluster://", CLUSTER, true},
    {"redis+unix://", SOCKET, false},
    {"redis+socket://", SOCKET, false},
    {"valkey://", HOST, false},
    {"valkeys://", HOST, true},
    {"valkey+unix://", SOCKET, false},
    {"valkey-sentinel://", SENTINELS, false},
    {"valkey+sentinel://", SENTINELS, false},
    {"valkeys-sentinel://", SENTINELS, true},
    {"valkeys+sentinel://", SENTINELS, true},
    {"valkey-cluster://", CLUSTER, false},
    {"valkey+cluster://", CLUSTER, false},
    {"valkeys-cluster://", CLUSTER, true},
    {"valkeys+cluster://", CLUSTER, true},
};

static int decode(const char *label, const char *text, size_t length, char **out)
{
    char *to = evb_alloc(length + 1);

    *out = to;
    if (!to)
        return evb_fail_memory();
    memset(to, 0, length + 1);
    for (size_t i = 0; i < length; i++) {
        if (text[i] != '%') {
            *to++ = text[i];
            continue;
        }
        int high = i + 2 < length ? evb_ascii_hex(text[i + 1]) : -1;
        int low = i + 2 < length ? evb_ascii_hex(text[i + 2]) : -1;
        if (high < 0 || low < 0 || (high | low) == 0)
            return evb_fail(EVBUS_EINVAL,
                            "%s: a %% in the URL must be followed by two hex digits, not 00; "
                            "write a %% in a user or password as %%25",
                            label);
        *to++ = (char)(high << 4 | low);
        i += 2;
    }
    return 0;
}

static int number_take(const char *label, const char *what, const char *text, size_t length,
                       int64_t low, int64_t high, int64_t *out)
{
    char digits[16];
    int64_t n;

    if (length < sizeof digits && length > 0 && text[0] != '-') {
        memcpy(digits, text, length);
        digits[length] = '\0';
        if (!evb_value_read(EVB_VALUE_INT, NULL, digits, &n) && n >= low && n <= high) {
            *out = n;
            return 0;
        }
    }
    return evb_fail(EVBUS_EINVAL,
                    "%s: the URL's %s must be a whole number from %d to %d; / ? # @ : %% in a user "
                    "or password are written as %%2F %%3F %%23 %%40 %%3A %%25",
                    label, what, (int)low, (int)high);
}

static int userinfo_take(const char *label, const char *text, size_t length, struct evb_url *url)
{
    const char *colon = memchr(text, ':', length);
    size_t name_length = colon ? (size_t)(colon - text) : length;
    int error = 0;

    url->lone_word = name_length && !colon;
    if (name_length)
        error = decode(label, text, name_length, &url->username);
    if (!error && colon && name_length + 1 < length)
        error = decode(label, colon + 1, length - name_length - 1, &url->password);
    return error;
}

static int host_take(const char *label, const char *text, size_t length, struct evb_url *url)
{
    const char *end = text + length, *host_end, *port;

    if (length && *text == '[') {
        host_end = memchr(text, ']', length);
        if (!host_end || (host_end + 1 < end && host_end[1] != ':'))
            return evb_fail(EVBUS_EINVAL, "%s: the URL's [ ] around an IPv6 address do not match",
                            label);
        text++;
        port = host_end + 1;
    } else {
        host_end = memchr(text, ':', length);
        port = host_end = host_end ? host_end : end;
        if (port < end && memchr(port + 1, ':', (size_t)(end - port - 1)))
            return evb_fail(
                EVBUS_EINVAL,
                "%s: the URL has more than one ':' after the user; enclose an IPv6 address in [ ]",
                label);
    }
    if (port < end && port + 1 < end) {
        int error =
            number_take(label, "port", port + 1, (size_t)(end - port - 1), 1, 65535, &url->port);
        if (error)
            return error;
    }
    return host_end > text ? decode(label, text, (size_t)(host_end - text), &url->host) : 0;
}

static int db_take(const char *label, const char *text, size_t length, struct evb_url *url)
{
    if (url->db >= 0)
        return evb_fail(EVBUS_EINVAL, "%s: the URL names its database twice", label);
    return number_take(label, "database", text, length, 0, INT32_MAX, &url->db);
}

static int master_take(const char *label, const char *text, size_t length, struct evb_url *url)
{
    if (url->master)
        return evb_fail(EVBUS_EINVAL, "%s: the URL names its master twice", label);
    return length ? decode(label, text, length, &url->master) : 0;
}

/* ---- parameters ---- */

enum meaning { DB, MASTER, TEXT, TLS, VERIFY, SKIP_VERIFY, TUNING };

/* Those of redis-py, ioredis, go-redis, Lettuce, Predis and Celery. Any other is refused: it may be
 * about TLS or about which server is meant. */
static const struct parameter {
    const char *names; /* in lower case and without '_', each between spaces */
    enum meaning meaning;
    const char *what; /* TEXT: for error messages */
    size_t field;     /* TEXT: where it goes in struct evb_url */
} parameters[] = {
    {" db database virtualhost ", DB, NULL, 0},
    {" sentinelmasterid mastername ", MASTER, NULL, 0},
    {" username user ", TEXT, "user", offsetof(struct evb_url, username)},
    {" password ", TEXT, "password", offsetof(struct evb_url, password)},
    {" sslcacerts ", TEXT, "CA file", offsetof(struct evb_url, ca_file)},
    {" sslcapath ", TEXT, "CA directory", offsetof(struct evb_url, ca_dir)},
    {" sslcertfile ", TEXT, "certificate", offsetof(struct evb_url, cert_file)},
    {" sslkeyfile ", TEXT, "key", offsetof(struct evb_url, key_file)},
    {" ssl tls ", TLS, NULL, 0},
    {" sslcertreqs sslcheckhostname verifypeer rejectunauthorized ", VERIFY, NULL, 0},
    {" skipverify insecure ", SKIP_VERIFY, NULL, 0},
    {" family protocol clientname connectionname libname libversion libraryname libraryversion"
     " encoding encodingerrors decoderesponses persistent lazyconnect keepalive nodelay"
     " timeout connecttimeout commandtimeout dialtimeout readtimeout writetimeout readwritetimeout"
     " sockettimeout socketconnecttimeout socketkeepalive healthcheckinterval retryontimeout"
     " maxretries maxretriesperrequest minretrybackoff maxretrybackoff maxredirects"
     " maxconnections poolsize pooltimeout poolfifo minidleconns maxidleconns maxactiveconns"
     " idletimeout connmaxidletime connmaxlifetime ",
     TUNING, NULL, 0},
};

/* The parameter that `text`, "name=value", begins with; NULL: unknown. */
static const struct parameter *parameter_find(const char *text)
{
    char name[40] = " ";
    size_t used = 1;

    for (; used < sizeof name - 2 && (evb_ascii_is_letter(*text) || *text == '_'); text++)
        if (*text != '_')
            name[used++] = evb_ascii_lower(*text);
    name[used] = ' ';
    for (size_t i = 0; i < EVB_COUNT(parameters) && *text == '='; i++)
        if (strstr(parameters[i].names, name))
            return &parameters[i];
    return NULL;
}

/* 1: yes; 0: no; -1: neither. */
static int switch_read(const char *text, size_t length, enum meaning meaning)
{
    char word[16] = "";
    int64_t value;

    if (length < sizeof word)
        memcpy(word, text, length);
    if (evb_value_read(EVB_VALUE_BOOL, NULL, word, &value) == 0)
        return (int)value;
    if (meaning == VERIFY &&
        evb_value_read(EVB_VALUE_CHOICE,
                       "required|cert_required|full|ca|none|cert_none|optional|"
                       "cert_optional",
                       word, &value) == 0)
        return value < 3;
    return -1;
}

static int switch_take(const char *label, enum meaning meaning, const char *text, size_t length,
                       struct evb_url *url)
{
    int yes = switch_read(text, length, meaning);

    if (yes < 0)
        return evb_fail(EVBUS_EINVAL, "%s: a TLS parameter of the URL must be true or false%s",
                        label, meaning == VERIFY ? ", required or none" : "");
    if (meaning != TLS)
        url->asks |= yes == (meaning == VERIFY) ? EVB_URL_VERIFY : EVB_URL_NO_VERIFY;
    else if (yes)
        url->tls = true;
    else
        url->asks |= EVB_URL_NO_TLS;
    if (url->tls && url->asks & EVB_URL_NO_TLS)
        return evb_fail(EVBUS_EINVAL, "%s: the URL turns TLS both on and off; remove one", label);
    return 0;
}

static int parameter_take(const char *label, const struct parameter *parameter, const char *text,
                          size_t length, struct evb_url *url)
{
    switch (parameter->meaning) {
    case DB:
        return db_take(label, text, length, url);
    case MASTER:
        return master_take(label, text, length, url);
    case TEXT: {
        char **field = (char **)((char *)url + parameter->field);
        if (*field)
            return evb_fail(EVBUS_EINVAL, "%s: the URL names its %s twice", label, parameter->what);
        return length ? decode(label, text, length, field) : 0;
    }
    case TUNING:
        url->asks |= EVB_URL_TUNING;
        return 0;
    default:
        return switch_take(label, parameter->meaning, text, length, url);
    }
}

/* Appends to `shown` what may be shown of it: free text is masked. */
static int query_take(const char *label, const struct scheme *scheme, const char *query,
                      struct evb_url *url, struct evb_buf *shown)
{
    evb_buf_char(shown, '?');
    for (int number = 1; *query; number++) {
        const struct parameter *parameter = parameter_find(query);
        if (!parameter || (parameter->meaning == MASTER && scheme->place != SENTINELS))
            return evb_fail(EVBUS_EINVAL,
                            "%s: the URL's parameter number %d is not supported; remove it, and "
                            "see evbus_config(5) for a setting that does the same",
                            label, number);
        const char *value = strchr(query, '=') + 1, *end = evb_find_or_end(value, '&');
        int error = parameter_take(label, parameter, value, (size_t)(end - value), url);
        if (error)
            return error;
        bool masked = parameter->meaning == TEXT || parameter->meaning == TUNING;
        evb_buf_add(shown, query, (size_t)((masked ? value : end) - query));
        evb_buf_printf(shown, "%s%.1s", masked ? MASK : "", end);
        query = end + (*end == '&');
    }
    return 0;
}

/* ---- address and path ---- */

/* "/master", "/master/db", or "/db", which Lettuce has there. */
static int sentinel_path_take(const char *label, const char *path, size_t length,
                              struct evb_url *url)
{
    const char *slash = memchr(path, '/', length);
    size_t first = slash ? (size_t)(slash - path) : length;
    int error = 0;

    if (first && !slash && strspn(path, "0123456789") >= first)
        return db_take(label, path, length, url);
    if (first)
        error = master_take(label, path, first, url);
    if (!error && first + 1 < length)
        error = db_take(label, slash + 1, length - first - 1, url);
    return error;
}

/* What stands behind the user: the address, and the path with its '/'. */
static int place_take(const char *label, const struct scheme *scheme, const char *host,
                      const char *path, size_t path_length, struct evb_url *url)
{
    size_t length = (size_t)(path - host), behind = path_length > 1 ? path_length - 1 : 0;
    int error;

    if (scheme->place == SOCKET && (length || !behind))
        return evb_fail(EVBUS_EINVAL,
                        "%s: a Unix socket is written unix:///path or unix://user:password@/path",
                        label);
    if (scheme->place == SOCKET)
        return decode(label, path, path_length, &url->path);
    if (scheme->place == SENTINELS && !length)
        return evb_fail(EVBUS_EINVAL, "%s: the URL names no Sentinel", label);
    if (scheme->place == CLUSTER && !length)
        return evb_fail(EVBUS_EINVAL, "%s: the URL names no node", label);
    if (scheme->place == CLUSTER)
        error = decode(label, host, length, &url->nodes);
    else
        error = scheme->place == SENTINELS ? decode(label, host, length, &url->sentinels)
                                           : host_take(label, host, length, url);
    if (error || !behind)
        return error;
    return scheme->place == SENTINELS ? sentinel_path_take(label, path + 1, behind, url)
                                      : db_take(label, path + 1, behind, url);
}

/* `rest` stands behind the scheme. */
static int parts_take(const char *label, const struct scheme *scheme, const char *rest,
                      struct evb_url *url, struct evb_buf *shown)
{
    size_t length = strcspn(rest, "/?#");
    const char *path = rest + length, *at = evb_find_last(rest, '@', length),
               *host = at ? at + 1 : rest;
    size_t path_length = strcspn(path, "?#");
    const char *tail = path + path_length;
    int error = 0;

    if (strchr(tail, '#'))
        return evb_fail(EVBUS_EINVAL, "%s: a '#' in the URL must be written as %%23", label);
    if (at)
        error = userinfo_take(label, rest, (size_t)(at - rest), url);
    if (!error)
        error = place_take(label, scheme, host, path, path_length, url);
    /* A password with a '/' would be taken for a Sentinel and its master, and shown as such. */
    if (!error && scheme->place != SOCKET && memchr(path, '@', path_length))
        error = evb_fail(EVBUS_EINVAL,
                         "%s: the URL has an '@' after a '/'; write a '/' in a password as %%2F, "
                         "and an '@' in a master's name as %%40",
                         label);
    if (error)
        return error;
    evb_buf_printf(shown, "%s%s", scheme->mark, at ? MASK "@" : "");
    evb_buf_add(shown, host, (size_t)(tail - host));
    return *tail ? query_take(label, scheme, tail + 1, url, shown) : 0;
}

static const struct scheme *find_scheme(const char *text)
{
    for (size_t i = 0; i < EVB_COUNT(schemes); i++)
        if (evb_ascii_equal_n(text, schemes[i].mark, strlen(schemes[i].mark)))
            return &schemes[i];
    return NULL;
}

bool evb_url_names_server(const char *text)
{
    return find_scheme(text) != NULL;
}

bool evb_url_is_memory(const char *text)
{
    static const char allowed[] =
        "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789._-";
    if (!text || strncmp(text, MEMORY, strlen(MEMORY)) != 0)
        return false;
    const char *name = text + strlen(MEMORY);
    size_t length = strspn(name, allowed);
    return length <= 64 && !name[length];
}

static int memory_take(const char *label, const char *text, struct evb_url *url)
{
    if (!evb_url_is_memory(text))
        return evb_fail(EVBUS_EINVAL, "%s: " EVB_URL_MEMORY_SYNTAX, label);
    if ((url->path = evb_strdup(text)) && (url->shown = evb_strdup(text)))
        return 0;
    evb_url_fini(url);
    return evb_fail_memory();
}

int evb_url_parse(const char *label, const char *text, struct evb_url *url)
{
    struct evb_buf shown;
    int error;

    *url = (struct evb_url){.port = -1, .db = -1};
    if (evb_ascii_equal_n(text, MEMORY, strlen("memory:")))
        return memory_take(label, text, url);
    const struct scheme *scheme = find_scheme(text);
    if (!scheme)
        return evb_fail(EVBUS_EINVAL,
                        "%s: a Redis URL begins with redis://, rediss://, unix://, "
                        "redis-sentinel:// or redis-cluster://",
                        label);
    url->tls = scheme->tls;
    evb_buf_init(&shown);
    error = parts_take(label, scheme, text + strlen(scheme->mark), url, &shown);
    if (!error && !(url->shown = evb_buf_take(&shown)))
        error = evb_fail_memory();
    evb_buf_fini(&shown);
    if (error)
        evb_url_fini(url);
    return error;
}

void evb_url_fini(struct evb_url *url)
{
    evb_wipe_free(url->host);
    evb_wipe_free(url->path);
    evb_wipe_free(url->sentinels);
    evb_wipe_free(url->nodes);
    evb_wipe_free(url->master);
    evb_wipe_free(url->username);
    evb_wipe_free(url->password);
    evb_wipe_free(url->ca_file);
    evb_wipe_free(url->ca_dir);
    evb_wipe_free(url->cert_file);
    evb_wipe_free(url->key_file);
    evb_wipe_free(url->shown);
    *url = (struct evb_url){.port = -1, .db = -1};
}
