/* http.c - one request to a port of 127.0.0.1. */
#include "harness/http.h"
#include "harness/check.h"
#include "harness/until.h"
#include <arpa/inet.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

char *http_ask(int port, const char *line)
{
    struct sockaddr_in to = {.sin_family = AF_INET,
                             .sin_addr = {htonl(INADDR_LOOPBACK)},
                             .sin_port = htons((uint16_t)port)};
    char *answer = calloc(1, 1 << 18), request[300];
    int fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    size_t length = 0;
    ssize_t n;
    if (connect(fd, (struct sockaddr *)&to, sizeof to) == 0) {
        int size = snprintf(request, sizeof request,
                            "%s HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n", line);
        ck_assert_int_eq(write(fd, request, (size_t)size), size);
        while ((n = read(fd, answer + length, (1 << 18) - 1 - length)) > 0)
            length += (size_t)n;
    }
    close(fd);
    return answer;
}

void http_expect(int port, const char *line, const char *status, const char *part)
{
    char *answer = http_ask(port, line);
    ck_assert_msg(strstr(answer, status) && strstr(answer, part), "%s: no %s, %s in %.2000s", line,
                  status, part, answer);
    free(answer);
}

void http_await(int port, const char *line, const char *part)
{
    struct wait wait = wait_for(10000);
    char *answer;
    while (!strstr(answer = http_ask(port, line), part)) {
        ck_assert_msg(wait_more(&wait), "%s: no %s in %.2000s", line, part, answer);
        free(answer);
    }
    free(answer);
}
