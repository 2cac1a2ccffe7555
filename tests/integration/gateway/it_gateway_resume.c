/* it_gateway_resume.c - positions for event streams, WebSockets that resume, and catching up. */
#include "fixtures/gateway.h"
#include "harness/soon.h"

#define FIREFOX  "User-Agent: Mozilla/5.0 (X11; rv:128.0) Gecko/20100101 Firefox/128.0\r\n"
#define CHROMIUM "User-Agent: AppleWebKit/537.36 (KHTML, like Gecko) Chrome/130.0 Safari/537.36\r\n"
#define SAFARI   "User-Agent: AppleWebKit/605.1.15 (KHTML, like Gecko) Safari/605.1.15\r\n"
#define IPHONE   "User-Agent: AppleWebKit/605.1.15 (KHTML, like Gecko) CriOS/130.0 Safari/604.1\r\n"
#define ACCEPT   "Accept: text/event-stream\r\n"
#define PRAGMA   "Pragma: no-cache\r\n"

enum { ID_ROOM = 512, READING_MAX = 8, LARGE = 50000 };

static char last_id[ID_ROOM]; /* that any socket has received */

/* The data of each event is its number as a string, padded with zeros to `width`. */
static void publish(const char *type, int first, int last, int width)
{
    char *body;
    for (int i = first; i <= last; i++) {
        ck_assert_int_gt(asprintf(&body, "{\"type\":\"%s\",\"payload\":\"%0*d\"}", type, width, i),
                         0);
        answers(ask(NULL, "/api/events/publish?confirm=yes", body), "201", "");
        free(body);
    }
}

/* Valid until the next call. */
static const char *numbered(const char *prefix, int number, const char *suffix)
{
    static char text[64];
    snprintf(text, sizeof text, "%s%d%s", prefix, number, suffix);
    return text;
}

static int number_after(const char *text, const char *prefix)
{
    const char *at = strstr(text, prefix);
    ck_assert_msg(at, "no %s in %.300s", prefix, text);
    return atoi(at + strlen(prefix));
}

static bool has_type(const char *message, const char *type)
{
    return strncmp(message + strlen("{\"type\":\""), type, strlen(type)) == 0;
}

/* The next message other than a position; NULL: the gateway has closed the socket. */
static const char *hear(struct web *socket)
{
    const char *message;
    do {
        message = web_hear(socket);
        const char *id = message ? strstr(message, "\"lastEventId\":") : NULL;
        if (id)
            sscanf(id, "\"lastEventId\":\"%511[^\"]", last_id);
    } while (message && has_type(message, "position"));
    return message;
}

/* Also skips "subscribed", which may come before or after replayed events. */
static const char *expect(struct web *socket, const char *type, const char *part)
{
    const char *message;
    do
        ck_assert_ptr_nonnull(message = hear(socket));
    while (!has_type(message, type) && has_type(message, "subscribed"));
    ck_assert_msg(has_type(message, type) && strstr(message, part), "not %s with %s: %.300s", type,
                  part, message);
    return message;
}

static void expect_events(struct web *socket, int first, int last)
{
    for (int i = first; i <= last; i++)
        ck_assert_int_eq(number_after(expect(socket, "event", ""), "\"data\":\""), i);
}

static void expect_nothing_more(struct web *socket)
{
    web_say(socket, "{\"type\":\"ping\"}");
    expect(socket, "pong", "");
}

/* `id` NULL: a subscription without ids. */
static void subscribe(struct web *socket, const char *pattern, const char *id)
{
    char text[ID_ROOM + 128];
    snprintf(text, sizeof text, "{\"type\":\"subscribe\",\"pattern\":\"%s%s%s\"}", pattern,
             id ? "\",\"lastEventId\":\"" : "", id ? id : "");
    web_say(socket, text);
}

static struct web *follow(const char *pattern, const char *id)
{
    struct web *socket = web_socket(port, "/ws", "");
    subscribe(socket, pattern, id);
    if (!id || !id[0])
        expect(socket, "subscribed", pattern);
    return socket;
}

/* The end of the history, until the next call. */
static const char *current_id(void)
{
    static char id[ID_ROOM];
    last_id[0] = '\0';
    web_free(follow("quiet", ""));
    ck_assert_str_ne(last_id, "");
    return memcpy(id, last_id, sizeof id);
}

