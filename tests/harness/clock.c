/* clock.c - a clock that the test sets. */
#include "harness/clock.h"
#include "harness/suite.h"
#include "harness/until.h"
#include <evbus_test.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

static int64_t now_ahead_s;

static void write_clock(int64_t ahead_s)
{
    int fd = open(getenv("EVB_TEST_CLOCK"), O_WRONLY | O_CREAT | O_CLOEXEC, 0600);
    ck_assert_int_eq(pwrite(fd, &ahead_s, sizeof ahead_s, 0), sizeof ahead_s);
    close(fd);
    now_ahead_s = ahead_s;
}

struct server *clock_server_start(int64_t ahead_s)
{
    char path[200], preload[300];
    snprintf(path, sizeof path, "%s/clock", suite_folder());
    ssize_t length = readlink("/proc/self/exe", preload, sizeof preload - 20);
    ck_assert_int_gt(length, 0);
    preload[length] = '\0';
    strcpy(strrchr(preload, '/'), "/clock_ahead.so");
    ck_assert_msg(access(preload, R_OK) == 0, "no %s", preload);
    setenv("EVB_TEST_CLOCK", path, 1);
    write_clock(0);
    setenv("LD_PRELOAD", preload, 1);
    struct server *server = server_start(NULL);
    unsetenv("LD_PRELOAD");
    clock_server_set(server, ahead_s);
    return server;
}

int64_t clock_server_ms(struct server *server)
{
    return server_command(server, "EVAL %s 0",
                          "local t = redis.call('TIME') return t[1] * 1000 + t[2] / 1000");
}

/* Some servers read their clock only ten times a second. */
void clock_server_set(struct server *server, int64_t ahead_s)
{
    int64_t half_step_ms = llabs(ahead_s - now_ahead_s) * 500;
    write_clock(ahead_s);
    for (struct wait wait = wait_for(20000); half_step_ms;) {
        int64_t off_ms = clock_server_ms(server) - now_wall_us() / 1000 - ahead_s * 1000;
        if (llabs(off_ms) < half_step_ms)
            break;
        ck_assert_msg(wait_more(&wait), "the server's clock is off by %lld ms", (long long)off_ms);
    }
}

/* A long pause can make the wait time out. The clocks have moved, and the work follows. */
bool clock_advance(int64_t ms, void (*moved)(void *unused))
{
    int rc = evbus_clock_advance(ms, moved, NULL);
    return rc >= 0 || rc == EVBUS_ETIMEDOUT;
}

bool clock_await_replies(evbus *bus)
{
    evbus_list *list = evbus_history(bus, "source=redis limit=1", suite_patience(0));
    bool answered = list != NULL;
    evbus_list_free(list);
    return answered;
}
