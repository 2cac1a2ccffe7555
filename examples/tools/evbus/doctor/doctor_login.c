/*
 * doctor_login.c - how a bus with these settings signs in. A password may come from a flag, a URL,
 * a file or the environment, and evbus_config_get() masks it. So a bus is connected to a port of
 * this process, which reads the command that Redis would get. Main thread.
 */
#include "../portable.h"
#include "doctor.h"
#include <arpa/inet.h>
#include <errno.h>
#include <netinet/in.h>
#include <openssl/err.h>
#include <openssl/ssl.h>
#include <poll.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

enum { BUS_MS = 5000, FIRST_BYTE_OF_TLS = 0x16 };

/* ---- a server for one command ---- */

static int open_port(int *port)
{
    struct sockaddr_in address = {.sin_family = AF_INET, .sin_addr = {htonl(INADDR_LOOPBACK)}};
    socklen_t length = sizeof address;
    int fd = portable_socket(AF_INET, 0);
    if (fd < 0)
        return -1;
    if (bind(fd, (struct sockaddr *)&address, length) != 0 || listen(fd, 4) != 0 ||
        getsockname(fd, (struct sockaddr *)&address, &length) != 0) {
        close(fd);
        return -1;
    }
    *port = ntohs(address.sin_port);
    return fd;
}

/* Self-signed: the bus does not verify it, because tls.verify is none here. */
static bool certify(SSL_CTX *context)
{
    EVP_PKEY *key = EVP_EC_gen("P-256");
    X509 *cert = X509_new();
    bool done = key && cert && X509_set_version(cert, X509_VERSION_3) == 1 &&
                X509_gmtime_adj(X509_getm_notBefore(cert), -86400) &&
                X509_gmtime_adj(X509_getm_notAfter(cert), 86400) &&
                X509_set_pubkey(cert, key) == 1 && X509_sign(cert, key, EVP_sha256()) > 0 &&
                SSL_CTX_use_certificate(context, cert) == 1 &&
                SSL_CTX_use_PrivateKey(context, key) == 1;
    X509_free(cert);
    EVP_PKEY_free(key);
    return done;
}

static bool accept_tls(struct wire *wire)
{
    SSL_CTX *context = SSL_CTX_new(TLS_server_method());
    bool done = context && certify(context) && (wire->ssl = SSL_new(context)) &&
                SSL_set_fd(wire->ssl, wire->fd) == 1 && wire_handshake(wire->ssl);
    SSL_CTX_free(context);
    return done;
}

static bool take_connection(struct wire *wire, int listener, bool *tls)
{
    unsigned char first = 0;
    int fd = accept(listener, NULL, NULL);
    if (fd < 0)
        return false;
    wire_take(wire, fd);
    while (recv(fd, &first, 1, MSG_PEEK) < 0 && errno == EINTR)
        continue;
    *tls = first == FIRST_BYTE_OF_TLS;
    return !*tls || accept_tls(wire);
}

static void free_command(redisReply *command)
{
    for (size_t i = 0; command && i < command->elements; i++)
        OPENSSL_cleanse(command->element[i]->str, command->element[i]->len);
    freeReplyObject(command);
}

/* Returns when the bus has hung up. */
static void refuse(struct wire *wire)
{
    static const char error[] = "-WRONGPASS invalid username-password pair\r\n";
    bool sent = wire->ssl ? SSL_write(wire->ssl, error, sizeof error - 1) > 0
                          : write(wire->fd, error, sizeof error - 1) > 0;
    for (redisReply *command; sent && (command = wire_read(wire));)
        free_command(command);
}

/* The first command. A bus has two connections, and sends nothing until TLS is up on both. */
static redisReply *take_command(int listener, bool *tls, bool refuses, int wait_ms)
{
    struct wire wires[2];
    redisReply *command = NULL;
    int count = 0;
    bool good = true;
    wire_init(&wires[0], wait_ms);
    wire_init(&wires[1], wait_ms);
    while (good && !command) {
        struct pollfd ready[] = {{.fd = wires[0].fd, .events = POLLIN},
                                 {.fd = count < 2 ? listener : -1, .events = POLLIN}};
        good = poll(ready, 2, wait_ms) > 0;
        if (good && ready[1].revents)
            good = take_connection(&wires[count++], listener, tls);
        else if (good)
            good = (command = wire_read(&wires[0])) != NULL;
    }
    if (command && refuses)
        refuse(&wires[0]);
    wire_close(&wires[0]);
    wire_close(&wires[1]);
    return command;
}

