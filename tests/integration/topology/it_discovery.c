/*
 * it_discovery.c - finding masters through real Cluster nodes and Sentinels: removed nodes, names
 * with several addresses, a slow resolver, and announced host names. The program has its own
 * resolver, so no name server is asked.
 */
#include "harness/bus.h"
#include "harness/cluster.h"
#include "harness/must.h"
#include "harness/server.h"
#include "harness/soon.h"
#include "harness/suite.h"
#include "harness/until.h"
#include <arpa/inet.h>
#include <dlfcn.h>
#include <netdb.h>
#include <poll.h>
#include <pthread.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

enum { SLOW_MS = 2300, MASTERS = 2 };

/* two.test is 127.0.0.2 and then 127.0.0.1, any other *.test is 127.0.0.1, and slow.test takes
 * SLOW_MS. */
int getaddrinfo(const char *name, const char *service, const struct addrinfo *hints,
                struct addrinfo **list)
{
    __typeof__(getaddrinfo) *real;
    *(void **)&real = dlsym(RTLD_NEXT, "getaddrinfo");
    if (!strstr(name, ".test"))
        return strncmp(name, "127.", 4) ? EAI_NONAME : real(name, service, hints, list);
    if (!strcmp(name, "slow.test"))
        nap_us(SLOW_MS * INT64_C(1000));
    if (!strcmp(name, "two.test") && real("127.0.0.2", service, hints, list) == 0)
        list = &(*list)->ai_next;
    return real("127.0.0.1", service, hints, list);
}

__attribute__((format(printf, 1, 2))) static const char *text_of(const char *format, ...)
{
    static char texts[8][200];
    static int next;
    char *text = texts[next++ % 8];
    va_list args;
    va_start(args, format);
    vsnprintf(text, sizeof texts[0], format, args);
    va_end(args);
    return text;
}

static void configure(struct server *server, const char *name, const char *value)
{
    ck_assert_msg(server_command(server, "CONFIG SET %s %s", name, value) >= 0, "%s",
                  server_error());
}

static void await_reply(struct server *server, const char *command, const char *part)
{
    struct wait wait = wait_for(SOON);
    for (bool found = false; !found;) {
        char *text = server_text(server, command);
        found = strstr(text, part) != NULL;
        ck_assert_msg(found || wait_more(&wait), "no %s in %s", part, text);
        free(text);
    }
}

static void expect_reason(evbus *bus, const char *reason)
{
    struct wait wait = wait_for(SOON);
    for (bool found = false; !found;) {
        char *health = evbus_health_json(bus);
        found = strstr(health, reason) != NULL;
        ck_assert_msg(found || wait_more(&wait), "%.1500s", health);
        evbus_string_free(health);
    }
}

static void expect_connects(evbus *bus)
{
    expect_connected(bus, SOON);
    bus_end(bus);
}

static struct sockaddr_in address_of(const char *host, int port)
{
    struct sockaddr_in address = {.sin_family = AF_INET, .sin_port = htons((uint16_t)port)};
    inet_pton(AF_INET, host, &address.sin_addr);
    return address;
}

/* Until somebody accepts them, connections are established and get no reply. */
static int listen_on(const char *host, int port)
{
    struct sockaddr_in address = address_of(host, port);
    int fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    ck_assert_int_eq(bind(fd, (struct sockaddr *)&address, sizeof address), 0);
    ck_assert_int_eq(listen(fd, 64), 0);
    return fd;
}

/* A node in the state in which "redis-cli --cluster del-node" leaves it: it knows no slots. */
static struct server *start_removed_node(const char *lines)
{
    struct server *node = server_plan(
        true, text_of("cluster-enabled yes\ncluster-port %d\n%s", server_free_port(), lines));
    server_run(node);
    return node;
}