/* The gateway has three subscriptions of its own, and two for each pattern with ids. */
static void await_replays(int patterns, int replays)
{
    ask_until(NULL, "/stats", numbered("\"subscriptions\":", 3 + 2 * patterns + replays, ","));
}

/* ---- event streams ---- */

START_TEST(positions_go_to_firefox_webkit_and_on_request)
{
    static const struct {
        const char *path, *headers;
        bool has_positions;
    } cases[] = {
        {"/events", FIREFOX PRAGMA ACCEPT, true},
        {"/events", FIREFOX ACCEPT, false},
        {"/events", FIREFOX PRAGMA, false},
        {"/events", SAFARI PRAGMA ACCEPT, true},
        {"/events", IPHONE PRAGMA ACCEPT, true},
        {"/events", SAFARI ACCEPT, false},
        {"/events", CHROMIUM PRAGMA ACCEPT, false},
        {"/events?positions=no", FIREFOX PRAGMA ACCEPT, false},
        {"/events?positions=yes", "", true},
        {"/events?positions=true", "", false},
    };
    start(NULL);
    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        struct web *stream = web_get(port, cases[i].path, cases[i].headers);
        answers(web_read(stream, "\r\n\r\n"), "HTTP/1.1 200", ": no-store, no-transform\r\n");
        answers(web_read(stream, "\n"), "id: ", "-");
        ck_assert_str_eq(web_read(stream, ": live"),
                         cases[i].has_positions
                             ? "event: position\ndata: {\"type\":\"evbus.position\"}\n\n: live"
                             : "\n: live");
        web_free(stream);
    }
    program_expect_err(gateway, "positions is ignored: write yes or no");
    ends_well();
}
END_TEST

static struct web *open_stream(const char *query, const char *id, const char *headers)
{
    char path[ID_ROOM + 64];
    snprintf(path, sizeof path, "/events?%s&lastEventId=%s", query, id);
    struct web *stream = web_get(port, path, headers);
    web_read(stream, ": live\n\n");
    return stream;
}

/* `id` NULL: the next message is a comment. Frees the stream. */
static void expect_heartbeat(struct web *stream, const char *id)
{
    char position[ID_ROOM + 64];
    snprintf(position, sizeof position,
             "id: %s\nevent: position\ndata: {\"type\":\"evbus.position\"}\n\n", id ? id : "");
    ck_assert_str_eq(web_read(stream, "\n\n"), id ? position : ": alive\n\n");
    web_free(stream);
}

/* All streams wait for the same heartbeat, which takes 15 seconds. The last one cannot catch up. */
START_TEST(heartbeat_repeats_the_last_id_only_on_request)
{
    char old[ID_ROOM];
    start("--set", "redis.ping.interval=10m", NULL);
    snprintf(old, sizeof old, "%s", current_id());
    publish("a", 1, 1, 0);
    const char *latest = current_id();
    ck_assert_str_ne(old, latest);

    struct web *fresh = open_stream("type=a&positions=yes", "", "");
    struct web *resumed = open_stream("type=a&positions=yes", latest, "");
    struct web *plain = open_stream("type=a", "", "");
    struct web *safari = open_stream("type=a", "", SAFARI PRAGMA ACCEPT);
    struct web *without_ids = open_stream("type=evbus.gap&positions=yes", "", "");
    server_stop(server);
    struct web *behind = open_stream("type=a&positions=yes", old, "");

    expect_heartbeat(fresh, latest);
    expect_heartbeat(resumed, latest);
    expect_heartbeat(plain, NULL);
    expect_heartbeat(safari, NULL);
    expect_heartbeat(without_ids, NULL);
    expect_heartbeat(behind, old);
    server_continue(server);
    ends_well();
}
END_TEST

START_TEST(each_kind_of_client_gets_its_own_form_of_a_position)
{
    start("--set", "redis.ping.interval=100ms", NULL);
    struct web *plain = web_get(port, "/events?type=a", "");
    struct web *named = web_get(port, "/events?type=a&positions=yes", "");
    struct web *socket = follow("a", "");
    web_read(plain, ": live\n\n");
    web_read(named, ": live\n\n");

    publish("other", 1, 1, 0);
    web_read(plain, "id: ");
    ck_assert_ptr_null(strchr(web_read(plain, "\n\n"), ':'));
    web_read(named, "\nevent: position\n");
    web_expect(socket, "{\"type\":\"position\",\"pattern\":\"a\",\"lastEventId\":\"...");
    web_free(plain);
    web_free(named);
    web_free(socket);
    ends_well();
}
END_TEST

