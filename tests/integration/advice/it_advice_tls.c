/* it_advice_tls.c - the advice for a wrong scheme, and for refused certificates. */
#include "fixtures/advice.h"
#include "harness/cluster.h"

static struct cert ca;
static struct server *running; /* of start_tls() */

static void setup(void)
{
    ca = cert_make("ca", (struct cert_wish){.name = "Root", .authority = true});
}

static void teardown(void)
{
    if (running)
        server_free(running);
}

/* Replaces the running server. Redis sends the issuer's certificate with its own. */
static void start_tls(const char *names, const struct cert *issuer)
{
    struct cert cert =
        cert_make("server", (struct cert_wish){.name = "s", .alt = names, .issuer = issuer});
    if (running)
        server_free(running);
    running = server_plan_tls(&cert, issuer->cert, "");
    program_set_patience();
    server_run(running);

    char url[64];
    snprintf(url, sizeof url, "rediss://127.0.0.1:%d", running->tls_port);
    setenv("EVBUS_REDIS_URL", url, 1);
}

START_TEST(tls_from_a_file_names_the_file)
{
    static const char impatient[] = "redis.connect.timeout=300ms log.stderr=no";
    struct server *server = server_start_tcp(NULL);
    const char *path = write_file("shop.conf", "redis.host = 127.0.0.1\ntls.enabled = yes\n");

    setenv("EVBUS_REDIS_URL", text_of("redis://127.0.0.1:%d", server->port), 1);
    const char *health = expect_advice(evbus_open_env(path, impatient), "set tls.enabled=no");
    expect_text(health, "shop.conf:2");
    expect_no_text(health, "use redis://");
    const char *report = DOCTOR(4, "--config", path, "-W", "3s");
    expect_text(report, "set tls.enabled=no");
    expect_text(report, "shop.conf:2");
    expect_no_text(report, "use redis://");

    setenv("EVBUS_TLS_ENABLED", "no", 1);
    expect_working(evbus_open_env(path, NULL));
    server_free(server);
}
END_TEST

START_TEST(tls_from_a_url_names_the_scheme)
{
    struct server *server = server_start_tcp(NULL);
    evbus *bus = bus_with("redis.url", text_of("rediss://127.0.0.1:%d", server->port),
                          "redis.connect.timeout", "300ms", NULL);
    expect_no_text(expect_advice(bus, "use redis://"), "tls.enabled");
    expect_working(bus_with("redis.url", text_of("redis://127.0.0.1:%d", server->port), NULL));
    server_free(server);
}
END_TEST

/* Redis is paused, because it would answer a ClientHello that happens to contain a line feed. */
START_TEST(short_wait_for_tls_suggests_plaintext)
{
    struct server *server = server_start_tcp(NULL);
    server_stop(server);
    setenv("EVBUS_REDIS_URL", text_of("rediss://127.0.0.1:%d", server->port), 1);
    setenv("EVBUS_REDIS_CONNECT_TIMEOUT", "10m", 1);
    expect_advice(evbus_open_env(NULL, "log.stderr=no"), "the port may be plaintext");

    char *argv[] = {(char *)program_built("evbus"), "health", NULL};
    struct program *program = program_start(NULL, argv);
    program_end(program);
    expect_text(program->out, "the port may be plaintext");
    program_free(program);
    server_free(server);
}
END_TEST

START_TEST(doctor_recognizes_the_wrong_scheme)
{
    struct cert own = cert_make("own", (struct cert_wish){.name = "s"});
    struct server *plain = server_start_tcp(NULL), *secure = server_plan_tls(&own, own.cert, "");
    server_run(secure);
    set_url("redis", secure->tls_port);
    TOOL(UNREACHABLE, "doctor", "-q");
    expect_text(output, "use rediss://");
    expect_no_text(output, "proxy");
    set_url("rediss", plain->port);
    TOOL(REFUSED, "doctor", "-q", "-W", "3s");
    expect_text(output, "redis:// instead of rediss://");
    server_free(plain);
    server_free(secure);
}
END_TEST

