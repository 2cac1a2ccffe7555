/* doctor_wire.c - a connection to Redis that waits for each answer. Main thread. */
#include "doctor_wire.h"
#include "../portable.h"
#include <errno.h>
#include <fcntl.h>
#include <openssl/err.h>
#include <openssl/ssl.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/time.h>
#include <unistd.h>

enum { WORDS_MAX = 32, ELEMENTS_MAX = 65536, DEPTH_MAX = 8, REPLY_MIB = 8 };
enum { ATTEMPTS_MAX = 8, STEP_MS = 250 };

#if HIREDIS_MAJOR >= 1
typedef size_t element_count;
#else
typedef int element_count;
#endif

static redisReplyObjectFunctions stock, limited;

/* hiredis allocates all the elements that an array announces, and frees nested ones recursively. */
static void *create_array(const redisReadTask *task, element_count count)
{
    int depth = 0;
    for (const redisReadTask *at = task; at; at = at->parent)
        depth++;
    return count > ELEMENTS_MAX || depth > DEPTH_MAX ? NULL : stock.createArray(task, count);
}

void wire_init(struct wire *wire, int wait_ms)
{
    *wire = (struct wire){.fd = -1, .wait_ms = wait_ms};
}

void wire_close(struct wire *wire)
{
    SSL_free(wire->ssl);
    if (wire->reader)
        redisReaderFree(wire->reader);
    if (wire->fd >= 0)
        close(wire->fd);
    wire->ssl = NULL;
    wire->reader = NULL;
    wire->fd = -1;
}

void wire_take(struct wire *wire, int fd)
{
    struct timeval limit = {wire->wait_ms / 1000, wire->wait_ms % 1000 * 1000};
    wire_close(wire);
    setsockopt(fd, SOL_SOCKET, SO_RCVTIMEO, &limit, sizeof limit);
    setsockopt(fd, SOL_SOCKET, SO_SNDTIMEO, &limit, sizeof limit);
    wire->fd = fd;
    wire->heard = false;
    wire->reader = redisReaderCreate();
    if (!wire->reader)
        return;
    limited = stock = *wire->reader->fn;
    limited.createArray = create_array;
    wire->reader->fn = &limited;
}

/* ---- connecting ---- */

struct attempts {
    struct pollfd sockets[ATTEMPTS_MAX]; /* fd -1: it has ended */
    const struct addrinfo *addresses[ATTEMPTS_MAX];
    int count, started, pending;
    int error; /* of the first address */
};

/* Alternates between the first address's family and the other one (RFC 8305, section 4). */
static void order_addresses(struct attempts *all, const struct addrinfo *list)
{
    const struct addrinfo *next[2] = {list, list};
    for (int other = 0; (next[0] || next[1]) && all->count < ATTEMPTS_MAX; other = !other) {
        const struct addrinfo *at = next[other];
        while (at && (at->ai_family != list->ai_family) != other)
            at = at->ai_next;
        if (at)
            all->addresses[all->count++] = at;
        next[other] = at ? at->ai_next : NULL;
    }
}

static void fail_attempt(struct attempts *all, int i, int error)
{
    if (all->sockets[i].fd >= 0)
        close(all->sockets[i].fd);
    all->sockets[i].fd = -1;
    all->pending--;
    all->error = i == 0 ? error : all->error;
}

static void start_attempt(struct attempts *all)
{
    int i = all->started++;
    const struct addrinfo *to = all->addresses[i];
    int fd = portable_socket(to->ai_family, O_NONBLOCK);
    all->sockets[i] = (struct pollfd){.fd = fd, .events = POLLOUT};
    all->pending++;
    if (fd < 0 || (connect(fd, to->ai_addr, to->ai_addrlen) != 0 && errno != EINPROGRESS))
        fail_attempt(all, i, errno);
}

