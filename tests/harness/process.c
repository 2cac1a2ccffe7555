/* process.c - reads /proc/self. */
#include "harness/process.h"
#include "harness/check.h"
#include "harness/until.h"
#include <dirent.h>
#include <fcntl.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

static long status_value(const char *key)
{
    char line[256];
    long value = -1;
    size_t length = strlen(key);
    FILE *file = fopen("/proc/self/status", "re");
    while (file && fgets(line, sizeof line, file))
        if (!strncmp(line, key, length))
            value = strtol(line + length, NULL, 10);
    if (file)
        fclose(file);
    return value;
}

long process_rss_kib(void)
{
    return status_value("VmRSS:");
}

long process_peak_kib(void)
{
    return status_value("VmHWM:");
}

void process_peak_reset(void)
{
    int fd = open("/proc/self/clear_refs", O_WRONLY | O_CLOEXEC);
    if (fd < 0 || write(fd, "5", 1) != 1)
        perror("/proc/self/clear_refs");
    if (fd >= 0)
        close(fd);
}

/* False also if the thread is gone. */
static bool is_alive(const char *thread)
{
    enum { PF_EXITING = 4 };
    char path[300], line[256] = "";
    unsigned flags = PF_EXITING;
    snprintf(path, sizeof path, "/proc/self/task/%s/stat", thread);
    FILE *file = fopen(path, "re");
    const char *rest = file && fgets(line, sizeof line, file) ? strrchr(line, ')') : NULL;
    if (file)
        fclose(file);
    return rest && sscanf(rest, ") %*c %*d %*d %*d %*d %*d %u", &flags) == 1 &&
           !(flags & PF_EXITING);
}

/* -1: the process has no descriptors left to find out. */
static int count_alive(void)
{
    int count = 0;
    DIR *folder = opendir("/proc/self/task");
    if (!folder)
        return -1;
    for (struct dirent *entry; (entry = readdir(folder));)
        count += entry->d_name[0] != '.' && is_alive(entry->d_name);
    closedir(folder);
    return count > 0 ? count : -1;
}

/* pthread_join() returns before the kernel has removed the thread, so this waits for that. */
int process_threads(void)
{
    for (struct wait wait = wait_for(10000);;) {
        int alive = count_alive(), listed = (int)status_value("Threads:");
        if (alive < 0 || alive == listed || !wait_more(&wait))
            return listed;
    }
}

/* The letter of proc(5), or 0 if the process or thread is gone. */
static char state_in(const char *path)
{
    char line[256] = "";
    FILE *file = fopen(path, "re");
    const char *state = file && fgets(line, sizeof line, file) ? strrchr(line, ')') : NULL;
    if (file)
        fclose(file);
    return state ? state[2] : 0;
}

static bool sleeps(const char *thread)
{
    char path[300];
    snprintf(path, sizeof path, "/proc/self/task/%s/stat", thread);
    char state = state_in(path);
    return !state || state == 'S';
}

/* The signal is repeated, because the end of a pause of the whole test cancels a pending one. */
void process_suspend(pid_t pid)
{
    char path[40];
    snprintf(path, sizeof path, "/proc/%d/stat", (int)pid);
    for (struct wait wait = wait_for(10000); state_in(path) != 'T';)
        ck_assert_msg(kill(pid, SIGSTOP) == 0 && wait_more(&wait), "process %d does not stop", pid);
}

bool process_others_sleep(void *unused)
{
    bool all = true;
    struct dirent *entry;
    DIR *folder = opendir("/proc/self/task");
    (void)unused;
    while (folder && (entry = readdir(folder)))
        if (entry->d_name[0] != '.' && (pid_t)strtol(entry->d_name, NULL, 10) != getpid())
            all = sleeps(entry->d_name) && all;
    if (folder)
        closedir(folder);
    return all;
}

int process_fds(void)
{
    int count = 0;
    DIR *folder = opendir("/proc/self/fd");
    while (folder && readdir(folder))
        count++;
    if (folder)
        closedir(folder);
    return count - 3; /* ".", ".." and the folder itself */
}

static int compare(const void *a, const void *b)
{
    double x = *(const double *)a, y = *(const double *)b;
    return (x > y) - (x < y);
}

double figures_print(const char *what, const char *unit, double *values, size_t count)
{
    if (count == 0) {
        printf("figure: %s: n=0\n", what);
        return 0;
    }
    qsort(values, count, sizeof *values, compare);
    double p95 = values[(count * 95 + 99) / 100 - 1];
    printf("figure: %s: n=%zu p50=%.1f p95=%.1f max=%.1f %s\n", what, count,
           values[(count - 1) / 2], p95, values[count - 1], unit);
    fflush(stdout);
    return p95;
}