START_TEST(certificate_without_alt_name)
{
    struct cert_wish wish = {.name = "127.0.0.1", .issuer = &ca};
    struct cert cert = cert_make("server", wish);
    struct server *server = server_plan_tls(&cert, ca.cert, NULL);
    server_run(server);
    const char *url = text_of("rediss://127.0.0.1:%d?ssl_ca_certs=%s", server->tls_port, ca.cert);

    expect_text(expect_advice(bus_with("redis.url", url, NULL), "subjectAltName"), "tls.verify=ca");
    const char *report = DOCTOR(4, "-u", url);
    expect_text(report, "subjectAltName");
    expect_text(report, "tls.verify=ca");

    expect_working(bus_with("redis.url", url, "tls.verify", "ca", NULL));
    wish.alt = "IP:127.0.0.1";
    struct cert reissued = cert_make("reissued", wish);
    cert_replace(&cert, &reissued);
    server_kill(server);
    server_run(server);
    expect_working(bus_with("redis.url", url, NULL));
    server_free(server);
}
END_TEST

/* TLS 1.2 refuses it during the handshake, and TLS 1.3 afterwards. */
START_TEST(client_certificate_for_servers)
{
    struct cert own =
        cert_make("own", (struct cert_wish){.name = "own", .alt = "IP:127.0.0.1", .issuer = &ca});
    struct cert_wish wish = {.name = "app", .usage = "serverAuth", .issuer = &ca};
    struct cert client = cert_make("client", wish);
    struct server *server = server_plan_tls(
        &own, ca.cert, text_of("tls-auth-clients yes\ntls-protocols TLSv1.%d", _i + 2));
    server_run(server);
    setenv("EVBUS_REDIS_URL", text_of("rediss://127.0.0.1:%d", server->tls_port), 1);
    setenv("EVBUS_TLS_CA_FILE", ca.cert, 1);
    setenv("EVBUS_TLS_CERT_FILE", client.cert, 1);
    setenv("EVBUS_TLS_KEY_FILE", client.key, 1);

    expect_text(expect_advice(evbus_open_env(NULL, "log.stderr=no"), "clientAuth"),
                "tls.cert.file");
    expect_text(DOCTOR(4, "-q"), "clientAuth");

    wish.usage = "clientAuth";
    struct cert reissued = cert_make("reissued", wish);
    cert_replace(&client, &reissued);
    expect_working(evbus_open_env(NULL, NULL));
    server_free(server);
}
END_TEST

START_TEST(address_must_not_be_listed_as_a_name)
{
    setenv("EVBUS_TLS_CA_FILE", ca.cert, 1);
    start_tls("DNS:127.0.0.1", &ca);
    expect_both("as a DNS name");

    start_tls("IP:127.0.0.1", &ca);
    expect_connection();
}
END_TEST

static const struct {
    const char *listed, *name;
    bool matches;
} server_names[] = {
    {"DNS:db.shop.test", "db.shop.test.", true},
    {"DNS:*.shop.test", "db.shop.test.", true},
    {"DNS:db.shop.test", "cache.shop.test.", false},
    {"DNS:d*.shop.test", "db.shop.test", false},
};

START_TEST(doctor_matches_names_as_the_bus_does)
{
    setenv("EVBUS_TLS_CA_FILE", ca.cert, 1);
    setenv("EVBUS_TLS_SERVER_NAME", server_names[_i].name, 1);
    start_tls(server_names[_i].listed, &ca);
    if (server_names[_i].matches) {
        expect_connection();
        expect_text(DOCTOR(0, "order.paid"), "connected");
    } else {
        await_failure(evbus_open_env(NULL, "log.stderr=no"), EVBUS_ETLS);
        expect_text(DOCTOR(REFUSED, "-q"), "the server's certificate is not for");
    }
}
END_TEST