static struct server *start_sentinel(const struct server *master, int epoch)
{
    struct server *sentinel = server_plan(true, text_of("sentinel monitor mymaster 127.0.0.1 %d 2\n"
                                                        "sentinel config-epoch mymaster %d",
                                                        master->port, epoch));
    sentinel->sentinel = true;
    server_run(sentinel);
    return sentinel;
}

/* ---- seeds ---- */

/* With reconnect.max.retries=0, a bus connects only if its first attempt succeeds. */
static evbus *one_attempt(const char *key, const char *hosts)
{
    return bus_with(key, hosts, "reconnect.max.retries", "0", "redis.connect.timeout", "20s", NULL);
}

START_TEST(bad_seeds_are_skipped)
{
    struct cluster cluster;
    cluster_start(&cluster, 1, false);
    int port = cluster.node[0]->port;
    struct server *seed = start_removed_node("");
    const char *nodes = text_of("127.0.0.1:%d,127.0.0.1:%d", seed->port, port);
    expect_connects(one_attempt("cluster.nodes", nodes));

    evbus *bus = bus_with("cluster.nodes", text_of("127.0.0.1:%d", seed->port), NULL);
    expect_reason(bus, "no master of the cluster has slot");
    bus_end(bus);

    /* Stale slots: it names a master that is gone. */
    configure(seed, "cluster-announce-port", text_of("%d", server_free_port()));
    ck_assert_int_ge(server_command(seed, "CLUSTER ADDSLOTSRANGE 0 16383"), 0);
    expect_connects(bus_with("cluster.nodes", nodes, NULL));
    server_free(seed);
    cluster_free(&cluster);
}
END_TEST

static void count_line(int level, const char *line, void *user)
{
    (void)level, (void)line;
    atomic_fetch_add((atomic_int *)user, 1);
}

static bool has_failed_often(void *bus)
{
    return evbus_stat(bus, "connect_errors") >= 200;
}

/* With _i, half of the slots are assigned, but to a master that is gone. Then the two reasons can
 * alternate in the first attempts of the 16 partitions. */
START_TEST(unassigned_slots_do_not_flood_the_log)
{
    atomic_int warnings = 0;
    struct server *seed = start_removed_node("");
    if (_i) {
        configure(seed, "cluster-announce-port", text_of("%d", server_free_port()));
        ck_assert_int_ge(server_command(seed, "CLUSTER ADDSLOTSRANGE 0 8191"), 0);
    }

    evbus *bus = bus_with("cluster.nodes", text_of("127.0.0.1:%d", seed->port), "reconnect.backoff",
                          "10ms", "reconnect.backoff.max", "20ms", NULL);
    evbus_set_log(bus, EVBUS_LOG_WARNING, count_line, &warnings);
    ck_assert(until(has_failed_often, bus, SOON));
    bus_end(bus);

    ck_assert_int_ge(warnings, 1);
    ck_assert_int_le(warnings, _i ? 16 : 1);
    server_free(seed);
}
END_TEST

/* The first address refuses connections, is silent, or belongs to a removed node. */
START_TEST(every_address_of_a_seed_is_tried)
{
    struct cluster cluster;
    cluster_start(&cluster, 1, false);
    int port = cluster.node[0]->port;
    const char *nodes = text_of("two.test:%d", port);
    expect_connects(one_attempt("cluster.nodes", nodes));

    struct server *removed = start_removed_node(text_of("bind 127.0.0.2\nport %d", port));
    expect_connects(one_attempt("cluster.nodes", nodes));
    server_free(removed);

    cluster_free(&cluster);
    cluster_start(&cluster, 1, false);
    int silent = listen_on("127.0.0.2", cluster.node[0]->port);
    expect_connects(one_attempt("cluster.nodes", text_of("two.test:%d", cluster.node[0]->port)));
    close(silent);
    cluster_free(&cluster);
}
END_TEST

