/*
 * redis-server.c - the Redis inside tests in the place of the real one, for the tests of the library itself: started
 * with the same configuration file, it listens on the socket that this names. It has no TCP, and nothing survives it.
 */
#include <evbus_test.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

int main(int argc, char **argv)
{
    char line[500], path[200] = "";
    FILE *config = argc > 1 ? fopen(argv[1], "re") : NULL;
    while (config && fgets(line, sizeof line, config))
        sscanf(line, "unixsocket %199s", path);
    evbus_test *redis = path[0] ? evbus_test_start() : NULL;
    unlink(path); /* of one that was killed */
    if (!redis || symlink(evbus_test_url(redis) + strlen("unix://"), path) != 0) {
        fprintf(stderr, "usage: redis-server FILE, which has a line \"unixsocket PATH\"\n");
        return 1;
    }
    for (;;)
        pause();
}