/* ---- subscribing ---- */

START_TEST(pattern_that_shares_a_channel_is_confirmed)
{
    start(NULL);
    struct web *socket = web_socket(port, "/ws", "");
    for (int i = 0; i < 20; i++) {
        const char *pattern = numbered("order", i / 2, i % 2 ? ".>" : ".*");
        subscribe(socket, pattern, NULL);
        expect(socket, "subscribed", pattern);
    }
    web_free(socket);
    ends_well();
}
END_TEST

START_TEST(repeated_or_withdrawn_request_is_confirmed)
{
    start(NULL);
    struct web *socket = web_socket(port, "/ws", "");
    server_stop(server);
    subscribe(socket, "a", NULL);
    subscribe(socket, "a", NULL);
    subscribe(socket, "b", NULL);
    web_say(socket, "{\"type\":\"unsubscribe\",\"pattern\":\"b\"}");
    web_expect(socket, "{\"type\":\"subscribed\",\"pattern\":\"b\"}");
    web_expect(socket, "{\"type\":\"unsubscribed\",\"pattern\":\"b\"}");

    server_continue(server);
    expect(socket, "subscribed", "\"a\"");
    expect(socket, "subscribed", "\"a\"");
    web_free(socket);
    ends_well();
}
END_TEST

START_TEST(second_request_replaces_the_subscription_unless_it_is_invalid)
{
    start("--subscriptions=1", NULL);
    const char *id = current_id();
    struct web *socket = follow("a", NULL);
    subscribe(socket, "a", "all");
    expect(socket, "error", "\"pattern\":\"a\"");
    subscribe(socket, "a", "99999999999999999999-1");
    expect(socket, "error", "\"pattern\":\"a\"");
    publish("a", 1, 1, 0);
    expect(socket, "event", "\"a\",\"event\"");

    for (int last = 2; last <= 3; last++) {
        subscribe(socket, "a", id);
        expect_events(socket, 1, last - 1);
        publish("a", last, last, 0);
        expect_events(socket, last, last);
    }

    web_say(socket, "{\"type\":\"unsubscribe\",\"pattern\":\"a\"}");
    expect(socket, "unsubscribed", "");
    await_replays(0, 0);
    web_say(socket, "{\"type\":\"subscribe\",\"task_id\":7,\"lastEventId\":null}");
    expect(socket, "error", "cannot resume");
    web_free(socket);
    ends_well();
}
END_TEST

/* ---- resuming ---- */

START_TEST(socket_resumes_on_another_gateway)
{
    start(NULL);
    current_id();
    publish("a", 1, 3, 0);
    program_free(gateway);

    start(NULL);
    struct web *neighbour = web_get(port, "/events?type=a", "");
    web_read(neighbour, ": live\n\n");
    server_stop(server);
    struct web *socket = follow("a", last_id);
    web_expect(socket, "{\"type\":\"subscribed\",..."); /* not the neighbour's position */
    server_continue(server);

    for (int i = 1; i <= 3; i++) {
        expect_events(socket, i, i);
        web_free(socket);
        socket = follow("a", last_id);
    }
    publish("a", 4, 4, 0);
    expect_events(socket, 4, 4);
    web_free(socket);
    web_free(neighbour);
    ends_well();
}
END_TEST

START_TEST(absent_history_is_a_gap)
{
    start("--set", "history.enabled=no", NULL);
    struct web *socket = follow("a", "1-1");
    expect(socket, "gap", "no-history");
    expect(socket, "subscribed", "");

    struct web *stream = web_get(port, "/events?type=a&positions=yes", "");
    web_read(stream, "\r\n\r\n");
    ck_assert_str_eq(web_read(stream, ": live"),
                     "event: position\ndata: {\"type\":\"evbus.position\"}\n\n: live");
    web_free(stream);

    publish("a", 1, 1, 0);
    expect_events(socket, 1, 1);
    web_free(socket);
    ends_well();
}
END_TEST