START_TEST(every_address_of_a_sentinel_is_tried)
{
    struct server *master = server_start_tcp(NULL), *sentinel = start_sentinel(master, 0);
    const char *hosts = text_of("two.test:%d", sentinel->port);
    expect_connects(one_attempt("sentinel.hosts", hosts));
    int silent = listen_on("127.0.0.2", sentinel->port);
    expect_connects(one_attempt("sentinel.hosts", hosts));
    close(silent);
    server_free(sentinel);
    server_free(master);
}
END_TEST

/* A lookup may take redis.connect.timeout. One that takes longer serves a later attempt. */
START_TEST(slow_lookups_succeed)
{
    struct cluster cluster;
    cluster_start(&cluster, 1, false);
    struct server *master = server_start_tcp(NULL), *sentinel = start_sentinel(master, 0);
    const char *nodes = text_of("slow.test:%d", cluster.node[0]->port);
    const char *hosts = text_of("slow.test:%d", sentinel->port);
    evbus *buses[] = {
        one_attempt("cluster.nodes", nodes),
        one_attempt("sentinel.hosts", hosts),
        bus_with("cluster.nodes", nodes, "redis.connect.timeout", "1s", NULL),
        bus_with("sentinel.hosts", hosts, "redis.connect.timeout", "1s", NULL),
    };
    for (size_t i = 0; i < sizeof buses / sizeof buses[0]; i++)
        expect_connects(buses[i]);
    server_free(sentinel);
    server_free(master);
    cluster_free(&cluster);
}
END_TEST

/* A silent server must not hide the error that another one has returned. */
START_TEST(timeout_reports_the_cause)
{
    static const char *const keys[] = {"cluster.nodes", "sentinel.hosts"};
    static const char *const causes[] = {"a node of a Redis Cluster", "this is not a Sentinel"};
    struct server *plain = server_start_tcp(NULL);
    int port = server_free_port(), silent = listen_on("127.0.0.1", port);
    for (int i = 0; i < 2; i++) {
        evbus *bus = bus_with(keys[i], text_of("127.0.0.1:%d,127.0.0.1:%d", port, plain->port),
                              "redis.connect.timeout", "700ms", NULL);
        expect_reason(bus, causes[i]);
        bus_end(bus);
    }
    close(silent);
    server_free(plain);
}
END_TEST

/* ---- announced host names ---- */

static struct cert ca;

static void start_with_tls(struct cluster *cluster, int masters, const char *names)
{
    ca = cert_make("ca", (struct cert_wish){.name = "ca", .authority = true});
    struct cert cert =
        cert_make("node", (struct cert_wish){.name = "node", .alt = names, .issuer = &ca});
    cluster_start_tls(cluster, masters, &cert, ca.cert);
}

static evbus *tls_bus(const char *seed, int port, const char *server_name)
{
    return bus_with("cluster.nodes", text_of("%s:%d", seed, port), "tls.enabled", "yes",
                    "tls.ca.file", ca.cert, "tls.server.name", server_name, NULL);
}

static const struct {
    const char *cert, *seed, *server_name;
    const char *hostname, *endpoint; /* of the node */
    const char *refusal;             /* NULL: the bus connects */
} announcements[] = {
    {"DNS:h.test", "h.test", "", "h.test", "ip", NULL},
    {"DNS:h.test", "h.test", "", "h.test", "hostname", NULL},
    {"DNS:h.test", "h.test", "", "other.test", "unknown-endpoint", NULL},
    {"DNS:h.test", "h.test", "", "other.test", "ip", "certificate is refused"},
    {"DNS:h.test", "h.test", "", "", "ip", "certificate is refused"},
    {"IP:127.0.0.1", "127.0.0.1", "", "h.test", "ip", NULL},
    {"IP:127.0.0.1", "127.0.0.1", "", "", "hostname", NULL}, /* the endpoint is "?" */
    {"DNS:all.test", "127.0.0.1", "all.test", "h.test", "ip", NULL},
    {"DNS:h.test", "h.test", "all.test", "h.test", "ip", "certificate is refused"},
};

