/* it_claim_cluster.c - evbus_claim() in a Cluster without sharding: each key is in its own slot. */
#include "harness/bus.h"
#include "harness/cluster.h"
#include "harness/failing.h"
#include "harness/suite.h"
#include "harness/until.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

/* The bus's own slot is on the last of the three masters. */
enum { SOON = 20000, TTL = 60000, MASTERS = 3, BURST = 200 };
enum { PENDING = 99 };

static struct cluster cluster;
static evbus *bus;
static char keys[MASTERS][16]; /* one on each master */

static evbus *open_bus(const char *setting, const char *value)
{
    evbus *opened = bus_with("redis.url", cluster.url, "cluster.sharding", "no", "claim.prefix",
                             "lock:", "reconnect.backoff.max", "50ms", setting, value, NULL);
    expect_connected(opened, SOON);
    return opened;
}

static int slot_of(const char *key)
{
    return (int)server_command(cluster.node[MASTERS - 1], "CLUSTER KEYSLOT lock:%s", key);
}

static void find_keys(void)
{
    memset(keys, 0, sizeof keys);
    for (int n = 0; !keys[0][0] || !keys[1][0] || !keys[2][0]; n++) {
        char key[16];
        snprintf(key, sizeof key, "job%d", n);
        memcpy(keys[cluster_owner(&cluster, slot_of(key))], key, sizeof key);
    }
}

static void begin(bool replicas)
{
    cluster_start(&cluster, MASTERS, replicas);
    for (int node = 0; node < cluster.nodes; node++) /* the tests decide when a master has failed */
        server_command(cluster.node[node], "CONFIG SET cluster-node-timeout 600000");
    find_keys();
    bus = open_bus("redis.ping.timeout", "60s");
}

static void end(void)
{
    bus_end(bus);
    cluster_free(&cluster);
}

static void expect_claim(evbus *by, const char *key, int want)
{
    int rc = evbus_claim(by, key, TTL, suite_patience(SOON));
    ck_assert_msg(rc == want, "%s: %d instead of %d (%s)", key, rc, want, evbus_last_error());
}

static void expect_renewal(const char *key, int want)
{
    int rc = evbus_renew(bus, key, TTL, suite_patience(SOON));
    ck_assert_msg(rc == want, "%s: %d instead of %d (%s)", key, rc, want, evbus_last_error());
}

static void expect_claim_soon(evbus *by, const char *key)
{
    struct wait wait = wait_for(SOON);
    while (evbus_claim(by, key, TTL, suite_patience(SOON)) != 1)
        ck_assert_msg(wait_more(&wait), "%s: %s", key, evbus_last_error());
}

static bool says(int node, const char *command, const char *want)
{
    char *text = server_text(cluster.node[node], command);
    bool said = strstr(text, want) != NULL;
    free(text);
    return said;
}

/* Unlike GET, this also works in a slot that the node is importing. */
static bool has_key(int node, const char *key)
{
    char command[60], name[60];
    snprintf(command, sizeof command, "CLUSTER GETKEYSINSLOT %d 1000", slot_of(key));
    snprintf(name, sizeof name, "lock:%s", key);
    return says(node, command, name);
}

static void expect_gone(int node, const char *key)
{
    struct wait wait = wait_for(SOON);
    while (has_key(node, key))
        ck_assert_msg(wait_more(&wait), "%s is still on node %d", key, node);
}

static int count_clients(int node)
{
    char *list = server_text(cluster.node[node], "CLIENT LIST");
    int count = 0;
    for (const char *at = list; (at = strstr(at, " cmd=eval")); at++)
        count++;
    free(list);
    return count;
}

static void store_result(int result, void *user)
{
    atomic_store((atomic_int *)user, result);
}

static void count_won(int result, void *user)
{
    atomic_fetch_add((atomic_int *)user, result == 1);
}

static int await_result(atomic_int *result)
{
    struct wait wait = wait_for(SOON);
    while (atomic_load(result) == PENDING)
        ck_assert(wait_more(&wait));
    return atomic_load(result);
}

/* Scripts wait, but CLUSTER SLOTS and the cluster bus still work. */
static void call_on_paused(int node, atomic_int *result,
                           int (*call)(evbus *, const char *, int64_t, evbus_done_fn, void *))
{
    ck_assert_int_ge(server_command(cluster.node[node], "CLIENT PAUSE 100000 WRITE"), 0);
    atomic_store(result, PENDING);
    ck_assert_int_eq(call(bus, keys[node], TTL, store_result, result), 0);
    struct wait wait = wait_for(SOON);
    while (!says(node, "INFO clients", "blocked_clients:1"))
        ck_assert(wait_more(&wait));
}

static void unpause(int node)
{
    ck_assert_int_ge(server_command(cluster.node[node], "CLIENT UNPAUSE"), 0);
}

