/* inside.c - the evbus_test_*() functions: an in-process Redis on a Unix socket. Any thread. */
#include "base/platform_fd.h"
#include "testing/advance.h"
#include <errno.h>
#include <evbus.h>
#include <evbus_test.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/un.h>
#include <time.h>
#include <unistd.h>

struct evbus_test { /* fixed after start */
    char folder[80], path[100], hidden[100], url[120];
    int listener;
    pid_t owner; /* the process that has the server's thread */
    struct evb_store_server *server;
};

static _Atomic int64_t ahead_us; /* process-wide clock offset, the same as for the buses */

static int64_t now_us(void)
{
    struct timespec now;
    clock_gettime(CLOCK_REALTIME, &now);
    return (int64_t)now.tv_sec * 1000000 + now.tv_nsec / 1000 + atomic_load(&ahead_us);
}

static const struct evb_memory_host host = {.now_us = now_us, .clock_advance = evbus_clock_advance};

static struct evb_activity wait_idle(int64_t step_ms, void *server)
{
    atomic_fetch_add(&ahead_us, step_ms * 1000);
    return evb_store_server_wait_idle(server);
}

/* Also writes the error to standard error. Most controls return nothing, and a test would pass
 * without its fault. */
static int check_process(const evbus_test *redis)
{
    if (redis->owner == getpid())
        return 0;
    evbus_set_error(EVBUS_EFORK, "the test server belongs to the parent process: start it after "
                                 "fork(); with Check, in a checked fixture");
    fprintf(stderr, "libevbus: %s\n", evbus_last_error());
    return EVBUS_EFORK;
}

int evbus_test_advance(evbus_test *redis, int64_t ms)
{
    int error = redis ? check_process(redis) : EVBUS_EINVAL;
    return error ? error : evb_advance(&host, ms, wait_idle, redis->server);
}

void evbus_test_set(evbus_test *redis, int state)
{
    if (!redis || check_process(redis) != 0)
        return;
    if (state == EVBUS_TEST_AWAY)
        rename(redis->path, redis->hidden);
    evb_store_server_inject(redis->server, EVB_MEMORY_STATE, state);
    if (state != EVBUS_TEST_AWAY)
        rename(redis->hidden, redis->path);
}

void evbus_test_delay(evbus_test *redis, int64_t ms)
{
    if (redis && check_process(redis) == 0)
        evb_store_server_inject(redis->server, EVB_MEMORY_DELAY_MS, ms > 0 ? ms : 0);
}

void evbus_test_lose_answers(evbus_test *redis, int count)
{
    if (redis && check_process(redis) == 0)
        evb_store_server_inject(redis->server, EVB_MEMORY_LOST_ANSWERS, count);
}

const char *evbus_test_url(const evbus_test *redis)
{
    return redis ? redis->url : NULL;
}

static bool listen_at(struct evbus_test *redis)
{
    const char *temporary = getenv("TMPDIR");
    struct sockaddr_un name = {.sun_family = AF_UNIX};
    size_t room = sizeof redis->folder - sizeof "/evbus-test-XXXXXX";
    if (!temporary || !temporary[0] || strlen(temporary) > room)
        temporary = "/tmp";
    snprintf(redis->folder, sizeof redis->folder, "%s/evbus-test-XXXXXX", temporary);
    if (!mkdtemp(redis->folder)) {
        redis->folder[0] = '\0';
        return false;
    }
    snprintf(redis->path, sizeof redis->path, "%s/redis.sock", redis->folder);
    snprintf(redis->hidden, sizeof redis->hidden, "%s/away", redis->folder);
    snprintf(redis->url, sizeof redis->url, "unix://%s", redis->path);
    memcpy(name.sun_path, redis->path, strlen(redis->path) + 1);
    redis->listener = evb_fd_socket(AF_UNIX);
    return redis->listener >= 0 &&
           bind(redis->listener, (struct sockaddr *)&name, sizeof name) == 0 &&
           listen(redis->listener, SOMAXCONN) == 0;
}

evbus_test *evbus_test_start(void)
{
    struct evbus_test *redis = calloc(1, sizeof *redis);
    if (!redis)
        return NULL;
    redis->listener = -1;
    redis->owner = getpid();
    if (listen_at(redis) && (redis->server = evb_store_server_start(&host, redis->listener)))
        return redis;
    evbus_test_stop(redis);
    return NULL;
}

void evbus_test_stop(evbus_test *redis)
{
    int error = errno;
    if (!redis || redis->owner != getpid()) /* the parent still uses the server */
        return;
    if (redis->server)
        evb_store_server_stop(redis->server);
    if (redis->listener >= 0)
        close(redis->listener);
    if (redis->folder[0]) {
        unlink(redis->path);
        unlink(redis->hidden);
        rmdir(redis->folder);
    }
    free(redis);
    errno = error;
}
