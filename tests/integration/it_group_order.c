/*
 * it_group_order.c - a group with a pattern and key=attr:customer, its members in processes that are
 * killed and frozen: no two events of a customer are handled at a time, and all in their order. An
 * event whose member died comes again before the next one.
 */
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

enum { SOON = 120000, MEMBERS = 8, RECLAIM_MS = 1000 };

#define STREAM "evbus:group:{0}:g:evbus:events:order.*"
#define LINE   "evbus:line:{0}:g:evbus:events:order.*"

/* ---- a member, in a process of its own ---- */

static int book = -1;

/* One line at a time, in one order for all processes. */
static void note(char what, int customer, int number, int process)
{
    char line[60];
    int length = snprintf(line, sizeof line, "%c %d %d %d\n", what, customer, number, process);
    if (write(book, line, (size_t)length) != length)
        _exit(9);
}

static int work(evbus_sub *sub, evbus_event *event, void *user)
{
    int customer = atoi(evbus_event_attr(event, "customer")), number = event_number(event);
    (void)sub;
    (void)user;
    note('b', customer, number, getpid());
    nap_us(2000 + 2000 * (number % 5));
    note('e', customer, number, getpid());
    return 0;
}

static void open_book(const char *path)
{
    book = open(path, O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, 0600);
    if (book < 0)
        _exit(8);
}

/* member SOCKET BOOK */
static int member_main(char **argv)
{
    const char *set[][2] = {{"redis.url", argv[2]},
                            {"cluster.sharding", server_sharding()},
                            {"workers", "4"},
                            {"group.reclaim", "1s"},
                            {"redis.ping.interval", "200ms"},
                            {"reconnect.backoff.max", "100ms"},
                            {"group.retries", "1000"}};
    evbus_config *config = evbus_config_new();
    for (size_t i = 0; i < sizeof set / sizeof set[0]; i++)
        if (evbus_config_set(config, set[i][0], set[i][1]) != 0)
            return 8;
    open_book(argv[3]);
    evbus *bus = evbus_open(config);
    if (!evbus_subscribe(bus, "order.*", "group=g key=attr:customer deliver=workers size=16", work,
                         NULL))
        return 8;
    for (;;)
        pause();
}

/* ---- faults ---- */

static struct server *server;
static char path[120];
static pid_t members[MEMBERS];

static void start_member(int i)
{
    pid_t parent = getpid();
    members[i] = fork();
    if (members[i] == 0) {
        prctl(PR_SET_PDEATHSIG, SIGKILL);
        if (getppid() == parent)
            execl("/proc/self/exe", "it_group_order", "member", server->url, path, (char *)NULL);
        _exit(127);
    }
    ck_assert_int_gt(members[i], 0);
}

static void kill_member(int i)
{
    kill(members[i], SIGKILL);
    waitpid(members[i], NULL, 0);
    note('x', 0, 0, members[i]);
}

/* For longer than others wait for it. */
static void freeze_member(int i)
{
    int status;
    kill(members[i], SIGSTOP);
    waitpid(members[i], &status, WUNTRACED);
    note('x', 0, 0, members[i]);
    nap_us(INT64_C(3000) * RECLAIM_MS);
    kill(members[i], SIGCONT);
}

/* ---- judging ---- */

struct line { /* a customer's */
    int last, held_by;
};

/* What a member that was killed or frozen had begun is nobody's. */
static void judge(const char *faults, int customers, int each)
{
    struct line *lines = calloc((size_t)customers, sizeof *lines);
    FILE *in = fopen(path, "r");
    char what;
    int customer, number, process, again = 0;
    ck_assert(lines && in);
    while (fscanf(in, " %c %d %d %d", &what, &customer, &number, &process) == 4) {
        struct line *line = &lines[customer];
        if (what == 'x') {
            for (int i = 0; i < customers; i++)
                lines[i].held_by = lines[i].held_by == process ? 0 : lines[i].held_by;
        } else if (what == 'e') {
            line->held_by = line->held_by == process ? 0 : line->held_by;
        } else {
            ck_assert_msg(!line->held_by, "customer %d: %d begun by %d while %d has %d", customer,
                          number, process, line->held_by, line->last);
            ck_assert_msg(number == line->last + 1 || number == line->last,
                          "customer %d: %d came after %d", customer, number, line->last);
            again += number == line->last;
            line->last = number;
            line->held_by = process;
        }
    }
    for (int i = 0; i < customers; i++)
        ck_assert_msg(lines[i].last == each, "customer %d: %d of %d events came", i, lines[i].last,
                      each);
    printf("figure: %d customers, %d events each, %s: %d events came again\n", customers, each,
           faults, again);
    fclose(in);
    free(lines);
}

