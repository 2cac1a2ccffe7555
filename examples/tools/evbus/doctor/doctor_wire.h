/*
 * doctor_wire.h - a connection to Redis that waits for each answer, with or without TLS. Main
 * thread.
 */
#ifndef DOCTOR_WIRE_H
#define DOCTOR_WIRE_H
#include <hiredis/hiredis.h>
#include <netdb.h>
#include <sys/socket.h>

struct wire {
    int fd;             /* -1: closed */
    struct ssl_st *ssl; /* owned; NULL: without TLS */
    redisReader *reader;
    int wait_ms;
    struct sockaddr_storage peer; /* of the last connection */
    socklen_t peer_length;
    bool heard;    /* that connection has delivered a byte */
    char why[200]; /* of the last failure */
};

void wire_init(struct wire *wire, int wait_ms);
void wire_close(struct wire *wire);
/* 0, or errno of the failure. */
int wire_connect(struct wire *wire, const struct sockaddr *address, socklen_t length);
/* The same for the first of several addresses that answers. Attempts overlap, as those of a bus. */
int wire_connect_any(struct wire *wire, const struct addrinfo *list);
/* Whether a new connection to the same peer gets any reply to a TLS ClientHello for `tls_name` or,
 * with NULL, to a plaintext PING. No credentials are sent. */
bool wire_peer_answers(const struct wire *wire, const char *tls_name);
void wire_take(struct wire *wire, int fd); /* a connection that exists */
/* Of a client or server; resumed if the process is stopped and continued. A failure sets errno. */
bool wire_handshake(struct ssl_st *ssl);
/* The next reply; NULL: none came, wire->why has the reason, and the connection is closed. */
redisReply *wire_read(struct wire *wire);
/* One command; the words end with NULL. The caller frees the reply. */
redisReply *wire_ask(struct wire *wire, const char *const *words);
#define WIRE_ASK(wire, ...) wire_ask(wire, (const char *const[]){__VA_ARGS__, NULL})

/* What a reply means; all accept NULL. */
bool reply_is_error(const redisReply *reply, const char *prefix);
bool reply_is_missing(const redisReply *reply); /* the server does not have the command */
bool reply_is_denied(const redisReply *reply);  /* the access list refuses it */
bool reply_is_pair(const redisReply *reply);    /* an array of two strings */
/* The value in {key, value...}; NULL: it is not there. */
const char *reply_field(const redisReply *pairs, const char *key);

#endif
