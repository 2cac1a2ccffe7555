/* fuzz_connection.c - any input on a connection of the gateway. The handlers see the same requests
 * and messages however it is split, and the connection ends with its input. */
#include "../../examples/tools/gateway/transport/connection.h"
#include "../../examples/tools/gateway/transport/loop.h"
#include "../../examples/tools/gateway/transport/wire.h"
#include "fuzz/fuzz.h"
#include <signal.h>
#include <sys/socket.h>
#include <unistd.h>

struct request {
    struct connection *connection;
    const struct head *head;
};

struct client {
    struct connection *connection;
};

static FILE *transcript;

static struct request *on_open(struct connection *connection, void *user)
{
    struct request *request = calloc(1, sizeof *request);
    (void)user;
    REQUIRE(request);
    request->connection = connection;
    return request;
}

static enum admission on_head(struct request *request, const struct head *head)
{
    const char *host = head_header(head, "host");
    REQUIRE(!request->head && (!host || !strpbrk(host, "\r\n")));
    REQUIRE(head->path[0] == '/' && !strstr(head->path, "//") && !strstr(head->path, "/../"));
    REQUIRE(head_count(head, "content-length") + head_count(head, "transfer-encoding") <= 1);

    request->head = head;
    fprintf(transcript, "\nhead %d %s %d %s\n", head->method, head->path, head->parameter_count,
            host ? host : "");
    return head->method == METHOD_POST ? ADMISSION_NEEDS_BODY : ADMISSION_IGNORES_BODY;
}

static void on_body(struct request *request, const char *bytes, size_t length)
{
    REQUIRE(request->head);
    fwrite(bytes, 1, length, transcript);
}

static void on_complete(struct request *request)
{
    const struct head *head = request->head;
    fputs("\ncomplete", transcript);
    if (!head->is_websocket && strcmp(head->path, "/events") != 0) {
        connection_want_write(request->connection);
        return;
    }

    struct client *client = malloc(sizeof *client);
    REQUIRE(client);
    client->connection = request->connection;
    if (head->is_websocket)
        connection_start_websocket(client->connection, client);
    else
        connection_start_stream(client->connection, client, &(struct response){.status = 200});
    free(request);
}

static void on_invalid(struct request *request, int status, const char *reason)
{
    fprintf(transcript, "\ninvalid %d %s", status, reason);
    connection_want_write(request->connection);
}

static void on_respond(struct request *request, struct response *response)
{
    response->status = request->head ? 200 : 400;
}

static void on_request_end(struct request *request)
{
    free(request);
}

static void on_message(struct client *client, const char *text, size_t length)
{
    fputs("\nmessage ", transcript);
    fwrite(text, 1, length, transcript);
    connection_ping(client->connection);
}

static void on_client_end(struct client *client)
{
    free(client);
}

static void on_closed(void)
{
    fputs("\nclosed", transcript);
}

static void set_up(void)
{
    static const struct request_handlers requests = {.open = on_open,
                                                     .head = on_head,
                                                     .body = on_body,
                                                     .complete = on_complete,
                                                     .invalid = on_invalid,
                                                     .respond = on_respond,
                                                     .end = on_request_end};
    static const struct client_handlers clients = {.message = on_message, .end = on_client_end};
    static const struct server_options options = {
        .slow_ms = 60000, .linger_bytes = 100, .requests = &requests, .clients = &clients};
    signal(SIGPIPE, SIG_IGN);
    REQUIRE(loop_open());
    connections_init(&options, on_closed);
}

/* Until the connection has nothing more to send. */
static void serve(int peer)
{
    char output[RECORD_BYTES];
    do
        event_base_loop(loop_base(), EVLOOP_NONBLOCK);
    while (read(peer, output, sizeof output) > 0);
}

/* Returns the transcript, which the caller frees. */
static char *converse(const uint8_t *data, size_t size, size_t piece, size_t *length)
{
    char *text;
    int ends[2];
    transcript = open_memstream(&text, length);
    REQUIRE(transcript && socketpair(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK, 0, ends) == 0);
    connections_add(ends[0]);

    for (size_t at = 0; at < size; at += piece) {
        size_t count = piece < size - at ? piece : size - at;
        REQUIRE(write(ends[1], data + at, count) == (ssize_t)count);
        serve(ends[1]);
    }
    shutdown(ends[1], SHUT_WR);
    serve(ends[1]);
    REQUIRE(connections_count() == 0);

    close(ends[1]);
    REQUIRE(fclose(transcript) == 0);
    return text;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    if (!loop_base())
        set_up();

    size_t whole_length, split_length;
    char *whole = converse(data, size, size, &whole_length);
    char *split = converse(data, size, 1 + size % 23, &split_length);
    REQUIRE(whole_length == split_length && memcmp(whole, split, whole_length) == 0);

    free(whole);
    free(split);
    return 0;
}