/* The group has all events, and none is left. */
static bool is_drained(void *unused)
{
    char *given = server_text(server, "HGET evbus:feed:{0}:g:evbus:events:order.* at");
    char *last = server_text(server, "HGET evbus:history:{0}:state last");
    bool all = !strcmp(given, last);
    (void)unused;
    free(given);
    free(last);
    return all && server_command(server, "XLEN " STREAM) == 0 &&
           server_command(server, "ZCARD " LINE) == 0;
}

static void publish(evbus *bus, int customer, int number)
{
    char name[12];
    evbus_event *event = event_numbered(number % 2 ? "order.new" : "order.paid", 0, number, 0);
    snprintf(name, sizeof name, "%d", customer);
    ck_assert_int_eq(evbus_event_set_attr(event, "customer", name), 0);
    ck_assert_msg(evbus_publish_event(bus, event, 0) > 0, "%s", evbus_last_error());
    evbus_event_unref(event);
}

/* EVB_TEST_KILLS: how many members are killed; every fifth one is frozen instead. */
START_TEST(one_customer_one_member)
{
    int kills = suite_number("EVB_TEST_KILLS", 1, 1000, 10);
    int customers = 20 * kills, each = 10;
    char faults[60];
    snprintf(path, sizeof path, "%s/book", suite_folder());
    snprintf(faults, sizeof faults, "%d members killed or frozen", kills);
    unsigned seed = suite_seed("faults");
    open_book(path);
    server = server_start(NULL);
    evbus *bus = server_bus(server, "bus.mode", "hybrid", "redis.ping.interval", "200ms", NULL);
    atomic_int none = 0;
    evbus_sub *first =
        bus_subscribe(bus, "order.*", "group=g key=attr:customer", handle_count, &none);
    ck_assert_msg(evbus_sub_wait(first, SOON) == 0, "%s", evbus_last_error());
    bus_unsubscribe(first); /* the group stands, without members */
    for (int i = 0; i < MEMBERS; i++)
        start_member(i);
    for (int n = 1, fault = 0; n <= each; n++)
        for (int customer = 0; customer < customers; customer++) {
            publish(bus, customer, n);
            if ((n - 1) * customers + customer < (fault + 1) * customers * each / (kills + 1))
                continue;
            int i = rand_r(&seed) % MEMBERS;
            nap_us(rand_r(&seed) % 40000); /* in the midst of what was just published */
            if (fault++ % 5 == 4) {
                freeze_member(i);
            } else {
                kill_member(i);
                start_member(i);
            }
            nap_us(100000);
        }
    ck_assert_int_eq(evbus_flush(bus, SOON), 0);
    if (!until(is_drained, NULL, SOON))
        ck_abort_msg("%lld entries and %lld waiting are left",
                     server_command(server, "XLEN " STREAM), server_command(server, "ZCARD " LINE));
    for (int i = 0; i < MEMBERS; i++)
        kill_member(i);
    judge(faults, customers, each);
    bus_end(bus);
    server_free(server);
}
END_TEST

int main(int argc, char **argv)
{
    if (argc == 4 && !strcmp(argv[1], "member"))
        return member_main(argv);
    Suite *suite = suite_create("group order");
    suite_add(suite, "one_customer_one_member", one_customer_one_member, 600);
    return suite_run(suite, argc, argv);
}
