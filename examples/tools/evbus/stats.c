/* stats.c - evbus stats: what a running program with http.listen tells of its bus. Main thread. */
#include "cli.h"
#include "fields.h"
#include "output.h"
#include "portable.h"
#include "print.h"
#include "signals.h"
#include <errno.h>
#include <jansson.h>
#include <netdb.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/time.h>
#include <unistd.h>

enum { FLAG_PROMETHEUS = CLI_OWN, FLAG_WATCH, ANSWER_MAX = 16 << 20, ANSWER_MS = 3000 };

static const struct cli_flag flags[] = {
    {FLAG_WATCH, "watch", NULL, "refresh every second and show rates", NULL},
    {FLAG_PROMETHEUS, "prometheus", NULL, "print the metrics in Prometheus format", NULL},
    {0, NULL, NULL, NULL, NULL},
};

struct stats {
    bool watch, prometheus;
    const char *address; /* "host:port" */
    json_t *before;      /* owned; NULL: this is the first look */
    int64_t before_ms;
};

static int take(void *state, int letter, char *)
{
    struct stats *stats = state;
    stats->watch = stats->watch || letter == FLAG_WATCH;
    stats->prometheus = stats->prometheus || letter == FLAG_PROMETHEUS;
    return 0;
}

/* ---- one question ---- */

/* A call on a socket with a timeout fails with EINTR when the process is stopped and continued. */
static int connect_to(int fd, const struct addrinfo *to)
{
    int rc;
    while ((rc = connect(fd, to->ai_addr, to->ai_addrlen)) != 0 && errno == EINTR)
        continue;
    return rc != 0 && errno == EISCONN ? 0 : rc;
}

static int dial(const char *address, int timeout_ms)
{
    struct addrinfo hints = {.ai_socktype = SOCK_STREAM}, *found = NULL;
    struct timeval patience = {.tv_sec = timeout_ms / 1000, .tv_usec = timeout_ms % 1000 * 1000};
    const char *colon = strrchr(address, ':');
    char host[256];
    int fd = -1;
    bool bracket = address[0] == '[';
    if (!colon || colon == address) {
        cli_error("\"%s\" is not an address and port, such as 127.0.0.1:9101", address);
        return -1;
    }
    size_t digits = strspn(colon + 1, "0123456789");
    if (digits > 0 && colon[1 + digits] == '-') {
        cli_error("%s is a range of ports: name one process, as in \"evbus stats %.*s\"", address,
                  (int)(colon + 1 + digits - address), address);
        return -1;
    }
    snprintf(host, sizeof host, "%.*s", (int)(colon - address) - 2 * bracket, address + bracket);
    int rc = getaddrinfo(host, colon + 1, &hints, &found);
    if (rc != 0) {
        cli_error("%s: %s", host, gai_strerror(rc));
        return -1;
    }
    for (struct addrinfo *at = found; at && fd < 0; at = at->ai_next) {
        fd = portable_socket(at->ai_family, 0);
        if (fd >= 0)
            setsockopt(fd, SOL_SOCKET, SO_SNDTIMEO, &patience, sizeof patience);
        if (fd >= 0 && connect_to(fd, at) != 0) {
            int error = errno;
            close(fd);
            fd = -1;
            errno = error;
        }
    }
    freeaddrinfo(found);
    if (fd < 0)
        cli_error("cannot connect to %s: %s; check that the program is running with http.listen "
                  "set to this address",
                  address, strerror(errno));
    else
        setsockopt(fd, SOL_SOCKET, SO_RCVTIMEO, &patience, sizeof patience);
    return fd;
}

/* Until the end of the connection. The caller frees; NULL: no memory, or no end. */
static char *read_all(int fd)
{
    size_t length = 0, room = 65536;
    char *text = malloc(room + 1);
    ssize_t n = 1;
    while (text && n > 0) {
        if (length == room) {
            char *more = room < ANSWER_MAX ? realloc(text, 2 * room + 1) : NULL;
            if (!more)
                break;
            text = more;
            room *= 2;
        }
        while ((n = read(fd, text + length, room - length)) < 0 && errno == EINTR)
            continue;
        length += n > 0 ? (size_t)n : 0;
    }
    if (text && n == 0) {
        text[length] = '\0';
        return text;
    }
    free(text);
    return NULL;
}

/* The page's text; the caller frees. NULL: said on stderr. */
static char *fetch(const char *address, const char *path, int timeout_ms)
{
    char request[400];
    int fd = dial(address, timeout_ms);
    if (fd < 0)
        return NULL;
    int length =
        snprintf(request, sizeof request,
                 "GET %s HTTP/1.1\r\nHost: %.200s\r\nConnection: close\r\n\r\n", path, address);
    char *answer = write(fd, request, (size_t)length) == length ? read_all(fd) : NULL;
    char *body = answer ? strstr(answer, "\r\n\r\n") : NULL;
    close(fd);
    if (!body || strncmp(answer, "HTTP/1.1 200", 12) != 0) {
        cli_error(
            "%s%s: no valid HTTP response; check that this is the program's http.listen address",
            address, path);
        free(answer);
        return NULL;
    }
    memmove(answer, body + 4, strlen(body + 4) + 1);
    return answer;
}

/* ---- for people ---- */

