/* it_group_crash.c - members under a supervisor, and jobs that kill the process that handles them:
 * each of these ends as one dead letter, and nothing else does. */
#include "harness/bus.h"
#include "harness/recorder.h"
#include "harness/suite.h"
#include "harness/until.h"
#include <fcntl.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

enum { SOON = 60000, JOBS = 30, MEMBERS_MAX = 3 };

#define STREAM "evbus:group:{0}:g:evbus:events:job"

/* ---- a member, in a process of its own ---- */

static int book = -1;

static void note(char what, const evbus_event *event)
{
    char line[40];
    int length = snprintf(line, sizeof line, "%c %d %d\n", what, event_number(event),
                          evbus_event_attempt(event));
    if (write(book, line, (size_t)length) != length)
        _exit(9);
}

static atomic_int running;

/* A slow job. It returns only if it is alone in the process; otherwise a neighbour crashes first. */
static void outlast_neighbours(void)
{
    nap_us(200000);
    while (atomic_load(&running) > 1)
        nap_us(1000);
}

/* The job's attribute "kills" says after how many milliseconds. */
static int work(evbus_sub *sub, evbus_event *event, void *user)
{
    const char *kills = evbus_event_attr(event, "kills");
    (void)sub;
    (void)user;
    note('b', event);
    atomic_fetch_add(&running, 1);
    nap_us(kills ? atoi(kills) * INT64_C(1000) : 1000);
    if (kills) {
        signal(SIGABRT, SIG_DFL); /* a sanitizer would report it */
        abort();
    }
    if (user && event_number(event) == 1)
        outlast_neighbours();
    atomic_fetch_sub(&running, 1);
    note('e', event);
    return 0;
}

/* member SOCKET BOOK NAME OPTIONS */
static int member_main(char **argv)
{
    const char *set[][2] = {{"redis.url", argv[2]},
                            {"cluster.sharding", server_sharding()},
                            {"group.consumer", argv[4]},
                            {"workers", "4"},
                            {"group.reclaim", "1s"},
                            {"redis.ping.interval", "200ms"},
                            {"reconnect.backoff.max", "100ms"}};
    evbus_config *config = evbus_config_new();
    for (size_t i = 0; i < sizeof set / sizeof set[0]; i++)
        if (evbus_config_set(config, set[i][0], set[i][1]) != 0)
            return 8;
    book = open(argv[3], O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, 0600);
    evbus *bus = evbus_open(config);
    void *first_is_slow = strncmp(argv[4], "slow", 4) ? NULL : &running;
    if (book < 0 || !evbus_subscribe(bus, "job", argv[5], work, first_is_slow))
        return 8;
    for (;;)
        pause();
}

/* ---- the supervisor ---- */

static struct server *server;
static char path[120];
static pid_t members[MEMBERS_MAX];
static int deaths;

static void start_member(int i, const char *name, const char *options)
{
    char own[40];
    snprintf(own, sizeof own, name ? "%s%d" : "node", name, i);
    pid_t parent = getpid();
    members[i] = fork();
    if (members[i] == 0) {
        prctl(PR_SET_PDEATHSIG, SIGKILL);
        if (getppid() == parent)
            execl("/proc/self/exe", "it_group_crash", "member", server->url, path, own, options,
                  (char *)NULL);
        _exit(127);
    }
    ck_assert_int_gt(members[i], 0);
}

static void supervise(int count, const char *name, const char *options)
{
    for (int i = 0; i < count; i++) {
        int status;
        if (waitpid(members[i], &status, WNOHANG) != members[i])
            continue;
        ck_assert_msg(WIFSIGNALED(status), "a member ended with %d", WEXITSTATUS(status));
        deaths++;
        start_member(i, name, options);
    }
}

static void end_members(int count)
{
    for (int i = 0; i < count; i++) {
        kill(members[i], SIGKILL);
        waitpid(members[i], NULL, 0);
    }
}

struct tally {
    int begun[JOBS + 1], ended[JOBS + 1];
};

static struct tally read_book(void)
{
    struct tally all = {0};
    char what;
    int number, attempt;
    FILE *in = fopen(path, "r");
    while (in && fscanf(in, " %c %d %d", &what, &number, &attempt) == 3) {
        ck_assert(number > 0 && number <= JOBS);
        (what == 'b' ? all.begun : all.ended)[number]++;
    }
    if (in)
        fclose(in);
    return all;
}

static atomic_int letters[JOBS + 1];

static int on_letter(evbus_sub *sub, evbus_event *event, void *user)
{
    (void)sub;
    (void)user;
    atomic_fetch_add(&letters[event_number(event)], 1);
    return 0;
}

static void publish(evbus *bus, int number, int kills_ms)
{
    char ms[12];
    evbus_event *event = event_numbered("job", 0, number, 0);
    snprintf(ms, sizeof ms, "%d", kills_ms);
    if (kills_ms >= 0)
        ck_assert_int_eq(evbus_event_set_attr(event, "kills", ms), 0);
    ck_assert_int_gt(evbus_publish_event(bus, event, 0), 0);
    evbus_event_unref(event);
}

