/* it_tool_stats.c - evbus stats of a running bus, evbus bench, terminals and closed pipes. */
#include "harness/bus.h"
#include "harness/process.h"
#include "harness/program.h"
#include "harness/soon.h"
#include "harness/suite.h"
#include "harness/until.h"
#include <arpa/inet.h>
#include <jansson.h>
#include <signal.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <time.h>
#include <unistd.h>

enum { WORDS = 16 };

static struct server *server;
static char address[32];

static void setup(void)
{
    server = server_start(NULL);
    program_set_patience();
    snprintf(address, sizeof address, "127.0.0.1:%d", server_free_port());
}

static void teardown(void)
{
    server_free(server);
}

static struct program *run(int status, const char *word, ...)
{
    char *argv[WORDS] = {(char *)program_built("evbus")};
    int count = 1;
    va_list words;
    va_start(words, word);
    for (; word; word = va_arg(words, const char *))
        argv[count++] = (char *)word;
    va_end(words);
    struct program *program = program_start_tool(NULL, argv);
    program_end(program);
    ck_assert_msg(program->status == status, "exit %d, not %d: %s%s", program->status, status,
                  program->out, program->err);
    return program;
}

static void expect(struct program *program, const char *part)
{
    ck_assert_msg(strstr(program->out, part) || strstr(program->err, part), "no %s in %s%s", part,
                  program->out, program->err);
    program_free(program);
}

START_TEST(stats)
{
    atomic_int count = 0;
    evbus *bus = server_bus(server, "http.listen", address, "bus.name", "shop", NULL);
    ck_assert_int_eq(evbus_wait_connected(bus, suite_patience(SOON)), 0);
    bus_subscribe(bus, "order.*", NULL, handle_count, &count);
    for (int i = 0; i < 7; i++)
        bus_publish(bus, "order.paid", "{}");
    ck_assert_int_eq(evbus_flush(bus, suite_patience(SOON)), 0);
    expect(run(0, "stats", address, NULL), "shop: hybrid");
    expect(run(0, "stats", address, NULL), "7 locally, 7 to Redis");
    expect(run(0, "stats", address, NULL), "order.*");
    expect(run(0, "stats", "--prometheus", address, NULL),
           "evbus_events_published_total{bus=\"shop\",path=\"local\"} 7");
    struct program *program = run(0, "--json", "stats", address, NULL);
    json_t *json = json_loads(program->out, 0, NULL);
    ck_assert_int_eq(json_integer_value(json_object_get(json, "published_local")), 7);
    json_decref(json);
    program_free(program);
    bus_end(bus);
    expect(run(3, "stats", address, NULL), "http.listen");
    expect(run(2, "stats", NULL), "http.listen");
    expect(run(3, "stats", "no-port", NULL), "not an address and port");
    expect(run(3, "stats", "127.0.0.1:9100-9115", NULL), "\"evbus stats 127.0.0.1:9100\"");
}
END_TEST

static bool is_sleeping(void *program)
{
    char path[64], state = 0;
    snprintf(path, sizeof path, "/proc/%d/stat", (int)((struct program *)program)->pid);
    FILE *file = fopen(path, "re");
    ck_assert(file && fscanf(file, "%*d (%*[^)]) %c", &state) == 1);
    fclose(file);
    return state == 'S';
}

/* The tool is stopped and continued while it waits for the response. */
START_TEST(stats_survive_a_pause)
{
    static const char response[] = "HTTP/1.1 200 OK\r\n\r\nevbus_healthy 1\n";
    struct sockaddr_in at = {.sin_family = AF_INET,
                             .sin_addr = {htonl(INADDR_LOOPBACK)},
                             .sin_port = htons((uint16_t)atoi(strchr(address, ':') + 1))};
    char request[400];
    int listener = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    ck_assert_int_eq(setsockopt(listener, SOL_SOCKET, SO_REUSEADDR, &(int){1}, sizeof(int)), 0);
    ck_assert(bind(listener, (struct sockaddr *)&at, sizeof at) == 0 && listen(listener, 1) == 0);
    struct program *tool = program_start(
        NULL, (char *[]){(char *)program_built("evbus"), "stats", "--prometheus", address, NULL});
    int fd = accept(listener, NULL, NULL);
    ck_assert_int_gt(read(fd, request, sizeof request), 0);
    ck_assert(until(is_sleeping, tool, SOON));
    process_suspend(tool->pid);
    program_signal(tool, SIGCONT);
    ck_assert_int_eq(send(fd, response, strlen(response), MSG_NOSIGNAL), (ssize_t)strlen(response));
    close(fd);
    close(listener);
    ck_assert_msg(program_end(tool) == 0, "%s", tool->err);
    expect(tool, "evbus_healthy 1\n");
}
END_TEST