START_TEST(certificate_matches_address_or_hostname)
{
    struct cluster cluster;
    start_with_tls(&cluster, 1, announcements[0].cert);
    struct server *node = cluster.node[0];
    configure(node, "cluster-announce-ip", "127.0.0.1");
    for (size_t i = 0; i < sizeof announcements / sizeof announcements[0]; i++) {
        struct cert cert = cert_make(
            text_of("node%zu", i),
            (struct cert_wish){.name = "node", .alt = announcements[i].cert, .issuer = &ca});
        ck_assert_int_ge(server_command(node, "CONFIG SET tls-cert-file %s tls-key-file %s",
                                        cert.cert, cert.key),
                         0);
        configure(node, "cluster-announce-hostname", announcements[i].hostname);
        configure(node, "cluster-preferred-endpoint-type", announcements[i].endpoint);
        evbus *bus = tls_bus(announcements[i].seed, node->tls_port, announcements[i].server_name);
        if (announcements[i].refusal)
            expect_reason(bus, announcements[i].refusal);
        else
            ck_assert_msg(evbus_wait_connected(bus, suite_patience(SOON)) == 0, "row %zu", i);
        bus_end(bus);
    }
    cluster_free(&cluster);
}
END_TEST

/* One port in front of all masters: the name nN.test in the ClientHello selects master N. */
static struct {
    int listener, ports[MASTERS];
} router;

static void *route(void *arg)
{
    char bytes[16384];
    struct pollfd ends[2] = {{.fd = (int)(intptr_t)arg, .events = POLLIN},
                             {.fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0), POLLIN}};
    ssize_t n = recv(ends[0].fd, bytes, sizeof bytes, MSG_PEEK);
    const char *name = n > 0 ? memmem(bytes, (size_t)n, ".test", 5) : NULL;
    struct sockaddr_in to = address_of("127.0.0.1", name ? router.ports[name[-1] == '1'] : 0);
    bool open = name && connect(ends[1].fd, (struct sockaddr *)&to, sizeof to) == 0;
    while (open && poll(ends, 2, -1) > 0) {
        int from = ends[0].revents ? 0 : 1;
        n = recv(ends[from].fd, bytes, sizeof bytes, 0);
        open = n > 0 && send(ends[!from].fd, bytes, (size_t)n, MSG_NOSIGNAL) == n;
    }
    close(ends[0].fd);
    close(ends[1].fd);
    return NULL;
}

static void *run_router(void *unused)
{
    pthread_t thread;
    for (intptr_t fd; (fd = accept4(router.listener, NULL, NULL, SOCK_CLOEXEC)) >= 0;)
        if (pthread_create(&thread, NULL, route, (void *)fd) == 0)
            pthread_detach(thread);
    return unused;
}

START_TEST(masters_behind_one_port_are_selected_by_sni)
{
    static const char *const endpoints[] = {"hostname", "ip", "unknown-endpoint"};
    struct cluster cluster;
    pthread_t thread;
    start_with_tls(&cluster, MASTERS, "DNS:n0.test,DNS:n1.test");
    int port = server_free_port();
    router.listener = listen_on("127.0.0.1", port);
    for (int i = 0; i < MASTERS; i++) {
        router.ports[i] = cluster.node[i]->tls_port;
        configure(cluster.node[i], "cluster-announce-tls-port", text_of("%d", port));
        configure(cluster.node[i], "cluster-announce-hostname", text_of("n%d.test", i));
    }
    ck_assert_int_eq(pthread_create(&thread, NULL, run_router, NULL), 0);
    /* A message that carries the host name also carries the port, which was set first. Since
     * Redis 7.2, CLUSTER NODES shows the TLS port only to TLS clients. */
    for (int i = 0; i < MASTERS; i++)
        await_reply(cluster.node[i], "CLUSTER NODES", text_of("n%d.test", !i));
    for (size_t k = 0; k < sizeof endpoints / sizeof endpoints[0]; k++) {
        atomic_int count = 0;
        for (int i = 0; i < MASTERS; i++)
            configure(cluster.node[i], "cluster-preferred-endpoint-type", endpoints[k]);
        evbus *bus = tls_bus("n0.test", port, "");
        ck_assert_msg(evbus_wait_connected(bus, suite_patience(SOON)) == 0, "%s", endpoints[k]);
        /* A group has a connection of its own. */
        for (int i = 0; i < 8; i++) {
            const char *type = text_of("job%zu.%d", k, i);
            must_subscribe(bus, type, text_of("group=g%zu%d", k, i), handle_count, &count);
            bus_publish(bus, type, "1");
        }
        expect_count(&count, 8, SOON);
        bus_end(bus);
    }
    shutdown(router.listener, SHUT_RDWR);
    pthread_join(thread, NULL);
    close(router.listener);
    cluster_free(&cluster);
}
END_TEST