/* After poll(): the attempt that has connected, with its socket now blocking; -1: none. */
static int find_winner(struct attempts *all)
{
    for (int i = 0; i < all->started; i++) {
        int fd = all->sockets[i].fd, error = 0;
        socklen_t length = sizeof error;
        if (!all->sockets[i].revents)
            continue;
        if (getsockopt(fd, SOL_SOCKET, SO_ERROR, &error, &length) != 0 ||
            fcntl(fd, F_SETFL, fcntl(fd, F_GETFL) & ~O_NONBLOCK) != 0)
            error = errno;
        if (error == 0)
            return i;
        fail_attempt(all, i, error);
    }
    return -1;
}

int wire_connect_any(struct wire *wire, const struct addrinfo *list)
{
    struct attempts all = {.error = ETIMEDOUT};
    int winner = -1;
    order_addresses(&all, list);
    while (winner < 0 && (all.started < all.count || all.pending)) {
        if (all.started < all.count)
            start_attempt(&all);
        bool last = all.started == all.count;
        int wait_ms = last ? wire->wait_ms : STEP_MS;
        int ready = all.pending ? poll(all.sockets, (nfds_t)all.started, wait_ms) : 0;
        if (ready > 0)
            winner = find_winner(&all);
        else if (last && (ready == 0 || errno != EINTR))
            break;
    }
    for (int i = 0; i < all.started; i++)
        if (i != winner && all.sockets[i].fd >= 0)
            close(all.sockets[i].fd);
    if (winner < 0)
        return all.error;
    wire_take(wire, all.sockets[winner].fd);
    wire->peer_length = all.addresses[winner]->ai_addrlen;
    memcpy(&wire->peer, all.addresses[winner]->ai_addr, wire->peer_length);
    return 0;
}

int wire_connect(struct wire *wire, const struct sockaddr *address, socklen_t length)
{
    struct addrinfo only = {.ai_family = address->sa_family,
                            .ai_addr = (struct sockaddr *)address,
                            .ai_addrlen = length};
    return wire_connect_any(wire, &only);
}

bool wire_handshake(SSL *ssl)
{
    int rc;
    do {
        errno = 0;
        rc = SSL_is_server(ssl) ? SSL_accept(ssl) : SSL_connect(ssl);
    } while (rc != 1 && errno == EINTR);
    return rc == 1;
}

static bool answers_tls(int fd, const char *name)
{
    SSL_CTX *context = SSL_CTX_new(TLS_client_method());
    SSL *ssl = context ? SSL_new(context) : NULL;
    if (ssl)
        SSL_set_tlsext_host_name(ssl, name); /* a proxy may route by it */
    bool answers = ssl && SSL_set_fd(ssl, fd) == 1 &&
                   (wire_handshake(ssl) || BIO_number_read(SSL_get_rbio(ssl)) > 0);
    SSL_free(ssl);
    SSL_CTX_free(context);
    return answers;
}

bool wire_peer_answers(const struct wire *wire, const char *tls_name)
{
    struct wire probe;
    wire_init(&probe, wire->wait_ms);
    if (wire_connect(&probe, (const struct sockaddr *)&wire->peer, wire->peer_length) != 0)
        return false;
    if (tls_name)
        probe.heard = answers_tls(probe.fd, tls_name);
    else
        freeReplyObject(WIRE_ASK(&probe, "PING"));
    wire_close(&probe);
    return probe.heard;
}

/* ---- commands ---- */

/* The system's or OpenSSL's reason for what failed last; `done` 0: the peer has hung up. */
static void explain(struct wire *wire, ssize_t done)
{
    unsigned long code = ERR_peek_last_error();
    const char *reason = code ? ERR_reason_error_string(code) : NULL;
    bool late = errno == EAGAIN || errno == EWOULDBLOCK;
    if (reason && ERR_GET_REASON(code) != SSL_R_UNEXPECTED_EOF_WHILE_READING)
        snprintf(wire->why, sizeof wire->why, "TLS: %s", reason);
    else if (reason || done == 0 || (!late && (errno == 0 || errno == ECONNRESET)))
        snprintf(wire->why, sizeof wire->why, "the server has closed the connection");
    else if (late)
        snprintf(wire->why, sizeof wire->why, "no answer within %g s",
                 (double)wire->wait_ms / 1000);
    else
        snprintf(wire->why, sizeof wire->why, "%s", strerror(errno));
    wire_close(wire);
}