static void begin_migration(const char *key, int from, int to)
{
    char *source = server_text(cluster.node[from], "CLUSTER MYID");
    char *target = server_text(cluster.node[to], "CLUSTER MYID");
    const char *command = "CLUSTER SETSLOT %d %s %s";
    int slot = slot_of(key);
    ck_assert_int_ge(server_command(cluster.node[to], command, slot, "IMPORTING", source), 0);
    ck_assert_int_ge(server_command(cluster.node[from], command, slot, "MIGRATING", target), 0);
    free(source);
    free(target);
}

/* ---- routing ---- */

static void check_shared_with_other_clients(int node)
{
    struct server *master = cluster.node[node];
    const char *key = keys[node];
    ck_assert_int_eq(evbus_claim(bus, key, TTL / 2, suite_patience(SOON)), 1);
    char *owner = server_text(master, "GET lock:%s", key);
    ck_assert_str_eq(owner, evbus_node(bus));
    free(owner);
    expect_claim(bus, key, 0);
    expect_renewal(key, 1);
    ck_assert_int_gt(server_command(master, "PTTL lock:%s", key), TTL / 2);
    ck_assert_int_eq(evbus_release(bus, key), 0);
    expect_gone(node, key);
    ck_assert_int_ge(server_command(master, "SET lock:%s 1 NX EX 300", key), 0);
    expect_claim(bus, key, 0);
    ck_assert_int_eq(server_command(master, "DEL lock:%s", key), 1);
}

static void check_queue(void)
{
    evbus_queue *queue = evbus_queue_open(bus, NULL);
    ck_assert_int_eq(evbus_queue_claim(queue, keys[0], TTL, 7), 0);
    evbus_event *answer = NULL;
    ck_assert_int_ge(evbus_queue_next(queue, suite_patience(SOON), &answer, NULL), 0);
    ck_assert_ptr_nonnull(answer);
    ck_assert_int_eq(evbus_answer_result(answer), 1);
    ck_assert(has_key(0, keys[0]));
    evbus_event_unref(answer);
    evbus_queue_free(queue);
}

static void check_forked_child(void)
{
    int status = 0;
    pid_t child = fork();
    if (child == 0) {
        int rc = evbus_release(bus, keys[0]);
        evbus_free(bus);
        _exit(rc != EVBUS_EFORK);
    }
    ck_assert_int_eq(waitpid(child, &status, 0), child);
    ck_assert_int_eq(status, 0);
    ck_assert_int_eq(count_clients(0), 1);
    expect_renewal(keys[0], 1);
}

static void check_each_master(void)
{
    atomic_int won = 0;
    ck_assert_int_eq(count_clients(0), 0);
    for (int node = 0; node < MASTERS; node++)
        check_shared_with_other_clients(node);
    const char *tagged[] = {"{hello}a", "b{foo}{hello}", "{}{hello}", "c{hello"};
    for (size_t i = 0; i < sizeof tagged / sizeof *tagged; i++) {
        expect_claim(bus, tagged[i], 1);
        ck_assert(has_key(cluster_owner(&cluster, slot_of(tagged[i])), tagged[i]));
    }
    for (int n = 0; n < BURST; n++) {
        char key[16];
        snprintf(key, sizeof key, "burst%d", n);
        ck_assert_int_eq(evbus_claim_async(bus, key, TTL, count_won, &won), 0);
    }
    expect_count(&won, BURST, SOON);
    for (int node = 0; node < MASTERS; node++)
        ck_assert(!says(node, "INFO errorstats", "MOVED"));
    ck_assert_int_eq(count_clients(0), 1);
    ck_assert_int_ge(server_command(cluster.node[0], "SCRIPT FLUSH"), 0);
    check_queue();
    check_forked_child();
}

START_TEST(follows_a_migrating_slot)
{
    begin(false);
    char fresh[40];
    const char *held = keys[0];
    snprintf(fresh, sizeof fresh, "{lock:%s}2", held);
    evbus *other = open_bus(NULL, NULL);
    expect_claim(bus, held, 1);
    expect_claim(bus, keys[1], 1);
    begin_migration(held, 0, 1);
    ck_assert_int_ge(server_command(cluster.node[1], "SCRIPT FLUSH"), 0);
    expect_claim(bus, fresh, 1);
    ck_assert(has_key(1, fresh) && !has_key(0, fresh));
    ck_assert(!says(1, "INFO errorstats", "MOVED"));
    expect_claim(other, fresh, 0);
    expect_claim(other, held, 0);
    ck_assert_int_eq(evbus_release(bus, fresh), 0);
    expect_gone(1, fresh);

    /* The release is redirected. A claim that overtook it would be deleted by it. */
    cluster_move(&cluster, slot_of(held), 1);
    ck_assert_int_eq(evbus_release(bus, held), 0);
    expect_claim(bus, held, 1);
    expect_claim(other, held, 0);
    ck_assert(has_key(1, held));
    ck_assert_int_eq(count_clients(1), 2);
    bus_end(other);
    end();
}
END_TEST

