/* needs.c - see needs.h. */
#include "needs.h"
#include "gateway_servers.h"
#include "run.h"
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

static const struct need {
    const char *program, *package;
    const char *server; /* that the package brings; NULL: a library, the program is not built */
} needs[] = {
    {"wire", "redis-server", "redis-server"},
    {"peer_raw", "redis-server", "redis-server"},
    {"peer_hiredis", "redis-server", "redis-server"},
    {"receive_python", "redis-server", "redis-server"},
    {"receive_python", "python3-redis", NULL},
    {"receive_node", "redis-server", "redis-server"},
    {"receive_node", "npm", NULL},
    {"receive_go", "redis-server", "redis-server"},
    {"receive_go", "golang-github-gomodule-redigo-dev", NULL},
    {"peer_gsignal", "libglib2.0-dev", NULL},
    {"traffic_evbus", "redis-server", "redis-server"},
    {"traffic_redis", "redis-server", "redis-server"},
    {"traffic_nats", "libnats-dev", NULL},
    {"traffic_nats", "nats-server", "nats-server"},
    {"node/traffic.mjs", "redis-server", "redis-server"},
    {"node/traffic.mjs", "npm", NULL},
    {"node/jobs.mjs", "redis-server", "redis-server"},
    {"node/jobs.mjs", "npm", NULL},
    {"latency_evbus", "redis-server", "redis-server"},
    {"latency_hiredis", "redis-server", "redis-server"},
    {"latency_nats", "libnats-dev", NULL},
    {"latency_nats", "nats-server", "nats-server"},
    {"stored", "redis-server", "redis-server"},
    {"carry_node", "npm", NULL},
    {"carry_go", "golang-go", NULL},
    {"carry_lua", "lua-cjson", NULL},
    {"carry_tool", "redis-server", "redis-server"},
    {"carry_gateway", "libhttp-parser-dev", NULL},
    {"gateway", "redis-server", "redis-server"},
    {"gateway nchan", "nginx", "nginx"},
    {"gateway nchan", "libnginx-mod-nchan", NCHAN_MODULE},
};

#define NEEDS (sizeof needs / sizeof *needs)

static bool is_of(const struct need *need, const char *command)
{
    size_t length = strlen(need->program);
    return command && !strncmp(command, need->program, length) &&
           (command[length] == ' ' || !command[length]);
}

static bool in_path(const char *program)
{
    if (program[0] == '/') /* a server's module */
        return access(program, R_OK) == 0;

    char file[4096];
    const char *path = getenv("PATH");
    while (path && *path) {
        size_t length = strcspn(path, ":");
        snprintf(file, sizeof file, "%.*s/%s", (int)length, path, program);
        if (access(file, X_OK) == 0)
            return true;
        path += length + (path[length] == ':');
    }
    return false;
}

bool needs_server(const char *command, const char *server)
{
    for (size_t i = 0; i < NEEDS; i++) {
        if (is_of(&needs[i], command) && needs[i].server && !strcmp(needs[i].server, server))
            return true;
    }
    return false;
}

unsigned needs_missing(const char *command)
{
    unsigned missing = 0;
    for (size_t i = 0; i < NEEDS; i++) {
        if (is_of(&needs[i], command) &&
            !(needs[i].server ? in_path(needs[i].server) : run_exists(command)))
            missing |= 1u << i;
    }
    return missing;
}

void needs_name(unsigned missing, FILE *out)
{
    for (size_t i = 0; i < NEEDS; i++) {
        bool first = true; /* of this name */
        for (size_t before = 0; before < i; before++)
            first &=
                !(missing >> before & 1) || strcmp(needs[before].package, needs[i].package) != 0;
        if (missing >> i & 1 && first)
            fprintf(out, " %s", needs[i].package);
    }
}