/* The client returns to a history that is trimmed, trimmed until it is empty, or deleted. */
START_TEST(only_an_expired_position_is_no_loss_of_the_gateway)
{
    static const char *const commands[] = {"XTRIM evbus:history:{0} MAXLEN 1",
                                           "XTRIM evbus:history:{0} MAXLEN 0",
                                           "DEL evbus:history:{0}"};
    bool is_loss = _i == 2;
    start(NULL);
    publish("a", 1, 1, 0);
    const char *id = current_id();
    publish("a", 2, 4, 0);
    ck_assert_int_gt(server_command(server, commands[_i]), 0);

    struct web *socket = follow("a", id);
    expect(socket, "gap", is_loss ? "\"evicted\"" : "\"trimmed\"");
    answers(ask(NULL, "/metrics", NULL), "200",
            numbered("\nevbus_gateway_positions_expired_total ", !is_loss, "\n"));
    answers(ask(NULL, "/stats", NULL), "200", numbered("\"gaps\":", is_loss, ","));
    ck_assert_int_eq(strstr(ask(NULL, "/health", NULL), "\"gap\"") != NULL, is_loss);
    web_free(socket);
    ends_well();
    ck_assert_msg((strstr(gateway->err, "may be missing") != NULL) == is_loss, "%s", gateway->err);
}
END_TEST

START_TEST(slow_socket_is_disconnected_and_loses_nothing)
{
    enum { EVENTS = 40 };
    start("--queue-bytes=64k", NULL);
    struct web *socket = follow("a", "");
    publish("a", 1, EVENTS, LARGE);
    ask_until(NULL, "/stats", "\"clients_slow_closed\":1");
    answers(ask(NULL, "/stats", NULL), "200", "\"messages_lost\":0");
    web_free(socket);

    socket = follow("a", last_id);
    expect_events(socket, 1, EVENTS);
    web_free(socket);
    ends_well();
}
END_TEST

/* ---- catching up ---- */

START_TEST(eight_subscriptions_catch_up_at_a_time)
{
    enum { PATTERNS = 20, EVENTS = 3 };
    int received[PATTERNS] = {0};
    start(NULL);
    const char *id = current_id();
    for (int i = 0; i < PATTERNS; i++)
        publish(numbered("t.", i, ""), 1, EVENTS - 1, 0);

    struct web *socket = web_socket(port, "/ws", "");
    server_stop(server);
    for (int i = 0; i < PATTERNS; i++)
        subscribe(socket, numbered("t.", i, ""), id);
    subscribe(socket, "invalid", "99999999999999999999-1");
    expect(socket, "error", "\"pattern\":\"invalid\"");
    await_replays(PATTERNS, READING_MAX);

    server_continue(server);
    for (int i = PATTERNS - 1; i >= 0; i--)
        publish(numbered("t.", i, ""), EVENTS, EVENTS, 0);
    for (int i = 0; i < PATTERNS * EVENTS; i++) {
        const char *event = expect(socket, "event", "");
        int expected = ++received[number_after(event, "\"pattern\":\"t.")];
        ck_assert_int_eq(number_after(event, "\"data\":\""), expected);
    }
    await_replays(PATTERNS, 0);
    expect_nothing_more(socket);
    web_free(socket);
    ends_well();
}
END_TEST

START_TEST(refused_subscriptions_yield_their_turns)
{
    start(NULL);
    const char *id = current_id();
    publish("allowed", 1, 1, 0);
    program_free(gateway);
    server_command(server,
                   "ACL SETUSER app on >pw +@all ~* resetchannels &evbus:inbox:* &*allowed");

    start("--set", "redis.username=app", "--set", "redis.password=pw", NULL);
    struct web *socket = web_socket(port, "/ws", "");
    for (int i = 0; i < READING_MAX; i++) {
        subscribe(socket, numbered("denied.", i, ""), id);
        expect(socket, "error", "denied.");
    }
    subscribe(socket, "allowed", id);
    expect_events(socket, 1, 1);
    web_free(socket);
    ends_well();
}
END_TEST

START_TEST(quiet_subscription_catches_up_without_a_heartbeat)
{
    start("--set", "redis.ping.interval=10m", NULL);
    const char *id = current_id();
    publish("other", 1, 1, 0);
    struct web *neighbour = follow("a", "");
    publish("other", 2, 2, 0);

    struct web *socket = follow("a", id);
    expect(socket, "subscribed", "");
    await_replays(1, 0);
    publish("a", 1, 1, 0);
    expect_events(socket, 1, 1);
    web_free(socket);
    web_free(neighbour);
    ends_well();
}
END_TEST