/* The certificate lacks the node's endpoint, and has its announced host name. */
START_TEST(announced_name_may_end_with_a_dot)
{
    if (server_is_redis_6()) {
        suite_skip("nodes announce host names since Redis 7.0");
        return;
    }
    struct cert_wish wish = {.name = "s", .alt = "IP:127.0.0.1,DNS:db.shop.test", .issuer = &ca};
    struct cert cert = cert_make("node", wish);
    struct cluster cluster = {};
    cluster_start_tls(&cluster, 1, &cert, ca.cert);
    ck_assert_int_eq(server_command(cluster.node[0], "CONFIG SET cluster-announce-ip localhost "
                                                     "cluster-announce-hostname db.shop.test."),
                     0);
    setenv("EVBUS_REDIS_URL", text_of("rediss-cluster://127.0.0.1:%d", cluster.node[0]->tls_port),
           1);
    setenv("EVBUS_TLS_CA_FILE", ca.cert, 1);
    program_set_patience();

    expect_text(DOCTOR(0, "order.paid"), "localhost");
    cluster_free(&cluster);
}
END_TEST

/* In the second run, only the refusal of ACL WHOAMI names the user. */
START_TEST(doctor_names_the_user_of_a_certificate)
{
    struct cert client = cert_make("client", (struct cert_wish){.name = "app", .issuer = &ca});
    start_tls("IP:127.0.0.1", &ca);
    if (server_command(running, "CONFIG SET tls-auth-clients yes tls-auth-clients-user CN") < 0) {
        suite_skip("this server cannot log a client in by its certificate");
        return;
    }
    const char *user = text_of("ACL SETUSER app on >x ~* &* +@all -xadd%s", _i ? " -acl" : "");
    ck_assert_int_eq(server_command(running, user), 0);
    setenv("EVBUS_TLS_CA_FILE", ca.cert, 1);
    setenv("EVBUS_TLS_CERT_FILE", client.cert, 1);
    setenv("EVBUS_TLS_KEY_FILE", client.key, 1);

    expect_text(DOCTOR(REFUSED, "order.paid"), "authenticated as app\n");
    expect_text(output, "ACL SETUSER app +xadd");

    ck_assert_int_eq(server_command(running, "ACL SETUSER app +xadd"), 0);
    expect_text(DOCTOR(0, "order.paid"), "the user app may run");
}
END_TEST

START_TEST(expired_issuer_is_named_with_its_place)
{
    struct cert_wish wish = {.name = "Old", .authority = true, .from_days = -9, .to_days = -1};
    struct cert root = cert_make("root", wish);
    char remedy[200];
    snprintf(remedy, sizeof remedy, "issuer /CN=Old in tls.ca.file, %s", root.cert);
    setenv("EVBUS_TLS_CA_FILE", root.cert, 1);
    start_tls("IP:127.0.0.1", &root);
    expect_doctor(remedy);

    wish.issuer = &ca;
    struct cert intermediate = cert_make("intermediate", wish);
    setenv("EVBUS_TLS_CA_FILE", ca.cert, 1);
    start_tls("IP:127.0.0.1", &intermediate);
    expect_doctor("issuer /CN=Old on the server");
}
END_TEST

static void expect_remedy(const struct cert *trusted, const char *remedy)
{
    await_failure(bus_with("redis.url", target, "tls.ca.file", trusted->cert, NULL), EVBUS_ETLS);
    expect_text(output, remedy);
    TOOL(REFUSED, "doctor", "-q", "--cacert", trusted->cert);
    expect_text(output, remedy);
}

START_TEST(intermediate_ca)
{
    struct cert root = cert_make("root", (struct cert_wish){.name = "root", .authority = true});
    struct cert other = cert_make("other", (struct cert_wish){.name = "other", .authority = true});
    struct cert issuer =
        cert_make("issuer", (struct cert_wish){.name = "i", .authority = true, .issuer = &root});
    struct cert own =
        cert_make("own", (struct cert_wish){.name = "s", .alt = "IP:127.0.0.1", .issuer = &issuer});
    struct server *server = server_plan_tls(&own, other.cert, "");
    server_run(server);
    set_url("rediss", server->tls_port);
    expect_remedy(&root, "server must send any intermediate CA");
    server_kill(server);
    cert_append(own.cert, issuer.cert);
    server_run(server);
    expect_remedy(&other, "intermediate CA is not trusted");
    expect_remedy(&issuer, "add its root CA to tls.ca.file");
    TOOL(0, "doctor", "-q", "--cacert", root.cert);
    server_free(server);
}
END_TEST

