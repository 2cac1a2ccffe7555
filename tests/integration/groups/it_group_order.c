/*
 * it_group_order.c - a group with a pattern and key=attr:customer, its members in processes that are
 * killed and frozen: no two events of a customer are handled at a time, and all in their order. An
 * event whose member died comes again before the next one.
 *
 * group.reclaim never passes by itself, because a live member that is delayed for that long would
 * count as dead. The test makes it pass for the members that it has killed or frozen.
 */
#include "base/clock.h"
#include "bus/bus.h"
#include "harness/must.h"
#include "harness/bus.h"
#include "harness/process.h"
#include "harness/recorder.h"
#include "harness/suite.h"
#include "harness/until.h"
#include "redis/group_index.h"
#include "redis/shard/access.h"
#include <fcntl.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

enum { SOON = 120000, MEMBERS = 8, RECLAIM_MS = 600000, KILLS_MAX = 1000 };
enum { PIDS = 1 << 22 }; /* Linux has no more */

#define STREAM "evbus:group:{0}:g:evbus:events:order.*"
#define LINE   "evbus:line:{0}:g:evbus:events:order.*"

/* ---- a member, in a process of its own ---- */

static int book = -1;
static atomic_int *freezes; /* of each member; in memory that all processes share */
static int own_slot;
static _Thread_local int freezes_seen; /* when this thread last read the clock */

/* Each freeze takes twice group.reclaim on the member's clock. */
static int64_t member_clock_us(void)
{
    freezes_seen = atomic_load(&freezes[own_slot]);
    return now_us() + INT64_C(2000) * RECLAIM_MS * freezes_seen;
}

/* A member has a new identity after each freeze. */
static int identity(pid_t pid, int freeze_count)
{
    return pid + freeze_count * PIDS;
}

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
    int process = identity(getpid(), freezes_seen);
    (void)sub;
    (void)user;
    note('b', customer, number, process);
    nap_us(2000 + 2000 * (number % 5));
    note('e', customer, number, process);
    return 0;
}

static void open_book(const char *path)
{
    char shared[140];
    size_t size = MEMBERS * sizeof *freezes;
    snprintf(shared, sizeof shared, "%s.freezes", path);
    int fd = open(shared, O_RDWR | O_CREAT | O_CLOEXEC, 0600);
    book = open(path, O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, 0600);
    if (book < 0 || fd < 0 || ftruncate(fd, (off_t)size) != 0)
        _exit(8);
    freezes = mmap(NULL, size, PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);
    if (freezes == MAP_FAILED)
        _exit(8);
    close(fd);
}

/* member SOCKET BOOK SLOT */
static int member_main(char **argv)
{
    char consumer[16];
    snprintf(consumer, sizeof consumer, "%d", (int)getpid());
    const char *set[][2] = {{"redis.url", argv[2]},
                            {"cluster.sharding", server_sharding()},
                            {"workers", "4"},
                            {"group.consumer", consumer},
                            {"group.reclaim", "10m"},
                            {"redis.ping.interval", "200ms"},
                            {"reconnect.backoff.max", "100ms"},
                            {"group.retries", "1000"}};
    evbus_config *config = patient_config();
    for (size_t i = 0; i < sizeof set / sizeof set[0]; i++)
        if (evbus_config_set(config, set[i][0], set[i][1]) != 0)
            return 8;
    open_book(argv[3]);
    own_slot = atoi(argv[4]);
    evb_clock_set(NULL, member_clock_us);
    evbus *bus = evbus_open(config);
    if (!evbus_subscribe(bus, "order.*", "group=g key=attr:customer deliver=workers size=16", work,
                         NULL))
        return 8;
    for (;;)
        pause();
}

/* ---- faults ---- */

static struct server *server;
static evbus *publisher;
static char path[120];
static pid_t members[MEMBERS];

static void start_member(int i)
{
    pid_t parent = getpid();
    char slot[12];
    snprintf(slot, sizeof slot, "%d", i);
    members[i] = fork();
    if (members[i] == 0) {
        prctl(PR_SET_PDEATHSIG, SIGKILL);
        if (getppid() == parent)
            execl("/proc/self/exe", "it_group_order", "member", server->url, path, slot,
                  (char *)NULL);
        _exit(127);
    }
    ck_assert_int_gt(members[i], 0);
}

