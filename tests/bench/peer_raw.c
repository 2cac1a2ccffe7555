/*
 * peer_raw.c - bare sockets and ready-made bytes:
 *   peer_raw publish    libevbus's own frames
 *   peer_raw history    the frames, each kept in a stream, too
 */
#include "probe.h"
#include "resp.h"
#include <string.h>
#include <unistd.h>

#define EVENTS 400000
#define WARMUP 20000
#define KEPT   200000 /* with history; so many go into the stream's bounds */

static void run_publish(void)
{
    static struct frames frames;
    frames_load(&frames, FRAMES_PLAIN);
    int fd = resp_connect();
    frames_pump(&frames, fd, WARMUP, 0);
    int64_t time = probe_now_ns(), cpu = probe_cpu_ns();
    frames_pump(&frames, fd, EVENTS, 0);
    probe_report("ns", (double)(probe_now_ns() - time) / EVENTS);
    probe_report("cpu_ns", (double)(probe_cpu_ns() - cpu) / EVENTS);
    close(fd);
}

static void run_history(void)
{
    static struct frames frames;
    frames_load(&frames, FRAMES_KEPT);
    resp_clear();
    int fd = resp_connect();
    frames_pump(&frames, fd, WARMUP, 0);
    double server = resp_server_cpu_ns();
    int64_t time = probe_now_ns();
    frames_pump(&frames, fd, KEPT, 0);
    probe_report("ns", (double)(probe_now_ns() - time) / KEPT);
    probe_report("server_ns", (resp_server_cpu_ns() - server) / KEPT);
    if (resp_number(fd, "XLEN " RESP_HISTORY) != WARMUP + KEPT)
        probe_fail("not all events were kept");
    resp_clear();
    close(fd);
}

int main(int argc, char **argv)
{
    const char *what = argc >= 2 ? argv[1] : "";
    probe_pin(PROBE_CLIENT_CORE);
    if (!strcmp(what, "publish"))
        run_publish();
    else if (!strcmp(what, "history"))
        run_history();
    else
        probe_fail("usage: peer_raw publish | history");
    return 0;
}
