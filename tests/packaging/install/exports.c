/*
 * exports.c - a host that exports functions with the names of others' libraries, as PostgreSQL and
 * redis-server do. They do something else, so the library must not come to call them. Prints
 * whether the bus speaks to a server, and the first byte of its statistics.
 */
#include <arpa/inet.h>
#include <evbus.h>
#include <poll.h>
#include <stdio.h>
#include <sys/socket.h>
#include <unistd.h>

void *json_object(void);
void *json_array(void);
char *sdsnewlen(const void *text, size_t length);
char *sdsMakeRoomFor(char *text, size_t more);
void *redisConnectWithOptions(const void *options);

void *json_object(void)
{
    return NULL;
}

void *json_array(void)
{
    return NULL;
}

char *sdsnewlen(const void *text, size_t length)
{
    (void)text;
    (void)length;
    return NULL;
}

char *sdsMakeRoomFor(char *text, size_t more)
{
    (void)text;
    (void)more;
    return NULL;
}

void *redisConnectWithOptions(const void *options)
{
    (void)options;
    return NULL;
}

int main(void)
{
    struct sockaddr_in at = {.sin_family = AF_INET};
    socklen_t room = sizeof at;
    char port[16], byte = 0;
    int listener = socket(AF_INET, SOCK_STREAM, 0);
    at.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
    if (bind(listener, (struct sockaddr *)&at, sizeof at) != 0 || listen(listener, 8) != 0 ||
        getsockname(listener, (struct sockaddr *)&at, &room) != 0)
        return 1;
    snprintf(port, sizeof port, "%d", ntohs(at.sin_port));
    evbus_config *config = evbus_config_new();
    evbus_config_set(config, "redis.port", port);
    evbus *bus = evbus_open(config);
    struct pollfd came = {.fd = listener, .events = POLLIN};
    int fd = bus && poll(&came, 1, 10000) == 1 ? accept(listener, NULL, NULL) : -1;
    came.fd = fd;
    int speaks = fd >= 0 && poll(&came, 1, 10000) == 1 && read(fd, &byte, 1) == 1;
    char *stats = evbus_stats_json(bus);
    printf("%s %c\n", speaks ? "speaks" : "silent", stats ? stats[0] : '-');
    evbus_string_free(stats);
    evbus_free(bus);
    evbus_config_free(config);
    return 0;
}
