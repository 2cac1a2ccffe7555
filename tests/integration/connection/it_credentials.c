/* it_credentials.c - reconnecting after password and certificate files change or vanish. */
#include "harness/bus.h"
#include "harness/cluster.h"
#include "harness/soon.h"
#include "harness/suite.h"
#include "harness/until.h"
#include <fcntl.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

static struct server *server;
static evbus *bus;

static void begin(void)
{
    log_watch(NULL);
    ck_assert_int_eq(chdir(suite_folder()), 0);
}

static void end(void)
{
    bus_end(bus);
    server_free(server);
}

static void disconnect(void)
{
    expect_connected(bus, SOON);
    ck_assert_int_gt(server_command(server, "CLIENT KILL TYPE pubsub"), 0);
}

static void expect_reconnect(void)
{
    expect_connected(bus, SOON);
    int64_t connects = evbus_stat(bus, "connects");
    disconnect();
    expect_stat(bus, "connects", connects + 1, SOON);
}

/* ---- passwords ---- */

static void write_password(const char *text)
{
    FILE *file = fopen("next", "we");
    fputs(text, file);
    ck_assert_int_eq(fclose(file), 0);
    ck_assert_int_eq(rename("next", "password"), 0);
}

static void require_password(const char *text)
{
    ck_assert_int_eq(server_command(server, "ACL SETUSER app reset on >%s ~* &* +@all", text), 0);
}

static void start_with_password(const char *text)
{
    server = server_start(NULL);
    require_password(text);
    begin();
}

static void open_with_file(const char *path)
{
    bus = server_bus(server, "redis.username", "app", "redis.password.file", path, NULL);
    expect_connected(bus, SOON);
}

START_TEST(unreadable_password_file)
{
    atomic_int jobs = 0;
    start_with_password("first");
    write_password("first\n");
    open_with_file("password");
    ck_assert_int_eq(chdir(server->folder), 0);
    expect_reconnect();
    bus_subscribe(bus, "job", "group=g", handle_count, &jobs); /* opens a third connection */
    bus_publish(bus, "job", "{}");
    expect_count(&jobs, 1, SOON);
    ck_assert_int_eq(log_count(": the previous "), 1);

    require_password("second");
    disconnect();
    EXPECT_SOON(log_count("cannot be reread") >= 1);
    write_password("second\n");
    expect_stat(bus, "connects", 3, SOON);
    write_password("");
    expect_reconnect();
    EXPECT_SOON(log_count(": the previous ") >= 2);
    end();
}
END_TEST

static void *write_slowly(void *fd)
{
    for (const char *at = "first\n"; *at && write(*(int *)fd, at, 1) == 1; at++)
        nap_us(10000);
    close(*(int *)fd);
    return NULL;
}

START_TEST(password_from_a_pipe)
{
    int ends[2];
    char path[32];
    pthread_t writer;
    start_with_password("first");
    ck_assert_int_eq(pipe2(ends, O_CLOEXEC), 0);
    ck_assert_int_eq(pthread_create(&writer, NULL, write_slowly, &ends[1]), 0);
    snprintf(path, sizeof path, "/dev/fd/%d", ends[0]);
    open_with_file(path);
    pthread_join(writer, NULL);
    expect_reconnect();
    write_password("an unrelated file that gets the descriptor's number");
    ck_assert_int_eq(dup2(open("password", O_RDONLY | O_CLOEXEC), ends[0]), ends[0]);
    expect_reconnect();
    ck_assert_int_eq(log_count(": the previous "), 1);
    end();
}
END_TEST

START_TEST(blank_lines_are_ignored)
{
    start_with_password("first ");
    write_password("first \r\n\r\n \t\n\n");
    open_with_file("password");
    ck_assert_int_eq(evbus_stat(bus, "connect_errors"), 0);
    end();
}
END_TEST

START_TEST(password_may_end_in_a_line_break)
{
    start_with_password("first\n");
    write_password("first\n\n");
    open_with_file("password");
    expect_reconnect();
    ck_assert_int_le(evbus_stat(bus, "connect_errors"), 1);
    end();
}
END_TEST

START_TEST(line_break_needs_no_retry)
{
    start_with_password("first\n");
    write_password("first\n\n");
    bus = server_bus(server, "redis.username", "app", "redis.password.file", "password",
                     "reconnect.max.retries", "0", NULL);
    expect_connected(bus, SOON);
    ck_assert_int_eq(evbus_stat(bus, "connect_errors"), 0);
    end();
}
END_TEST

START_TEST(line_break_needs_no_retry_in_a_cluster)
{
    struct cluster cluster;
    cluster_start(&cluster, 1, false);
    server = cluster.node[0];
    require_password("first\n");
    begin();
    write_password("first\n\n");
    bus = bus_with("redis.url", cluster.url, "redis.username", "app", "redis.password.file",
                   "password", "reconnect.max.retries", "0", NULL);
    expect_connected(bus, SOON);
    bus_end(bus);
    cluster_free(&cluster);
}
END_TEST

