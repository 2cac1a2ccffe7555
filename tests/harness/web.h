/*
 * web.h - the browser's side of HTTP, as far as curl cannot play it: WebSocket, and streams that
 * stay open. Each call has a deadline; failures end the test. Any thread.
 */
#ifndef HARNESS_WEB_H
#define HARNESS_WEB_H
#include <stdbool.h>
#include <stddef.h>

struct web {
    int fd;
    char *bytes; /* owned: what has arrived and was not read yet, and a NUL */
    size_t length;
    char *message; /* owned: the last one heard */
};

int web_dial(int port); /* a socket with a small receive window, connected to 127.0.0.1 */
/* GET with these header lines, each with its \r\n; 127.0.0.1. */
struct web *web_get(int port, const char *path, const char *headers);
/* The same with any method, and a body unless that is NULL. */
struct web *web_request(int port, const char *method, const char *path, const char *headers,
                        const char *body);
void web_free(struct web *web);
/* Waits until this text has come. What stands up to its end counts as read and is returned, valid
 * until the next call. */
const char *web_read(struct web *web, const char *text);
const char *web_read_or_end(struct web *web,
                            const char *text); /* NULL: the other side has closed */
bool web_is_over(struct web *web);             /* the other side closes the connection */

/* The same for a WebSocket. */
struct web *web_socket(int port, const char *path, const char *headers);
void web_say(struct web *web, const char *text);
/* The next message; NULL: the other side has closed it. Valid until the next call. */
const char *web_hear(struct web *web);
/* The next message is this one, or begins so, if `text` ends with "...". */
void web_expect(struct web *web, const char *text);

#endif
