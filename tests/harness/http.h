/* http.h - one request to a port of 127.0.0.1. Failures end the test. */
#ifndef HARNESS_HTTP_H
#define HARNESS_HTTP_H

/* `line`: "GET /health". The whole answer, "" if nobody listens; the caller frees. */
char *http_ask(int port, const char *line);
/* The answer has both texts. */
void http_expect(int port, const char *line, const char *status, const char *part);
/* Asks until the answer has this text. */
void http_await(int port, const char *line, const char *part);

#endif
