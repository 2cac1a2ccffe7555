/*
 * test_dns.c - names to addresses: answers that come, fail, come late or never. This
 * program's getaddrinfo() stands before the system's; it answers when the test lets it.
 */
#include "base/clock.h"
#include "base/list.h"
#include "fixtures/unit.h"
#include "harness/failing.h"
#include "harness/scripted.h"
#include "harness/soon.h"
#include "harness/suite.h"
#include "redis/conn/dns.h"
#include <arpa/inet.h>
#include <errno.h>
#include <event2/event.h>
#include <evbus.h>
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <netdb.h>
#include <stdio.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

enum { ABANDONED_MOST = 16 };

/* ---- the resolver ---- */

static atomic_int asked, answered; /* calls that came; whose thread is done */
static atomic_int held;            /* calls after the first so many wait for release() */
static atomic_int outcome;         /* what it returns; 0: `answers` addresses, of both families */
static atomic_int answers;
static pthread_key_t thread_end;

static void count_thread_end(void *count)
{
    atomic_fetch_add((atomic_int *)count, 1);
}

struct answer {
    struct addrinfo info;
    union {
        struct sockaddr any;
        struct sockaddr_in four;
        struct sockaddr_in6 six;
    } address;
};

static struct addrinfo *answer_new(int n, struct addrinfo *next)
{
    struct answer *answer = calloc(1, sizeof *answer);
    char text[32];
    snprintf(text, sizeof text, n % 2 ? "2001:db8::%d" : "10.0.0.%d", n);
    answer->info.ai_family = answer->address.any.sa_family = n % 2 ? AF_INET6 : AF_INET;
    answer->info.ai_addr = &answer->address.any;
    answer->info.ai_addrlen = n % 2 ? sizeof answer->address.six : sizeof answer->address.four;
    answer->info.ai_next = next;
    inet_pton(answer->info.ai_family, text,
              n % 2 ? (void *)&answer->address.six.sin6_addr
                    : (void *)&answer->address.four.sin_addr);
    return &answer->info;
}

int getaddrinfo(const char *node, const char *service, const struct addrinfo *hints,
                struct addrinfo **found)
{
    int mine = atomic_fetch_add(&asked, 1);
    if (strcmp(node, "redis.example") != 0 || service || hints->ai_family != AF_UNSPEC ||
        hints->ai_socktype != SOCK_STREAM)
        return EAI_BADFLAGS;
    while (mine >= atomic_load(&held))
        pause_briefly();
    int rc = atomic_load(&outcome);
    *found = NULL;
    for (int n = rc ? 0 : atomic_load(&answers); n > 0; n--)
        *found = answer_new(n, *found);
    pthread_setspecific(thread_end, &answered);
    errno = EMFILE;
    return rc;
}

void freeaddrinfo(struct addrinfo *list)
{
    while (list) {
        struct addrinfo *next = list->ai_next;
        free(evb_container(list, struct answer, info));
        list = next;
    }
}

static void hold(void)
{
    atomic_store(&held, atomic_load(&asked));
}

static void release(void)
{
    atomic_store(&held, INT32_MAX);
}

/* ---- who asks ---- */

static struct event_base *base;
static struct evb_loop loop;
static struct evb_dns dns;
static int calls, last_count;
static struct evb_address last[EVB_ADDRESSES];
static char last_why[200];
static bool stop_in_done;

static void on_done(const struct evb_address *addresses, int count, const char *why, void *user)
{
    ck_assert_ptr_eq(user, &calls);
    calls++;
    last_count = count;
    ck_assert_int_le(count, EVB_ADDRESSES);
    memcpy(last, addresses, (size_t)count * sizeof *addresses);
    snprintf(last_why, sizeof last_why, "%s", why);
    if (stop_in_done)
        evb_dns_fini(&dns);
}

static void setup(void)
{
    failing_install();
    release();
    atomic_store(&answers, 2);
    ck_assert_int_eq(pthread_key_create(&thread_end, count_thread_end), 0);
    base = event_base_new();
    ck_assert_int_eq(evb_loop_init(&loop, base), 0);
    evb_dns_init(&dns, &loop, on_done, &calls);
}

static bool nothing_lives(void *unused)
{
    (void)unused;
    return failing_live() == 0;
}

/* What a lookup holds is given back when its thread ends. */
static void teardown(void)
{
    release();
    evb_dns_fini(&dns);
    run_for(base, 1);
    evb_loop_fini(&loop);
    event_base_free(base);
    await(nothing_lives, NULL);
}

static bool is_told(void *unused)
{
    (void)unused;
    return calls > 0;
}

static int start(void)
{
    return evb_dns_start(&dns, "redis.example", 7000);
}