/* OpenSSL 4 reads nothing after a failed write, unless that can be retried. */
static long allow_retry(BIO *bio, int operation, const char *, size_t, int, long, int result,
                        size_t *)
{
    if (operation == (BIO_CB_WRITE | BIO_CB_RETURN) && result <= 0)
        BIO_set_retry_write(bio);
    return result;
}

static bool write_all(struct wire *wire, const char *bytes, size_t length)
{
    if (wire->ssl)
        BIO_set_callback_ex(SSL_get_wbio(wire->ssl), allow_retry);
    while (length > 0) {
        ERR_clear_error();
        errno = 0;
        ssize_t n = wire->ssl ? SSL_write(wire->ssl, bytes, (int)length)
                              : send(wire->fd, bytes, length, MSG_NOSIGNAL);
        if (n < 0 && errno == EINTR)
            continue;
        /* TLS 1.3 refuses a client certificate after the handshake: the alert is still unread. */
        if (n <= 0 && wire->ssl && (errno == EPIPE || errno == ECONNRESET))
            return true;
        if (n <= 0) {
            explain(wire, n);
            return false;
        }
        bytes += n;
        length -= (size_t)n;
    }
    return true;
}

redisReply *wire_read(struct wire *wire)
{
    char bytes[16384];
    void *reply = NULL;
    size_t received = 0;
    while (wire->fd >= 0) {
        if (redisReaderGetReply(wire->reader, &reply) != REDIS_OK) {
            snprintf(wire->why, sizeof wire->why, "the reply is not in the Redis protocol");
            wire_close(wire);
            return NULL;
        }
        if (reply)
            return reply;
        if (received > REPLY_MIB << 20) {
            snprintf(wire->why, sizeof wire->why, "the reply is larger than %d MiB", REPLY_MIB);
            wire_close(wire);
            return NULL;
        }
        ERR_clear_error();
        errno = 0;
        ssize_t n = wire->ssl ? SSL_read(wire->ssl, bytes, sizeof bytes)
                              : recv(wire->fd, bytes, sizeof bytes, 0);
        wire->heard = wire->heard || n > 0;
        received += n > 0 ? (size_t)n : 0;
        if (n > 0)
            redisReaderFeed(wire->reader, bytes, (size_t)n);
        else if (n == 0 || errno != EINTR)
            explain(wire, n);
    }
    return NULL;
}

redisReply *wire_ask(struct wire *wire, const char *const *words)
{
    const char *list[WORDS_MAX];
    char *command = NULL;
    int count = 0;
    for (; words[count] && count < WORDS_MAX; count++)
        list[count] = words[count];
    if (wire->fd < 0)
        return NULL;
    long long length = redisFormatCommandArgv(&command, count, list, NULL);
    if (length < 0) {
        snprintf(wire->why, sizeof wire->why, "out of memory");
        wire_close(wire);
        return NULL;
    }
    bool sent = write_all(wire, command, (size_t)length);
    OPENSSL_cleanse(command, (size_t)length); /* it may hold a password */
    redisFreeCommand(command);
    return sent ? wire_read(wire) : NULL;
}

/* ---- replies ---- */

bool reply_is_error(const redisReply *reply, const char *prefix)
{
    return reply && reply->type == REDIS_REPLY_ERROR &&
           strncmp(reply->str, prefix, strlen(prefix)) == 0;
}

bool reply_is_missing(const redisReply *reply)
{
    return reply_is_error(reply, "") && (strcasestr(reply->str, "unknown command") ||
                                         strcasestr(reply->str, "unknown subcommand"));
}

bool reply_is_denied(const redisReply *reply)
{
    return reply_is_error(reply, "NOPERM");
}

bool reply_is_pair(const redisReply *reply)
{
    return reply && reply->elements == 2 && reply->element[0]->str && reply->element[1]->str;
}

const char *reply_field(const redisReply *pairs, const char *key)
{
    for (size_t i = 0; pairs && i + 1 < pairs->elements; i += 2)
        if (pairs->element[i]->str && strcmp(pairs->element[i]->str, key) == 0)
            return pairs->element[i + 1]->str;
    return NULL;
}