START_TEST(unusable_ca_directory_is_explained)
{
    start_tls("IP:127.0.0.1", &ca);
    setenv("EVBUS_TLS_CA_DIR", ca.cert, 1);
    expect_both("not a directory: use tls.ca.file");

    setenv("EVBUS_TLS_CA_DIR", suite_folder(), 1);
    expect_both("openssl rehash");

    cert_link(&ca, suite_folder());
    expect_connection();
}
END_TEST

START_TEST(unusable_ssl_cert_file_is_named)
{
    const char *const rows[][2] = {{"/missing.pem", "SSL_CERT_FILE /missing.pem does not exist"},
                                   {"/", "SSL_CERT_FILE / is a directory"},
                                   {ca.key, "ca.key has no PEM certificate"},
                                   {"LS0tLS1CRUdJTi" PASSWORD, "use tls.ca.pem"},
                                   {"-----BEGIN " PASSWORD, "use tls.ca.pem"}};
    start_tls("IP:127.0.0.1", &ca);
    for (size_t i = 0; i < EVB_COUNT(rows); i++) {
        setenv("SSL_CERT_FILE", rows[i][0], 1);
        expect_both(rows[i][1]);
    }

    setenv("SSL_CERT_FILE", ca.cert, 1);
    expect_connection();
}
END_TEST

START_TEST(ca_variable_with_text_matters_only_with_tls)
{
    struct server *server = server_plan_named(true, NULL);
    server_run(server);
    const char *secure = text_of("redis.url=rediss://localhost:%d", server->tls_port);
    setenv("REDIS_TLS_CA", "-----BEGIN CERTIFICATE-----\nMIIB\n-----END CERTIFICATE-----", 1);
    expect_working(evbus_open_env(NULL, text_of("redis.url=redis://127.0.0.1:%d", server->port)));

    ck_assert_ptr_null(evbus_open_env(NULL, secure));
    expect_text(evbus_last_error(), "REDIS_TLS_CA is not the path of a file");
    expect_no_text(evbus_last_error(), "MIIB");
    setenv("EVBUS_TLS_CA_FILE", server->cert.cert, 1);
    expect_working(evbus_open_env(NULL, secure));
    server_free(server);
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("advice_tls");
    suite_use_fixture(setup, teardown);
    suite_add(suite, NULL, tls_from_a_file_names_the_file, 120);
    suite_add(suite, NULL, tls_from_a_url_names_the_scheme, 120);
    suite_add(suite, NULL, short_wait_for_tls_suggests_plaintext, 120);
    suite_add(suite, NULL, doctor_recognizes_the_wrong_scheme, 120);
    suite_add(suite, NULL, certificate_without_alt_name, 120);
    suite_add_loop(suite, NULL, client_certificate_for_servers, 120, 2);
    suite_add(suite, NULL, address_must_not_be_listed_as_a_name, 120);
    suite_add_loop(suite, NULL, doctor_matches_names_as_the_bus_does, 120, EVB_COUNT(server_names));
    suite_add(suite, NULL, announced_name_may_end_with_a_dot, 120);
    suite_add_loop(suite, NULL, doctor_names_the_user_of_a_certificate, 120, 2);
    suite_add(suite, NULL, expired_issuer_is_named_with_its_place, 120);
    suite_add(suite, NULL, intermediate_ca, 120);
    suite_add(suite, NULL, unusable_ca_directory_is_explained, 120);
    suite_add(suite, NULL, unusable_ssl_cert_file_is_named, 120);
    suite_add(suite, NULL, ca_variable_with_text_matters_only_with_tls, 120);
    return suite_run(suite, argc, argv);
}
