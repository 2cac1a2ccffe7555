/*
 * publisher.c - a publisher that loses nothing in an outage, a crash or a deploy. It publishes
 * order.paid for each order number on its input, until that ends or SIGTERM arrives. It can start
 * before Redis. Set EVBUS_REDIS_URL.
 *   mkdir outbox; echo 7 | ./publisher outbox
 *
 * Events wait in FOLDER until Redis has them or refuses them, so keep it on a disk that outlasts
 * the process and the deploy. Each process takes its own file there, so an old and a new version
 * can overlap. A running process also sends exited ones' files. Give each service its own folder.
 */
#include <err.h>
#include <evbus.h>
#include <fcntl.h>
#include <limits.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

/* Confirm an order only after this has succeeded: from then on, its event survives kill -9. To
 * survive a power failure too, set outbox.sync=always. */
static int publish_order(evbus *bus, long long id)
{
    char data[64], correlation[64];
    snprintf(data, sizeof data, "{\"id\":%lld}", id); /* for text, see evbus_jansson(3) */
    snprintf(correlation, sizeof correlation, "checkout-%lld", id); /* for history --trace */
    if (evbus_publish_correlated(bus, "order.paid", data, correlation) < 0) {
        warnx("order %lld refused: %s", id, evbus_last_error());
        return -1;
    }
    printf("order %lld accepted\n", id);
    return 0;
}

static evbus *open_bus(const char *folder)
{
    char outbox[PATH_MAX];
    snprintf(outbox, sizeof outbox, "%s/", folder); /* with the slash, it must be a directory */
    evbus_config *config = evbus_config_new();
    if (evbus_config_set(config, "outbox.file", outbox) < 0 ||
        evbus_config_set(config, "bus.mode", "hybrid") < 0 || /* never runs without Redis */
        evbus_config_set(config, "log.stderr", "yes") < 0 ||
        evbus_config_load_env(config, NULL) < 0)
        errx(1, "%s", evbus_last_error());
    evbus *bus = evbus_open(config);
    evbus_config_free(config);
    return bus;
}

static void end_input(int)
{
    dup2(open("/dev/null", O_RDONLY | O_CLOEXEC), STDIN_FILENO);
}

int main(int argc, char **argv)
{
    if (argc != 2 || !argv[1][0] || argv[1][0] == '-')
        errx(2, "usage: publisher FOLDER");
    struct sigaction stop = {.sa_handler = end_input, .sa_flags = SA_RESTART};
    sigaction(SIGTERM, &stop, NULL);
    sigaction(SIGINT, &stop, NULL);
    setvbuf(stdout, NULL, _IOLBF, 0);
    evbus *bus = open_bus(argv[1]);
    if (!bus)
        errx(1, "%s", evbus_last_error());

    int status = 0;
    char *line = NULL;
    for (size_t size = 0, number = 1; getline(&line, &size, stdin) > 0; number++) {
        size_t digits = strspn(line, "0123456789");
        const char *end = line + digits + (line[digits] == '\r');
        if (digits == 0 || digits > 18 || *end != '\n') { /* without it, the line may be cut */
            warnx("line %zu refused: expected only an order number and a newline", number);
            status = 1;
        } else if (publish_order(bus, strtoll(line, NULL, 10)) < 0) {
            status = 1;
        }
    }
    free(line);

    if (evbus_close(bus, 8000) < 0) /* unsent events stay in the folder, for the next copy */
        warnx("%s", evbus_last_error());
    evbus_free(bus);
    return status;
}