/* The release waits on the old master, while another key has updated the bus's slots. */
static void check_order_after_a_redirection(void)
{
    atomic_int result = PENDING;
    char same_slot[40];
    snprintf(same_slot, sizeof same_slot, "{lock:%s}2", keys[0]);
    expect_claim(bus, keys[0], 1);
    expect_claim(bus, keys[1], 1);
    cluster_move(&cluster, slot_of(keys[0]), 1);
    cluster_move(&cluster, slot_of(keys[1]), 2);
    server_stop(cluster.node[0]);
    ck_assert_int_eq(evbus_release(bus, keys[0]), 0);
    expect_renewal(keys[1], 1);
    ck_assert_int_eq(evbus_claim_async(bus, keys[0], TTL, store_result, &result), 0);
    expect_claim(bus, same_slot, 1);
    ck_assert_int_eq(result, PENDING);
    server_continue(cluster.node[0]);
    ck_assert_int_eq(await_result(&result), 1);
    expect_renewal(same_slot, 1);
    char *owner = server_text(cluster.node[1], "GET lock:%s", keys[0]);
    ck_assert_str_eq(owner, evbus_node(bus));
    free(owner);
}

/* The renewal is retried. A release that overtook it would be undone by it. */
static void check_order_after_a_lost_connection(void)
{
    atomic_int result;
    call_on_paused(0, &result, evbus_renew_async);
    ck_assert_int_eq(evbus_release(bus, keys[0]), 0);
    ck_assert_int_ge(server_command(cluster.node[0], "CLIENT KILL TYPE normal"), 1);
    unpause(0);
    ck_assert_int_eq(await_result(&result), 1);
    expect_gone(0, keys[0]);
    expect_claim(bus, "{hello}barrier", 1);
    ck_assert_int_eq(evbus_release(bus, keys[0]), EVBUS_ENOENT);
}

START_TEST(keys_are_routed_in_order)
{
    begin(false);
    check_each_master();
    check_order_after_a_lost_connection();
    check_order_after_a_redirection();
    end();
}
END_TEST

/* ---- failures ---- */

START_TEST(survives_the_failover_of_another_master)
{
    atomic_int result;
    char released[40];
    begin(true);
    snprintf(released, sizeof released, "{lock:%s}2", keys[0]);
    expect_claim(bus, released, 1);
    struct wait wait = wait_for(SOON);
    while (!has_key(MASTERS, released))
        ck_assert(wait_more(&wait));
    call_on_paused(0, &result, evbus_claim_async);
    server_kill(cluster.node[0]);
    expect_claim(bus, "{hello}", EVBUS_EAWAY);
    ck_assert_int_eq(evbus_release(bus, released), 0);
    ck_assert_int_ge(server_command(cluster.node[MASTERS], "CLUSTER FAILOVER TAKEOVER"), 0);
    ck_assert_int_eq(await_result(&result), 1);
    ck_assert(has_key(MASTERS, keys[0]));
    expect_gone(MASTERS, released);
    expect_claim_soon(bus, "{hello}");
    end();
}
END_TEST

static void check_silent_master(void)
{
    bus_end(bus);
    bus = bus_with("redis.url", cluster.url, "cluster.sharding", "no", "claim.prefix",
                   "lock:", "redis.connect.timeout", "500ms", "redis.ping.timeout", "500ms", NULL);
    expect_claim_soon(bus, keys[0]);
    server_stop(cluster.node[0]);
    ck_assert_int_eq(evbus_renew(bus, keys[0], 200, suite_patience(SOON)), EVBUS_EAWAY);
    expect_claim_soon(bus, "{foo}");
    ck_assert_int_eq(evbus_claim(bus, "{hello}silent", TTL, suite_patience(SOON)), EVBUS_EAWAY);
    server_continue(cluster.node[0]);
    expect_claim_soon(bus, "{hello}silent");
}