static void expect_told(void)
{
    ck_assert(run_until(base, is_told, NULL, SOON));
    run_for(base, 5);
    ck_assert_int_eq(calls, 1);
    calls = 0;
}

/* ---- the tests ---- */

static const struct {
    const char *host;
    bool numeric;
} hosts[] = {
    {"127.0.0.1", true},      {"10.0.0.255", true},     {"::1", true},        {"fe80::1", true},
    {"::ffff:1.2.3.4", true}, {"localhost", false},     {"", false},          {"1.2.3", false},
    {"1.2.3.4.5", false},     {"1.2.3.4 ", false},      {"256.1.1.1", false}, {"0x7f.1", false},
    {"[::1]", false},         {"redis.example", false}, {"1.2.3.4\n", false}, {"::g", false},
};

START_TEST(numeric)
{
    ck_assert_int_eq(evb_dns_is_numeric(hosts[_i].host), hosts[_i].numeric);
}
END_TEST

START_TEST(found)
{
    static const char *const expected[] = {"2001:db8::1", "10.0.0.2", "2001:db8::3", "10.0.0.4",
                                           "2001:db8::5", "10.0.0.6", "2001:db8::7", "10.0.0.8"};
    stop_in_done = _i;
    atomic_store(&answers, 20);
    for (int round = 1; round <= 2; round++) {
        ck_assert_int_eq(start(), 0);
        ck_assert_int_eq(calls, 0);
        expect_told();
        ck_assert_int_eq(last_count, EVB_ADDRESSES);
        for (int i = 0; i < last_count; i++) {
            ck_assert_str_eq(last[i].host, expected[i]);
            ck_assert_int_eq(last[i].port, 7000);
            ck_assert_ptr_null(last[i].path);
        }
        ck_assert_int_eq(atomic_load(&asked), round);
    }
}
END_TEST

START_TEST(not_found)
{
    static const struct {
        int outcome;
        const char *why;
    } cases[] = {{EAI_NONAME, "Name or service not known"},
                 {EAI_AGAIN, "Temporary failure in name resolution"},
                 {EAI_SYSTEM, "Too many open files"},
                 {0, "no address"}};
    stop_in_done = _i;
    atomic_store(&answers, 0);
    for (size_t i = 0; i < EVB_COUNT(cases); i++) {
        atomic_store(&outcome, cases[i].outcome);
        ck_assert_int_eq(start(), 0);
        expect_told();
        ck_assert_int_eq(last_count, 0);
        ck_assert_str_eq(last_why, cases[i].why);
    }
}
END_TEST

/* The owner goes while the resolver works: its thread touches nothing that was the owner's. */
START_TEST(owner_goes)
{
    struct evb_dns *mine = malloc(sizeof *mine);
    struct evb_loop *own = malloc(sizeof *own);
    hold();
    ck_assert_int_eq(evb_loop_init(own, NULL), 0);
    evb_dns_init(mine, own, on_done, &calls);
    ck_assert_int_eq(evb_dns_start(mine, "redis.example", 1), 0);
    if (_i)
        await_count(&asked, 1);
    evb_dns_stop(mine);
    evb_dns_fini(mine);
    evb_loop_fini(own);
    free(mine);
    free(own);
    release();
    await_count(&answered, 1);
    await(nothing_lives, NULL);
    ck_assert_int_eq(calls, 0);
}
END_TEST

/* A resolver slower than the caller's patience: the same lookup is waited for again. */
START_TEST(waited_for_again)
{
    hold();
    for (int i = 0; i < 5; i++) {
        ck_assert_int_eq(start(), 0);
        await_count(&asked, 1);
        run_for(base, 1);
        evb_dns_stop(&dns);
    }
    if (_i == 0)
        ck_assert_int_eq(start(), 0);
    release();
    await_count(&answered, 1);
    if (_i == 1) { /* the answer comes while nobody waits */
        run_for(base, 20);
        ck_assert_int_eq(calls, 0);
        ck_assert_int_eq(start(), 0);
    }
    expect_told();
    ck_assert_int_eq(last_count, 2);
    ck_assert_int_eq(atomic_load(&asked), 1);
    ck_assert_int_eq(start(), 0); /* an answer counts once */
    expect_told();
    ck_assert_int_eq(atomic_load(&asked), 2);
}
END_TEST

/* Stopped and started within one turn of the loop, with the answer in its inbox. */
START_TEST(stopped_with_the_answer_there)
{
    ck_assert_int_eq(start(), 0);
    while (!evb_loop_has_rest(&loop))
        pause_briefly();
    evb_dns_stop(&dns);
    if (_i) {
        ck_assert_int_eq(start(), 0);
        expect_told();
    }
    run_for(base, 5);
    ck_assert_int_eq(calls, 0);
}
END_TEST