/* The nodes have no host names, so MOVED names the new master as ":port" or "?:port". */
START_TEST(moved_slot_is_found_without_an_endpoint)
{
    enum { FIRST_PARTITION_SLOT = 13907, TYPES = 48 };
    static const char *const endpoints[] = {"unknown-endpoint", "hostname"};
    struct cluster cluster;
    atomic_int count = 0;
    cluster_start(&cluster, MASTERS, false);
    evbus *bus = bus_with("redis.url", cluster.url, NULL);
    evbus *sender = bus_with("redis.url", cluster.url, NULL);
    for (int i = 0; i < TYPES; i++)
        bus_subscribe(bus, text_of("job.%d", i), NULL, handle_count, &count);
    for (int k = 0; k < 2; k++) {
        expect_connected(bus, SOON);
        expect_connected(sender, SOON);
        for (int i = 0; i < MASTERS; i++)
            configure(cluster.node[i], "cluster-preferred-endpoint-type", endpoints[k]);
        cluster_move(&cluster, FIRST_PARTITION_SLOT, k);
        for (int i = 0; i < TYPES; i++)
            bus_publish(sender, text_of("job.%d", i), "1");
        expect_count(&count, (k + 1) * TYPES, SOON);
    }
    bus_end(sender);
    bus_end(bus);
    cluster_free(&cluster);
}
END_TEST

/* ---- Sentinels ---- */

/* After a partition, the first Sentinel still names the old master. The second has a later epoch. */
START_TEST(named_sentinel_reports_the_failover)
{
    struct server *old = server_start_tcp(NULL), *new = server_start_tcp(NULL);
    struct server *first = start_sentinel(old, 0), *second = start_sentinel(new, 1);
    server_kill(second);
    evbus *bus = bus_with("sentinel.hosts",
                          text_of("s1.test:%d,s2.test:%d", first->port, second->port), NULL);
    expect_connected(bus, SOON);
    server_run(second);
    expect_reason(bus, text_of("127.0.0.1:%d", new->port));
    expect_connects(bus);
    server_free(first);
    server_free(second);
    server_free(old);
    server_free(new);
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("discovery");
    suite_add(suite, NULL, bad_seeds_are_skipped, 90);
    suite_add_loop(suite, NULL, unassigned_slots_do_not_flood_the_log, 90, 2);
    suite_add(suite, NULL, every_address_of_a_seed_is_tried, 90);
    suite_add(suite, NULL, every_address_of_a_sentinel_is_tried, 90);
    suite_add(suite, NULL, slow_lookups_succeed, 90);
    suite_add(suite, NULL, timeout_reports_the_cause, 90);
    suite_add(suite, NULL, certificate_matches_address_or_hostname, 90);
    suite_add(suite, NULL, masters_behind_one_port_are_selected_by_sni, 90);
    suite_add(suite, NULL, moved_slot_is_found_without_an_endpoint, 90);
    suite_add(suite, NULL, named_sentinel_reports_the_failover, 90);
    return suite_run(suite, argc, argv);
}