START_TEST(bench)
{
    struct program *program =
        run(0, "-s", server->socket, "--json", "bench", "--events", "500", "--size", "40", NULL);
    json_t *json = json_loads(program->out, 0, NULL);
    double median = json_number_value(json_object_get(json, "p50_ms"));
    ck_assert_int_eq(json_integer_value(json_object_get(json, "events")), 500);
    ck_assert_msg(median > 0 && median <= json_number_value(json_object_get(json, "max_ms")), "%s",
                  program->out);
    json_decref(json);
    program_free(program);
    expect(run(2, "-s", server->socket, "bench", "--events", "0", NULL), "not a number");
}
END_TEST

/* On a terminal its lines are cut to the width; elsewhere, and with --full, they are whole. */
START_TEST(tail_on_a_terminal)
{
    char command[300], data[201];
    memset(data, '7', sizeof data - 1);
    data[sizeof data - 1] = '\0';
    snprintf(command, sizeof command, "stty cols 90; NO_COLOR=1 %s -s %s tail --since all -C 1 %s",
             program_built("evbus"), server->socket, _i ? "--full" : "");
    program_free(
        run(0, "-s", server->socket, "-X", "bus.name=shop", "pub", "order.paid", data, NULL));
    struct program *program = program_start_on_terminal(command);
    program_end(program);
    const char *line = strstr(program->out, "order.paid");
    ck_assert_msg(line != NULL, "%s%s", program->out, program->err);
    ck_assert_msg(!!strstr(line, data) == _i && !!strstr(line, "777...") == !_i, "%s",
                  program->out);
    ck_assert_msg(!!strstr(program->out, " shop  ") == !_i, "%s", program->out);
    program_free(program);
}
END_TEST

static struct program *shell(bool on_terminal, const char *words)
{
    char command[500];
    snprintf(command, sizeof command, "TERM=xterm %s -s %s %s", program_built("evbus"),
             server->socket, words);
    char *piped[] = {"bash", "-o", "pipefail", "-c", command, NULL};
    return on_terminal ? program_start_on_terminal(command) : program_start(NULL, piped);
}

static const struct {
    const char *words;
    int status;
} endless[] = {{"stats --watch $ADDRESS | head -n 1", 0},
               {"tail | true", 0},
               {"pub -W 60 --wait --count 2 --interval 1h a | head -n 1", 1},
               {"bench --rate 1 | true", 1}};

START_TEST(long_commands_end_with_their_reader)
{
    evbus *bus = server_bus(server, "http.listen", address, NULL);
    setenv("ADDRESS", address, 1);
    struct program *program = shell(false, endless[_i].words);
    ck_assert_int_eq(program_end(program), endless[_i].status);
    program_free(program);
    bus_end(bus);
}
END_TEST

START_TEST(progress_appears_only_on_a_terminal)
{
    struct program *piped = shell(false, "pub -W 60 --count 3 --interval 700ms a");
    struct program *terminal = shell(true, "pub -W 60 --count 2 --interval 1h a");
    program_expect_out(terminal, "evbus: publishing: 1 of 2, ");
    ck_assert_int_eq(program_end(piped), 0);
    ck_assert_str_eq(piped->err, "");
    program_free(terminal);
    program_free(piped);
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("tool: stats");
    TCase *tests = tcase_create("stats");
    tcase_add_checked_fixture(tests, setup, teardown);
    suite_set_timeout(tests, 60);
    tcase_add_test(tests, stats);
    tcase_add_test(tests, stats_survive_a_pause);
    tcase_add_test(tests, bench);
    tcase_add_loop_test(tests, tail_on_a_terminal, 0, 2);
    tcase_add_loop_test(tests, long_commands_end_with_their_reader, 0, 4);
    tcase_add_test(tests, progress_appears_only_on_a_terminal);
    suite_add_tcase(suite, tests);
    return suite_run(suite, argc, argv);
}