START_TEST(pending_calls_end)
{
    atomic_int sent, queued = PENDING;
    begin(false);
    check_silent_master();
    bus_end(bus);
    bus = open_bus("redis.ping.timeout", "60s");
    call_on_paused(0, &sent, evbus_claim_async);
    ck_assert_int_eq(evbus_claim_async(bus, keys[0], TTL, store_result, &queued), 0);
    bus_end(bus);
    ck_assert(sent == EVBUS_ECLOSED && queued == EVBUS_ECLOSED);
    unpause(0);

    bus = open_bus(NULL, NULL); /* closing waits for a claim, even if it has to connect first */
    sent = PENDING;
    ck_assert_int_eq(evbus_claim_async(bus, keys[1], TTL, store_result, &sent), 0);
    ck_assert_int_eq(evbus_close(bus, suite_patience(SOON)), 0);
    ck_assert(sent == 1 && has_key(1, keys[1]));
    bus_end(bus);

    bus = open_bus(NULL, NULL); /* and for a release, unless its master is unreachable */
    expect_claim(bus, "{hello}", 1);
    expect_claim(bus, keys[2], 1);
    server_kill(cluster.node[0]);
    ck_assert_int_eq(evbus_release(bus, "{hello}"), 0);
    ck_assert_int_eq(evbus_release(bus, keys[2]), 0);
    ck_assert_int_eq(evbus_close(bus, suite_patience(SOON)), 0);
    ck_assert(!has_key(2, keys[2]));
    end();
}
END_TEST

static void set_user(int node, const char *rule)
{
    ck_assert_int_ge(server_command(cluster.node[node], "ACL SETUSER app %s", rule), 0);
}

START_TEST(uses_tls_and_passwords_and_names_permissions)
{
    struct cert ca = cert_make("ca", (struct cert_wish){.name = "CA", .authority = true});
    struct cert cert =
        cert_make("s", (struct cert_wish){.name = "s", .alt = "IP:127.0.0.1", .issuer = &ca});
    cluster_start_tls(&cluster, MASTERS, &cert, ca.cert);
    find_keys();
    for (int node = 0; node < MASTERS; node++)
        server_command(cluster.node[node], "ACL SETUSER app on >CANARY ~* &* +@all -asking");
    set_user(1, "resetpass");
    set_user(1, ">rotated");
    bus = bus_with("redis.url", cluster.url, "cluster.sharding", "no", "claim.prefix",
                   "lock:", "tls.ca.file", ca.cert, "redis.username", "app", "redis.password",
                   "CANARY", NULL);
    expect_connected(bus, SOON);
    expect_claim(bus, keys[0], 1);
    expect_claim(bus, keys[1], EVBUS_EAWAY);
    ck_assert_msg(strstr(evbus_last_error(), "redis.password"), "%s", evbus_last_error());
    ck_assert_ptr_null(strstr(evbus_last_error(), "CANARY"));
    set_user(1, ">CANARY");
    expect_claim(bus, keys[1], EVBUS_EAWAY); /* a refused password is not sent again at once */
    for (int node = 0; node < MASTERS; node++)
        set_user(node, ">rotated");
    ck_assert_int_eq(evbus_set_password(bus, "rotated"), 0);
    expect_claim(bus, keys[1], 1);

    begin_migration("{hello}", 0, 1);
    expect_claim(bus, "{hello}", EVBUS_EDENIED);
    ck_assert_msg(strstr(evbus_last_error(), "+asking"), "%s", evbus_last_error());
    set_user(1, "+asking");
    expect_claim(bus, "{hello}", 1);
    set_user(0, "resetkeys");
    expect_claim(bus, keys[0], EVBUS_EDENIED);
    ck_assert_msg(strstr(evbus_last_error(), "~lock:*"), "%s", evbus_last_error());
    end();
}
END_TEST

/* Each allocation of a first claim fails once: lookup, connections and ASK. */
START_TEST(recovers_from_failed_allocations)
{
    failing_install();
    cluster_start(&cluster, MASTERS, false);
    begin_migration("{hello}", 0, 1);
    bool failed = true;
    for (long n = 0; failed; n++) {
        char key[40];
        long live = failing_live();
        snprintf(key, sizeof key, "{hello}%ld.", n);
        bus = open_bus("history.enabled", "no");
        failing_at(n, false);
        int rc = evbus_claim(bus, key, TTL, suite_patience(SOON));
        failed = failing_off();
        ck_assert_msg(rc == 1 || (failed && (rc == EVBUS_ENOMEM || rc == EVBUS_EAWAY)),
                      "allocation %ld: %d (%s)", n, rc, evbus_last_error());
        ck_assert(rc != 1 || has_key(1, key));
        if (rc != 1)
            expect_claim_soon(bus, key);
        bus_end(bus);
        ck_assert_msg(n == 0 || failing_live() <= live, "allocation %ld: a leak", n);
    }
    cluster_free(&cluster);
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("claim_cluster");
    suite_add(suite, "masters", keys_are_routed_in_order, 120);
    suite_add(suite, "migration", follows_a_migrating_slot, 120);
    suite_add(suite, "failover", survives_the_failover_of_another_master, 120);
    suite_add(suite, "close", pending_calls_end, 120);
    suite_add(suite, "security", uses_tls_and_passwords_and_names_permissions, 120);
    suite_add(suite, "memory", recovers_from_failed_allocations, 120);
    return suite_run(suite, argc, argv);
}