/* Makes the jobs of a member overdue, and notifies the others. No grace period applies to the
 * consumer (gone). */
static void expire_jobs(pid_t member)
{
    static const char script[] =
        "for _, job in ipairs(redis.call('XPENDING', KEYS[1], 'evbus', '-', '+', 999, ARGV[1])) do "
        "redis.call('XCLAIM', KEYS[1], 'evbus', '(gone)', 0, job[1], 'IDLE', ARGV[2], "
        "'RETRYCOUNT', job[4], 'JUSTID') end "
        "redis.call('PUBLISH', ARGV[3], 'retry 0 ' .. KEYS[1]) return 1";
    const char *control = evb_redis_groups(&publisher->partition->redis)->control;
    server_command(server, "XLEN " STREAM); /* Redis has read all that the member sent */
    ck_assert_int_eq(server_command(server, "EVAL %s 1 " STREAM " %d %d %s", script, (int)member,
                                    2 * RECLAIM_MS, control),
                     1);
}

static void kill_member(int i)
{
    kill(members[i], SIGKILL);
    waitpid(members[i], NULL, 0);
    note('x', 0, 0, identity(members[i], freezes[i]));
    expire_jobs(members[i]);
}

/* For longer than others wait for it. Meanwhile they take over its jobs, and those that follow. */
static void freeze_member(int i)
{
    process_suspend(members[i]);
    note('x', 0, 0, identity(members[i], freezes[i]++));
    for (int step = 0; step < 5; step++) { /* its blocked read may get more */
        expire_jobs(members[i]);
        nap_us(100000);
    }
    kill(members[i], SIGCONT);
}

/* ---- judging ---- */

struct line { /* a customer's */
    int last, held_by;
};

static bool contains(const int *identities, int count, int process)
{
    while (count > 0 && identities[count - 1] != process)
        count--;
    return count > 0;
}

/* What a member that was killed or frozen had begun is nobody's. That includes a job that was
 * frozen between the library's last check and the handler's first line. */
static void judge(const char *faults, int customers, int each)
{
    struct line *lines = calloc((size_t)customers, sizeof *lines);
    FILE *in = fopen(path, "r");
    char what;
    int customer, number, process, again = 0;
    int ended[KILLS_MAX + MEMBERS + 1], ends = 0;
    ck_assert(lines && in);
    while (fscanf(in, " %c %d %d %d", &what, &customer, &number, &process) == 4) {
        struct line *line = &lines[customer];
        if (what == 'x') {
            ended[ends++] = process;
            for (int i = 0; i < customers; i++)
                lines[i].held_by = lines[i].held_by == process ? 0 : lines[i].held_by;
        } else if (what == 'e') {
            line->held_by = line->held_by == process ? 0 : line->held_by;
        } else if (!contains(ended, ends, process)) {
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
    must(evbus_publish_event(bus, event, 0) > 0);
    evbus_event_unref(event);
}

/* EVB_TEST_KILLS: how many members are killed; every fifth one is frozen instead. */
START_TEST(one_customer_one_member)
{
    int kills = suite_number("EVB_TEST_KILLS", 1, KILLS_MAX, 10);
    int customers = 20 * kills, each = 10;
    char faults[60];
    snprintf(path, sizeof path, "%s/book", suite_folder());
    snprintf(faults, sizeof faults, "%d members killed or frozen", kills);
    unsigned seed = suite_seed("faults");
    open_book(path);
    server = server_start(NULL);
    evbus *bus = server_bus(server, "bus.mode", "hybrid", "redis.ping.interval", "200ms", NULL);
    publisher = bus;
    atomic_int none = 0;
    evbus_sub *first =
        bus_subscribe(bus, "order.*", "group=g key=attr:customer", handle_count, &none);
    must(evbus_sub_wait(first, SOON) == 0);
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
    if (argc == 5 && !strcmp(argv[1], "member"))
        return member_main(argv);
    Suite *suite = suite_create("group order");
    suite_add(suite, "one_customer_one_member", one_customer_one_member, 600);
    return suite_run(suite, argc, argv);
}