static atomic_llong ahead_us;

static int64_t later(void)
{
    return unit_now_us() + atomic_load(&ahead_us);
}

/* A lookup that hangs, an answer that is old, a failure: ask anew. */
START_TEST(asked_anew)
{
    evb_clock_set(NULL, later);
    if (_i == 0)
        hold();
    atomic_store(&outcome, _i == 2 ? EAI_AGAIN : 0);
    ck_assert_int_eq(start(), 0);
    evb_dns_stop(&dns);
    if (_i == 0)
        await_count(&asked, 1);
    else
        await_count(&answered, 1);
    run_for(base, 20);
    atomic_store(&ahead_us, _i == 0 ? 61000000 : _i == 1 ? 31000000 : 0);
    atomic_store(&held, INT32_MAX);
    atomic_store(&outcome, 0);
    ck_assert_int_eq(start(), 0);
    expect_told();
    ck_assert_int_eq(last_count, 2);
    ck_assert_int_eq(atomic_load(&asked), 2);
    evb_clock_set(NULL, NULL);
}
END_TEST

static void abandon_all(void)
{
    hold();
    for (int i = 0; i < ABANDONED_MOST; i++) {
        ck_assert_int_eq(start(), 0);
        evb_dns_fini(&dns);
    }
}

START_TEST(abandoned_ones_are_bounded)
{
    abandon_all();
    ck_assert_int_eq(start(), EVBUS_ETIMEDOUT);
    ck_assert_str_eq(evbus_last_error(),
                     "cannot resolve redis.example: 16 earlier lookups are still unanswered");
    release();
    await(nothing_lives, NULL);
    ck_assert_int_eq(start(), 0);
    expect_told();
}
END_TEST

/* The threads are the parent's, and so is their bound. */
START_TEST(a_child_begins_anew)
{
    int status;
    abandon_all();
    pid_t pid = fork();
    if (pid == 0)
        _exit(start() == 0 ? 0 : 1);
    ck_assert_int_eq(waitpid(pid, &status, 0), pid);
    ck_assert_int_eq(status, 0);
}
END_TEST

START_TEST(no_memory)
{
    failing_at(0, false);
    ck_assert_int_eq(start(), EVBUS_ENOMEM);
    ck_assert(failing_off());
    ck_assert_int_eq(start(), 0);
    expect_told();
}
END_TEST

/* clone(2) fails from now on, as it does where a process may have no more threads. */
static bool refuse_threads(void)
{
    struct sock_filter filter[] = {
        BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, nr)),
        BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_clone3, 1, 0),
        BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_clone, 0, 1),
        BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ERRNO | EAGAIN),
        BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW)};
    struct sock_fprog program = {EVB_COUNT(filter), filter};
    return prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) == 0 &&
           prctl(PR_SET_SECCOMP, SECCOMP_MODE_FILTER, &program) == 0;
}

static int start_without_a_thread(void)
{
    static const char why[] = "cannot resolve redis.example: no thread for it: "
                              "Resource temporarily unavailable";
    long before = failing_live();
    return !refuse_threads()                 ? 1
           : start() != EVBUS_ESYS           ? 2
           : strcmp(evbus_last_error(), why) ? 3
           : dns.lookup                      ? 4
           : failing_live() != before        ? 5
                                             : 0;
}

START_TEST(no_thread)
{
    int status;
    if (suite_skip_without_seccomp())
        return;
    pid_t pid = fork();
    if (pid == 0)
        _exit(start_without_a_thread());
    ck_assert_int_eq(waitpid(pid, &status, 0), pid);
    ck_assert_int_eq(status, 0);
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("redis dns");
    TCase *tests = tcase_create("redis dns");
    suite_add_tcase(suite, tests);
    tcase_set_timeout(tests, 60);
    tcase_add_checked_fixture(tests, setup, teardown);
    tcase_add_loop_test(tests, numeric, 0, (int)EVB_COUNT(hosts));
    tcase_add_loop_test(tests, found, 0, 2);
    tcase_add_loop_test(tests, not_found, 0, 2);
    tcase_add_loop_test(tests, owner_goes, 0, 2);
    tcase_add_loop_test(tests, waited_for_again, 0, 2);
    tcase_add_loop_test(tests, stopped_with_the_answer_there, 0, 2);
    tcase_add_loop_test(tests, asked_anew, 0, 3);
    tcase_add_test(tests, abandoned_ones_are_bounded);
    tcase_add_test(tests, a_child_begins_anew);
    tcase_add_test(tests, no_memory);
    tcase_add_test(tests, no_thread);
    return unit_run(suite);
}