/* ---- the bus ---- */

static int bus_timeout_ms(const struct doctor *doctor)
{
    return doctor->wait_ms > BUS_MS ? doctor->wait_ms : BUS_MS;
}

/* Makes that port the server, and clears the settings that name others. */
static int redirect(struct doctor *doctor, bool sentinels, int port)
{
    char number[16], address[32], timeout[16];
    bool tls = doctor_is_on(doctor, "tls.enabled");
    snprintf(number, sizeof number, "%d", port);
    snprintf(address, sizeof address, "127.0.0.1:%d", port);
    snprintf(timeout, sizeof timeout, "%dms", bus_timeout_ms(doctor));
    const struct {
        const char *key, *value;
        bool skip;
    } settings[] = {
        {"redis.path", "", false},
        {"cluster.nodes", "", false},
        {"sentinel.hosts", sentinels ? address : "", false},
        {"redis.host", "127.0.0.1", sentinels},
        {"redis.port", number, sentinels},
        {"redis.connect.timeout", timeout, false},
        {"auth.shared", "yes", false}, /* this port gets the real server's password */
        {"tls.verify", "none", false},
        {"tls.ca.file", "", false}, /* it needs no certificates, and a pipe is empty by now */
        {"tls.ca.pem", "", false},
        {"tls.cert.file", "", false},
        {"tls.cert.pem", "", false},
        {"tls.key.file", "", false},
        {"tls.key.pem", "", false},
        {"log.stderr", "no", false}, /* its warnings would be about this port, not about Redis */
        {"tls.enabled", "no", tls},  /* explicit: other settings of TLS are valid then */
    };
    for (size_t i = 0; i < sizeof settings / sizeof settings[0]; i++) {
        int rc = settings[i].skip
                     ? 0
                     : evbus_config_set(doctor->cli->config, settings[i].key, settings[i].value);
        if (rc != 0)
            return rc;
    }
    return 0;
}

static bool is_login(const redisReply *command)
{
    if (!command || command->type != REDIS_REPLY_ARRAY || command->elements < 2)
        return false;
    for (size_t i = 0; i < command->elements; i++)
        if (command->element[i]->type != REDIS_REPLY_STRING)
            return false;
    return strcmp(command->element[0]->str, "HELLO") == 0 ||
           strcmp(command->element[0]->str, "AUTH") == 0;
}

/* After a refusal, a bus tries the blank lines that end a password file as part of the password.
 * Without any, its attempt fails. */
static redisReply *take_second_command(evbus *bus, int listener, int wait_ms)
{
    struct pollfd ready = {.fd = listener, .events = POLLIN};
    bool tls;
    for (int ms = 0; ms < wait_ms && evbus_stat(bus, "connect_errors") == 0; ms += 10)
        if (poll(&ready, 1, 10) > 0)
            return take_command(listener, &tls, false, wait_ms);
    return NULL;
}

int doctor_login_read(struct doctor *doctor, bool sentinels, struct doctor_login *out)
{
    int port = 0, listener = open_port(&port);
    int rc = listener < 0 ? EVBUS_ESYS : redirect(doctor, sentinels, port);
    evbus *bus = rc == 0 ? evbus_open(doctor->cli->config) : NULL;
    if (rc == 0 && !bus)
        rc = evbus_last_code();
    bool has_file = !sentinels && doctor_text(doctor, "redis.password.file")[0];
    if (bus)
        out->words = take_command(listener, &out->tls, has_file, bus_timeout_ms(doctor));
    if (out->words && has_file)
        out->second = take_second_command(bus, listener, bus_timeout_ms(doctor));
    if (bus && !out->words)
        rc = EVBUS_ETIMEDOUT;
    if (listener >= 0)
        close(listener);
    evbus_free(bus);
    if (out->words && !is_login(out->words)) /* a Sentinel without a password: no login */
        doctor_login_fini(out);
    return rc;
}

void doctor_login_fini(struct doctor_login *login)
{
    free_command(login->words);
    free_command(login->second);
    login->words = login->second = NULL;
}
