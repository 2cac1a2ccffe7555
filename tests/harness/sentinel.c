/* sentinel.c - a master, its replicas, and Sentinels. */
#include "harness/sentinel.h"
#include "harness/check.h"
#include "harness/until.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { START_MS = 20000 };

static void run_data(struct sentinels *all)
{
    char lines[200] = "repl-diskless-sync-delay 0\nrepl-ping-replica-period 1\n";
    size_t length = strlen(lines);
    for (int i = 0; i < SENTINEL_DATA; i++) {
        if (i == 1)
            snprintf(lines + length, sizeof lines - length, "replicaof 127.0.0.1 %d\n",
                     all->data[0]->port);
        all->data[i] = server_plan(true, lines);
        server_run(all->data[i]);
    }
}

static bool has_replicas(void *master)
{
    char *text = server_text(master, "INFO replication");
    bool all = strstr(text, "connected_slaves:2") && strstr(text, "slave0:") &&
               !strstr(text, "state=wait") && !strstr(text, "state=send");
    free(text);
    return all;
}

/* "...\nnum-slaves\n2\n..." */
static int number_of(const char *text, const char *name)
{
    const char *at = strstr(text, name);
    return at ? atoi(at + strlen(name)) : -1;
}

static bool knows_all(void *sentinel)
{
    char *text = server_text(sentinel, "SENTINEL MASTER mymaster");
    bool all = number_of(text, "\nnum-slaves\n") == SENTINEL_DATA - 1 &&
               number_of(text, "\nnum-other-sentinels\n") == SENTINEL_WATCH - 1 &&
               strstr(text, "\nflags\nmaster\n");
    free(text);
    return all;
}

/* As it knows them: in reach, and following. */
static bool has_good_replicas(void *sentinel)
{
    static const char follows[] = "\nmaster-link-status\nok\n", fine[] = "\nflags\nslave\n";
    char *text = server_text(sentinel, "SENTINEL REPLICAS mymaster");
    int count = 0;
    for (const char *at = text; (at = strstr(at, follows)); at++)
        count++;
    for (const char *at = text; (at = strstr(at, fine)); at++)
        count++;
    free(text);
    return count == 2 * (SENTINEL_DATA - 1);
}

void sentinels_settle(struct sentinels *all, struct server *master)
{
    struct wait wait = wait_for(START_MS);
    ck_assert(until(has_replicas, master, START_MS));
    for (int i = 0; i < SENTINEL_WATCH; i++) {
        while (sentinels_master(all, i) != master)
            ck_assert(wait_more(&wait));
        ck_assert(until(knows_all, all->watch[i], START_MS));
        ck_assert(until(has_good_replicas, all->watch[i], START_MS));
    }
}

void sentinels_start(struct sentinels *all, const char *lines)
{
    char config[500];
    run_data(all);
    ck_assert(until(has_replicas, all->data[0], START_MS));
    snprintf(config, sizeof config,
             "sentinel monitor mymaster 127.0.0.1 %d 2\n"
             "sentinel down-after-milliseconds mymaster 600000\n"
             "sentinel failover-timeout mymaster 600000\n%s",
             all->data[0]->port, lines ? lines : "");
    all->hosts[0] = '\0';
    for (int i = 0; i < SENTINEL_WATCH; i++) {
        all->watch[i] = server_plan(true, config);
        all->watch[i]->sentinel = true;
        server_run(all->watch[i]);
        /* After a pause of two seconds it would do nothing for 30. Redis 6 lacks this command. */
        server_command(all->watch[i], "SENTINEL DEBUG tilt-trigger 600000 tilt-period 1");
        snprintf(all->hosts + strlen(all->hosts), 20, "%s127.0.0.1:%d", i ? "," : "",
                 all->watch[i]->port);
    }
    sentinels_settle(all, all->data[0]);
}

void sentinels_detect_failures(struct sentinels *all, int silence_ms)
{
    for (int i = 0; i < SENTINEL_WATCH; i++) {
        long long rc = server_command(
            all->watch[i], "SENTINEL SET mymaster down-after-milliseconds %d failover-timeout 5000",
            silence_ms);
        ck_assert_msg(rc == 0, "%s", server_error());
    }
}

void sentinels_end(struct sentinels *all)
{
    for (int i = 0; i < SENTINEL_WATCH; i++)
        server_free(all->watch[i]);
    for (int i = 0; i < SENTINEL_DATA; i++)
        server_free(all->data[i]);
}

struct server *sentinels_master(struct sentinels *all, int i)
{
    char *text = server_text(all->watch[i], "SENTINEL GET-MASTER-ADDR-BY-NAME mymaster");
    const char *port = strchr(text, '\n');
    int number = port ? atoi(port + 1) : 0;
    free(text);
    for (int n = 0; n < SENTINEL_DATA; n++)
        if (all->data[n]->port == number)
            return all->data[n];
    return NULL;
}

/* Whether the first Sentinel has chosen the successor of `old`. */
static bool has_chosen(struct sentinels *all, const struct server *old)
{
    char *text = server_text(all->watch[0], "SENTINEL REPLICAS mymaster");
    bool promoted = strstr(text, "promoted") != NULL;
    free(text);
    return promoted || sentinels_master(all, 0) != old;
}

static bool is_failing_over(struct server *sentinel)
{
    char *text = server_text(sentinel, "SENTINEL MASTER mymaster");
    bool in_progress = strstr(text, "failover_in_progress") != NULL;
    free(text);
    return in_progress;
}

/* A Sentinel refuses the command, or abandons the failover before it has chosen a replica, if it
 * has not heard from the replicas for five seconds. */
void sentinels_fail_over(struct sentinels *all)
{
    struct wait wait = wait_for(START_MS);
    while (is_failing_over(all->watch[0]))
        ck_assert_msg(wait_more(&wait), "the last failover does not end");
    const struct server *old = sentinels_master(all, 0);
    do {
        while (server_command(all->watch[0], "SENTINEL FAILOVER mymaster") < 0)
            ck_assert_msg(wait_more(&wait), "%s", server_error());
        while (is_failing_over(all->watch[0]) && !has_chosen(all, old))
            ck_assert_msg(wait_more(&wait), "the Sentinel chooses no replica");
    } while (!has_chosen(all, old));
}