static const struct {
    int members;
    const char *name, *options;
    int retries, kills[3], after_ms; /* kills: numbers of jobs */
} crashes[] = {
    {1, NULL, "group=g retries=2", 2, {13}, 0},
    {3, NULL, "group=g retries=2", 2, {13}, 0},
    {1, NULL, "group=g retries=1 size=1", 1, {1}, 0},
    {3, NULL, "group=g retries=2 size=4", 2, {30}, 0},
    {3, NULL, "group=g retries=1 deliver=workers key=none", 1, {5}, 30},
    {1, NULL, "group=g retries=1 deliver=workers key=none size=1000", 1, {5, 6, 20}, 5},
    {1, "worker", "group=g retries=3", 3, {13}, 0}, /* the name is kept over restarts */
    {1, NULL, "group=g retries=0", 0, {13}, 0},
};

static int killers(int which, int number)
{
    int found = 0;
    for (int i = 0; i < 3; i++)
        found += crashes[which].kills[i] == number;
    return found;
}

/* Jobs wait, and members come. */
START_TEST(one_kills_none_else)
{
    int count = crashes[_i].members, retries = crashes[_i].retries;
    atomic_int none = 0;
    snprintf(path, sizeof path, "%s/book.%d", suite_folder(), _i);
    unlink(path);
    server = server_start(NULL);
    evbus *bus = server_bus(server, "bus.mode", "hybrid", NULL);
    evbus_sub *first = bus_subscribe(bus, "job", "group=g", handle_count, &none);
    ck_assert_int_eq(evbus_sub_wait(first, SOON), 0);
    bus_unsubscribe(first); /* the group stands, without members */
    bus_subscribe(bus, "job.dead", NULL, on_letter, NULL);
    expect_connected(bus, SOON);
    for (int n = 1; n <= JOBS; n++)
        publish(bus, n, killers(_i, n) ? crashes[_i].after_ms : -1);
    ck_assert_int_eq(evbus_flush(bus, SOON), 0);
    deaths = 0;
    for (int i = 0; i < count; i++)
        start_member(i, crashes[_i].name, crashes[_i].options);
    for (struct wait w = wait_for(SOON); server_command(server, "XLEN " STREAM) && wait_more(&w);)
        supervise(count, crashes[_i].name, crashes[_i].options);
    end_members(count);
    struct tally all = read_book();
    char *left = server_text(server, "XPENDING " STREAM " evbus - + 40");
    for (int n = 1; n <= JOBS; n++) {
        int kills = killers(_i, n);
        for (struct wait w = wait_for(5000); atomic_load(&letters[n]) < kills && wait_more(&w);)
            continue;
        ck_assert_msg(atomic_load(&letters[n]) == kills,
                      "job %d: %d letters; begun %d, ended %d; %s", n, atomic_load(&letters[n]),
                      all.begun[n], all.ended[n], left);
        if (kills) /* the first time nobody knows which of those in hand it was */
            ck_assert_msg(all.begun[n] >= 1 && all.begun[n] <= (retries ? retries + 1 : 2),
                          "job %d was begun %d times", n, all.begun[n]);
        else
            ck_assert_msg(all.ended[n] >= 1, "job %d was not handled: %s", n, left);
    }
    free(left);
    printf("%s, %d members: %d deaths\n", crashes[_i].options, count, deaths);
    bus_end(bus);
    server_free(server);
}
END_TEST

/* A slow, healthy job is followed by jobs that all crash the process. */
START_TEST(slow_job_is_not_blamed_for_its_neighbours)
{
    static const char options[] = "group=g retries=2 deliver=workers key=none size=2";
    atomic_int none = 0;
    snprintf(path, sizeof path, "%s/neighbours", suite_folder());
    unlink(path);
    server = server_start(NULL);
    evbus *bus = server_bus(server, "bus.mode", "hybrid", NULL);
    evbus_sub *first = bus_subscribe(bus, "job", "group=g", handle_count, &none);
    ck_assert_int_eq(evbus_sub_wait(first, SOON), 0);
    bus_unsubscribe(first);
    ck_assert_int_eq(evbus_close(bus, suite_patience(SOON)), 0);
    bus_end(bus); /* it no longer reads */
    bus = server_bus(server, "bus.mode", "hybrid", NULL);
    expect_connected(bus, SOON);
    for (int n = 1; n <= JOBS; n++)
        publish(bus, n, n > 1 ? 10 : -1);
    ck_assert_int_eq(evbus_flush(bus, SOON), 0);
    start_member(0, "slow", options);
    for (struct wait w = wait_for(SOON);
         !read_book().ended[1] && server_command(server, "XLEN " STREAM) == JOBS && wait_more(&w);)
        supervise(1, "slow", options);
    end_members(1);
    struct tally all = read_book();
    ck_assert_msg(all.ended[1] > 0, "it began %d times and never ended", all.begun[1]);
    ck_assert_int_le(all.begun[1], 3);
    bus_end(bus);
    server_free(server);
}
END_TEST

int main(int argc, char **argv)
{
    if (argc == 6 && !strcmp(argv[1], "member"))
        return member_main(argv);
    Suite *suite = suite_create("group crash");
    TCase *all = tcase_create("one_kills_none_else");
    tcase_set_timeout(all, 120);
    tcase_add_loop_test(all, one_kills_none_else, 0, (int)(sizeof crashes / sizeof crashes[0]));
    suite_add_tcase(suite, all);
    TCase *slow = tcase_create("neighbours");
    tcase_set_timeout(slow, 120);
    tcase_add_test(slow, slow_job_is_not_blamed_for_its_neighbours);
    suite_add_tcase(suite, slow);
    return suite_run(suite, argc, argv);
}
