/* server.c - the suite's own redis-server; see run.h. */
#include "run.h"
#include "probe.h"
#include "resp.h"
#include <fcntl.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

#define START_TRIES 100 /* of 50 ms */

static char folder[64];
static int server = -1;

static _Noreturn void become_server(int port)
{
    char text[16];
    snprintf(text, sizeof text, "%d", port);
    int quiet = open("/dev/null", O_WRONLY);
    dup2(quiet, STDOUT_FILENO);
    probe_pin(PROBE_SERVER_CORE);
    prctl(PR_SET_PDEATHSIG, SIGKILL);
    execlp("redis-server", "redis-server", "--port", text, "--bind", "127.0.0.1", "--save", "",
           "--appendonly", "no", "--dir", folder, "--daemonize", "no",
           "--client-output-buffer-limit", "pubsub", "0", "0", "0", (char *)NULL);
    _exit(1);
}

static bool capture_frames(void)
{
    char path[128], command[160];
    struct run_outcome none;
    snprintf(path, sizeof path, "%s/frames", folder);
    snprintf(command, sizeof command, "wire capture %s", path);
    setenv("BENCH_FRAMES", path, 1);
    return run_probe(command, &none);
}

bool server_start(void)
{
    int port = resp_free_port();
    char text[16];
    snprintf(folder, sizeof folder, "%s/evbus-bench-XXXXXX", P_tmpdir);
    if (port < 0 || !mkdtemp(folder)) {
        fputs("bench: no free port or no temporary folder\n", stderr);
        return false;
    }
    snprintf(text, sizeof text, "%d", port);
    setenv("BENCH_PORT", text, 1);
    server = fork();
    if (server == 0)
        become_server(port);
    for (int i = 0; i < START_TRIES && waitpid(server, NULL, WNOHANG) == 0; i++) {
        if (resp_answers())
            return capture_frames();
        probe_sleep_ms(50);
    }
    fputs("bench: redis-server did not start\n", stderr);
    return false;
}

void server_stop(void)
{
    char path[128];
    if (server > 0) {
        kill(server, SIGTERM);
        waitpid(server, NULL, 0);
    }
    if (folder[0]) {
        snprintf(path, sizeof path, "%s/frames", folder);
        unlink(path);
        rmdir(folder);
    }
}