/* The first client does not read, so its messages still exist when the others need the same events. */
START_TEST(shared_messages_keep_their_pattern_and_format)
{
    enum { EVENTS = 12 };
    char path[ID_ROOM + 64];
    start(NULL);
    const char *id = current_id();
    publish("a.b", 1, EVENTS, LARGE);
    struct web *stalled = follow("a.b", id);
    expect_events(stalled, 1, 1);

    snprintf(path, sizeof path, "/events?type=a.b&lastEventId=%s", id);
    struct web *stream = web_get(port, path, "");
    struct web *same = follow("a.b", id), *wide = follow("a.*", id);
    for (int i = 1; i <= EVENTS; i++) {
        expect_events(same, i, i);
        expect(wide, "event", "\"pattern\":\"a.*\"");
        web_read(stream, "\ndata: ");
    }
    web_free(stalled);
    web_free(stream);
    web_free(same);
    web_free(wide);
    ends_well();
}
END_TEST

static long resident_bytes(void)
{
    long pages = 0;
    FILE *file = fopen(numbered("/proc/", gateway->pid, "/statm"), "re");
    ck_assert_ptr_nonnull(file);
    ck_assert_int_eq(fscanf(file, "%*d %ld", &pages), 1);
    fclose(file);
    return pages * sysconf(_SC_PAGESIZE);
}

START_TEST(stalled_crowd_shares_a_large_message)
{
    enum { CLIENTS = 40, BYTES = 900000 };
    struct web *streams[CLIENTS];
    char path[ID_ROOM + 64];
    start(NULL);
    snprintf(path, sizeof path, "/events?type=a&lastEventId=%s", current_id());
    publish("a", 1, 1, BYTES);

    long before = resident_bytes();
    for (int i = 0; i < CLIENTS; i++) {
        streams[i] = web_get(port, path, "");
        web_read(streams[i], "\ndata: ");
    }
    if (!suite_sanitized())
        ck_assert_int_lt(resident_bytes() - before, CLIENTS * BYTES / 2);

    for (int i = 0; i < CLIENTS; i++)
        web_free(streams[i]);
    ends_well();
}
END_TEST

/* One client leaves while it catches up, and another is still behind when the gateway stops. */
START_TEST(unread_events_cause_no_warning)
{
    start("--drain=1", NULL);
    const char *id = current_id();
    publish("a", 1, 40, LARGE);
    struct web *leaving = follow("a", id), *staying = follow("a", id);
    expect_events(leaving, 1, 3);
    expect_events(staying, 1, 3);
    web_free(leaving);
    await_replays(1, 1);

    program_signal(gateway, SIGTERM);
    program_end(gateway);
    ck_assert_msg(!strstr(gateway->err, "dropped") && !strstr(gateway->err, "behind the history"),
                  "%s", gateway->err);
    web_free(staying);
}
END_TEST

int main(int argc, char **argv)
{
    if (skip_without_gateway())
        return 0;
    Suite *suite = suite_create("gateway_resume");
    add(suite, NULL, positions_go_to_firefox_webkit_and_on_request);
    add(suite, NULL, heartbeat_repeats_the_last_id_only_on_request);
    add(suite, NULL, each_kind_of_client_gets_its_own_form_of_a_position);
    add(suite, NULL, pattern_that_shares_a_channel_is_confirmed);
    add(suite, NULL, repeated_or_withdrawn_request_is_confirmed);
    add(suite, NULL, second_request_replaces_the_subscription_unless_it_is_invalid);
    add(suite, NULL, socket_resumes_on_another_gateway);
    add(suite, NULL, absent_history_is_a_gap);
    tcase_add_loop_test(add(suite, NULL, only_an_expired_position_is_no_loss_of_the_gateway),
                        only_an_expired_position_is_no_loss_of_the_gateway, 1, 3);
    add(suite, NULL, slow_socket_is_disconnected_and_loses_nothing);
    add(suite, NULL, eight_subscriptions_catch_up_at_a_time);
    add(suite, NULL, refused_subscriptions_yield_their_turns);
    add(suite, NULL, quiet_subscription_catches_up_without_a_heartbeat);
    add(suite, NULL, shared_messages_keep_their_pattern_and_format);
    add(suite, NULL, stalled_crowd_shares_a_large_message);
    add(suite, NULL, unread_events_cause_no_warning);
    return suite_run(suite, argc, argv);
}