/* ---- certificates ---- */

static struct cert ca, client;

/* The CAs of the server all have the same name, as renewed ones do. */
static struct cert make_server_certificate(void)
{
    ca = cert_make("ca", (struct cert_wish){.name = "CA", .authority = true});
    return cert_make("server",
                     (struct cert_wish){.name = "s", .alt = "IP:127.0.0.1", .issuer = &ca});
}

static void start_with_tls(void)
{
    struct cert own = make_server_certificate();
    struct cert root = cert_make("root", (struct cert_wish){.name = "root", .authority = true});
    struct cert issuer =
        cert_make("issuer", (struct cert_wish){.name = "i", .authority = true, .issuer = &root});
    client = cert_make("client", (struct cert_wish){.name = "c", .issuer = &issuer});
    cert_append(client.cert, issuer.cert);
    server = server_plan_tls(&own, root.cert, "tls-auth-clients yes");
    server_run(server);
    begin();
}

static void open_with_trust(const char *key, const char *path)
{
    char url[64];
    snprintf(url, sizeof url, "rediss://127.0.0.1:%d", server->tls_port);
    bus = bus_with("redis.url", url, key, path, "tls.cert.file", client.cert, "tls.key.file",
                   client.key, NULL);
    expect_connected(bus, SOON);
}

static void expect_new_ca_is_trusted(const char *folder)
{
    int64_t connects = evbus_stat(bus, "connects");
    server_kill(server);
    make_server_certificate();
    if (folder)
        cert_link(&ca, folder);
    server_run(server);
    expect_stat(bus, "connects", connects + 1, SOON);
}

START_TEST(default_bundle_changes_and_vanishes)
{
    start_with_tls();
    setenv("SSL_CERT_FILE", ca.cert, 1);
    open_with_trust("tls.ca.file", "");
    expect_new_ca_is_trusted(NULL);
    log_clear();
    ck_assert_int_eq(remove(ca.cert), 0);
    expect_reconnect();
    EXPECT_SOON(log_count(": the previous ") >= 1);
    end();
}
END_TEST

START_TEST(ca_directory_changes)
{
    start_with_tls();
    ck_assert_int_eq(mkdir("trust", 0700), 0);
    cert_link(&ca, "trust");
    open_with_trust("tls.ca.dir", "trust");
    ck_assert_int_eq(rename("trust", "old"), 0);
    expect_reconnect();
    ck_assert_int_eq(mkdir("trust", 0700), 0);
    expect_new_ca_is_trusted("trust");
    ck_assert_int_eq(rename(ca.cert, "trust/unlinked"), 0); /* no usable certificate is left */
    expect_reconnect();
    end();
}
END_TEST

START_TEST(ca_changes_while_the_key_is_unreadable)
{
    start_with_tls();
    open_with_trust("tls.ca.file", ca.cert);
    ck_assert_int_eq(remove(client.key), 0);
    expect_new_ca_is_trusted(NULL);
    EXPECT_SOON(log_count(": the previous ") >= 1);
    end();
}
END_TEST

static void *write_key(void *fifo)
{
    cert_append(fifo, "key.pem");
    return NULL;
}

/* Opening the FIFO again would block the loop. */
START_TEST(key_from_a_fifo)
{
    pthread_t writer;
    start_with_tls();
    ck_assert_int_eq(rename(client.key, "key.pem"), 0);
    snprintf(client.key, sizeof client.key, "fifo");
    ck_assert_int_eq(mkfifo(client.key, 0600), 0);
    ck_assert_int_eq(pthread_create(&writer, NULL, write_key, client.key), 0);
    open_with_trust("tls.ca.file", ca.cert);
    pthread_join(writer, NULL);
    cert_append(client.cert, "root.crt");
    expect_reconnect();
    end();
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("credentials");
    suite_add(suite, NULL, unreadable_password_file, 60);
    suite_add(suite, NULL, password_from_a_pipe, 60);
    suite_add(suite, NULL, blank_lines_are_ignored, 60);
    suite_add(suite, NULL, password_may_end_in_a_line_break, 60);
    suite_add(suite, NULL, line_break_needs_no_retry, 60);
    suite_add(suite, NULL, line_break_needs_no_retry_in_a_cluster, 60);
    suite_add(suite, NULL, default_bundle_changes_and_vanishes, 60);
    suite_add(suite, NULL, ca_directory_changes, 60);
    suite_add(suite, NULL, ca_changes_while_the_key_is_unreadable, 60);
    suite_add(suite, NULL, key_from_a_fifo, 60);
    return suite_run(suite, argc, argv);
}
