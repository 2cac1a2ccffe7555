/* masters.c - see masters.h. */
#include "masters.h"
#include "probe.h"
#include "resp.h"
#include <errno.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

#define SLOTS    16384
#define TRIES    400 /* of 25 ms */
#define PATIENCE 100 /* of them, with a handshake */

static struct {
    bool clustered;
    char folder[64];
    int count, pid[MASTERS_MAX], port[MASTERS_MAX], gossip_port[MASTERS_MAX];
} masters;

void masters_turn_to(int master)
{
    char text[16];
    snprintf(text, sizeof text, "%d", masters.port[master]);
    setenv("BENCH_PORT", text, 1);
}

static bool says(int master, const char *command, const char *want)
{
    char text[4096];
    masters_turn_to(master);
    int fd = resp_connect(), length = snprintf(text, sizeof text, "%s\r\n", command);
    resp_write(fd, text, (size_t)length);
    ssize_t n = read(fd, text, sizeof text - 1);
    text[n > 0 ? n : 0] = 0;
    close(fd);
    return strstr(text, want) != NULL;
}

static void await(int master, const char *command, const char *want)
{
    for (int i = 0; i < TRIES; i++) {
        if (says(master, command, want))
            return;
        probe_sleep_ms(25);
    }
    probe_fail("master %d: %s has no %s", master, command, want);
}

static void start_master(int master)
{
    char port[16], gossip[16], file[32];
    snprintf(port, sizeof port, "%d", masters.port[master]);
    snprintf(gossip, sizeof gossip, "%d", masters.gossip_port[master]);
    snprintf(file, sizeof file, "nodes-%d", master);
    masters.pid[master] = fork();
    if (masters.pid[master] == 0) {
        probe_pin(PROBE_SERVER_CORE);
        prctl(PR_SET_PDEATHSIG, SIGKILL);
        if (!freopen("/dev/null", "w", stdout))
            _exit(1);
        execlp("redis-server", "redis-server", "--port", port, "--bind", "127.0.0.1", "--save", "",
               "--cluster-port", gossip, "--dir", masters.folder, "--cluster-enabled",
               masters.clustered ? "yes" : "no", "--cluster-config-file", file, (char *)NULL);
        _exit(1);
    }
}

static void meet(int master)
{
    char text[80];
    snprintf(text, sizeof text, "CLUSTER MEET 127.0.0.1 %d %d", masters.port[0],
             masters.gossip_port[0]);
    await(master, text, "+OK");
}

/* Now and then a handshake comes to nothing on a busy machine, and nobody tries again. */
static void await_all(int master)
{
    char all[32];
    snprintf(all, sizeof all, "cluster_size:%d\r", masters.count);
    for (int i = 1; !says(master, "CLUSTER INFO", all); i++) {
        if (i == TRIES)
            probe_fail("master %d does not know all others", master);
        for (int other = 1; i % PATIENCE == 0 && other < masters.count; other++)
            meet(other);
        probe_sleep_ms(25);
    }
}

/* Gives each its share of the slots. */
static void join_all(void)
{
    char text[80];
    for (int i = 0; i < masters.count; i++) {
        snprintf(text, sizeof text, "CLUSTER ADDSLOTSRANGE %d %d", SLOTS * i / masters.count,
                 SLOTS * (i + 1) / masters.count - 1);
        await(i, text, "+OK");
        if (i)
            meet(i);
    }
    for (int i = 0; i < masters.count; i++) {
        await_all(i);
        await(i, "CLUSTER INFO", "cluster_state:ok");
    }
}

void masters_start(int count, bool clustered)
{
    if (count < 1 || count > MASTERS_MAX)
        probe_fail("1 to %d masters", MASTERS_MAX);
    masters.count = count;
    masters.clustered = clustered;
    snprintf(masters.folder, sizeof masters.folder, "%s/evbus-bench-XXXXXX", P_tmpdir);
    if (!mkdtemp(masters.folder))
        probe_fail("no temporary folder: %s", strerror(errno));
    for (int i = 0; i < count; i++) {
        masters.port[i] = resp_free_port();
        masters.gossip_port[i] = resp_free_port();
        start_master(i);
    }
    for (int i = 0; i < count; i++) {
        masters_turn_to(i);
        for (int left = TRIES; left > 0 && !resp_answers(); left--)
            probe_sleep_ms(25);
    }
    if (clustered)
        join_all();
}

void masters_stop(void)
{
    char path[100];
    for (int i = 0; i < masters.count; i++) {
        kill(masters.pid[i], SIGTERM);
        waitpid(masters.pid[i], NULL, 0);
        snprintf(path, sizeof path, "%s/nodes-%d", masters.folder, i);
        unlink(path);
    }
    rmdir(masters.folder);
}

double masters_cpu_ns(void)
{
    double sum = 0;
    for (int i = 0; i < masters.count; i++) {
        masters_turn_to(i);
        sum += resp_server_cpu_ns();
    }
    return sum;
}