static const struct {
    const char *name, *keys[4], *words[4];
} lines[] = {
    {"published",
     {"published_local", "published_redis", "publish_errors"},
     {"locally", "to Redis", "refused"}},
    {"received",
     {"received", "replayed", "duplicates"},
     {"from Redis", "from the history", "duplicates"}},
    {"handled", {"handled", "failed", "pulled"}, {"by handlers", "failed", "from queues"}},
    {"lost",
     {"dropped", "evicted", "expired", "failed_redis"},
     {"queue full", "outbox full", "expired", "refused by Redis"}},
    {"waiting",
     {"outbox_events", "queued", "requests_pending"},
     {"for Redis", "for handlers", "requests"}},
    {"outages", {"disconnects", "gaps", "failovers"}, {"disconnects", "gaps", "failovers"}},
};

static bool is_state(const char *key)
{
    return !strcmp(key, "outbox_events") || !strcmp(key, "queued") ||
           !strcmp(key, "requests_pending");
}

static void print_numbers(const struct stats *stats, const json_t *now, double seconds)
{
    for (size_t i = 0; i < sizeof lines / sizeof lines[0]; i++) {
        printf("%-10s", lines[i].name);
        for (int k = 0; k < 4 && lines[i].keys[k]; k++) {
            const char *key = lines[i].keys[k];
            int64_t value = field_number(now, key);
            printf("%s%lld %s", k ? ", " : " ", (long long)value, lines[i].words[k]);
            if (stats->before && !is_state(key) && value != field_number(stats->before, key))
                printf(" (%+.0f/s)", (double)(value - field_number(stats->before, key)) / seconds);
        }
        printf("\n");
    }
}

static void print_subs(const json_t *now)
{
    json_t *subs = json_object_get(now, "per_subscription"), *sub;
    size_t i;
    if (json_array_size(subs))
        printf("\n%9s %9s %9s %9s  %s\n", "handled", "failed", "dropped", "waiting",
               "subscription");
    json_array_foreach(subs, i, sub)
    {
        printf("%9lld %9lld %9lld %9lld  ", field_number(sub, "delivered"),
               field_number(sub, "failed"), field_number(sub, "dropped"),
               field_number(sub, "queued"));
        print_text(stdout, field_text(sub, "pattern", NULL));
        printf("%s", field_is_true(sub, "slow") ? "  SLOW" : "");
        if (field_number(sub, "lag_ms") >= 1000)
            printf("  %lld s behind", field_number(sub, "lag_ms") / 1000);
        putchar('\n');
    }
}

static void print_readable(struct stats *stats, json_t *now)
{
    int64_t now_ms = cli_now_ms(), rtt_us = field_number(now, "rtt_us");
    print_text(stdout, field_text(now, "bus", NULL));
    printf(": ");
    print_text(stdout, field_text(now, "mode", NULL));
    printf(", up %lld s", field_number(now, "uptime_ms") / 1000);
    if (rtt_us >= 0)
        printf(", round trip to Redis %.1f ms", (double)rtt_us / 1000);
    if (field_number(now, "retry_in_ms") > 0)
        printf(", reconnecting in %.1f s", (double)field_number(now, "retry_in_ms") / 1000);
    printf("\n");
    print_numbers(stats, now, (double)(now_ms - stats->before_ms) / 1000);
    print_subs(now);
    json_decref(stats->before);
    stats->before = json_incref(now);
    stats->before_ms = now_ms;
}

static int look(struct cli *cli, struct stats *stats)
{
    char *text = fetch(stats->address, stats->prometheus ? "/metrics" : "/stats",
                       cli_timeout_ms(cli, "request.timeout", ANSWER_MS));
    if (!text)
        return CLI_DEGRADED;
    json_t *now = stats->prometheus || cli->json ? NULL : json_loads(text, 0, NULL);
    int status = CLI_OK;
    if (stats->prometheus) {
        print_lines(stdout, text, strlen(text));
    } else if (cli->json) {
        print_json_text(stdout, text);
    } else if (now) {
        printf("%s", stats->watch && cli->colour ? "\033[H\033[2J" : "");
        print_readable(stats, now);
    } else {
        cli_error("%s/stats: the response is not JSON; check that this is the program's "
                  "http.listen address",
                  stats->address);
        status = CLI_ERROR;
    }
    output_flush();
    json_decref(now);
    free(text);
    return status;
}

static int run(struct cli *cli, int argc, char **argv)
{
    struct stats stats = {0};
    if (cli_parse(cli, &cli_stats, argc, argv, take, &stats) != 0)
        return cli->status;
    stats.address = cli->count ? cli->words[0] : evbus_config_get(cli->config, "http.listen");
    if (cli->count > 1 || !stats.address[0])
        return cli_usage("stats", "stats requires the address of a program's http.listen, or a "
                                  "--config with that setting");
    if (stats.watch && signals_init() != 0) {
        cli_error("cannot handle signals: %s", strerror(errno));
        return CLI_ERROR;
    }
    if (stats.watch)
        output_allow_closed_pipe();
    int status = look(cli, &stats);
    while (stats.watch && status == CLI_OK && signals_pause(-1, 1000))
        status = look(cli, &stats);
    json_decref(stats.before);
    return status;
}

const struct cli_command cli_stats = {
    .name = "stats",
    .words = "[FLAG]... [ADDRESS:PORT]",
    .summary = "Print the statistics of a running program",
    .notes = "The program must have http.listen set. Without ADDRESS:PORT, the command uses\n"
             "the value of that setting.\n"
             "\n"
             "Examples:\n"
             "  evbus stats 127.0.0.1:9101\n"
             "  evbus --config shop.conf stats --watch\n",
    .flags = flags,
    .run = run,
    .connects = true,
};
