/* test_history.c - asking for history: what this process remembers, and what Redis stores. */
#include "base/clock.h"
#include "base/list.h"
#include "bus/bus.h"
#include "fixtures/bus.h"
#include "harness/until.h"
#include <pthread.h>
#include <stdatomic.h>

/* ---- on the loop, waiting, at the end of the bus, from this process's ring ---- */

/* "3:c,b,a " or "E-7 " */
static void on_list(evbus_list *list, int error, void *user)
{
    (void)user;
    if (error != 0)
        tell("E%d ", error);
    else
        tell("%d:", evbus_list_count(list));
    for (int i = 0; list && i < evbus_list_count(list) && i < 9; i++)
        tell("%s%s", i ? "," : "", evbus_event_type(evbus_list_at(list, i)));
    if (error == 0)
        tell(" ");
    ck_assert((error == 0) == (list != NULL));
    evbus_list_free(list);
}

static void ask(const char *query)
{
    int rc = evbus_history_async(bus, query, on_list, NULL);
    ck_assert_msg(rc == 0, "%s: %s", query, evbus_last_error());
}

static void publish(const char *type)
{
    ck_assert_int_gt(evbus_publish(bus, type, NULL), 0);
}

static void open_keeping(const char *events)
{
    bus = open_on(0, "history.local.events", events, NULL);
    ck_assert_ptr_nonnull(bus);
    turn();
}

START_TEST(newest_first)
{
    open_keeping("4");
    ask(NULL);
    expect(""); /* never from inside the call */
    turn();
    expect("0: ");
    publish("a.a");
    publish("a.b");
    publish("b.a");
    ask(NULL);
    ask("type=a.*");
    ask("limit=1");
    ask("type=c");
    turn();
    expect("3:b.a,a.b,a.a 2:a.b,a.a 1:b.a 0: ");
    publish("c");
    publish("d");
    ask("source=local");
    turn();
    expect("4:d,c,b.a,a.b ");
}
END_TEST

START_TEST(since_lifts_the_default_limit)
{
    static const struct {
        const char *query;
        int count;
    } rows[] = {{"since=1h", 70}, {"since=1h limit=60", 60}, {"type=a", 50}};
    open_keeping("100");
    for (int i = 0; i < 70; i++)
        publish("a");
    for (size_t i = 0; i < EVB_COUNT(rows); i++) {
        evbus_list *list = evbus_history(bus, rows[i].query, 0);
        ck_assert_int_eq(evbus_list_count(list), rows[i].count);
        evbus_list_free(list);
    }
}
END_TEST

static void put(const char *type, const char *correlation, int64_t us, int flags)
{
    evbus_event *event = evbus_event_new(type);
    evbus_event_set_time_us(event, us);
    if (correlation)
        evbus_event_set_correlation(event, correlation);
    ck_assert_int_gt(evbus_publish_event(bus, event, flags), 0);
    evbus_event_unref(event);
}

START_TEST(by_time_and_correlation)
{
    open_keeping("100");
    put("c", "x", 3000000, 0);
    put("a", "y", 1000000, EVBUS_LOCAL_ONLY);
    put("b", "x", 2000000, 0);
    ask("correlation=x");
    ask("since=1970-01-01T00:00:02Z");
    ask("until=1970-01-01T00:00:02Z");
    turn();
    expect("2:c,b 2:c,b 2:b,a ");
}
END_TEST

static int publish_effect(evbus_sub *sub, evbus_event *event, void *user)
{
    (void)sub;
    (void)event;
    (void)user;
    publish("effect");
    ask(NULL);
    return 0;
}

/* Events of the library are not kept; what a handler publishes stands behind its cause. */
START_TEST(from_handlers)
{
    open_keeping("100");
    evbus_sub *sub = evbus_subscribe(bus, "cause", "deliver=inline", publish_effect, NULL);
    ck_assert_ptr_nonnull(sub);
    publish("cause");
    turn();
    expect("2:effect,cause ");
    evbus_unsubscribe(sub);
}
END_TEST

/* What others publish is kept when it comes; what comes back is not kept twice. */
START_TEST(from_redis)
{
    bus = open_on(1, "history.local.events", "100", NULL);
    evbus_sub *sub = subscribe(">", NULL, "");
    await_mode(EVBUS_MODE_HYBRID);
    publish("mine");
    put("through", NULL, 5000000, EVBUS_REDIS_ONLY);
    await("through ");
    story[0] = '\0';
    ask("type=mine");
    ask("type=through");
    turn();
    expect("1:mine 1:through ");
    evbus_unsubscribe(sub);
}
END_TEST

static const struct {
    const char *keeps, *query, *says;
    int code;
} refused[] = {
    {"0", NULL, "history.local.events", EVBUS_ENOTSUP},
    {"0", "source=local", "history.local.events", EVBUS_ENOTSUP},
    {"0", "source=redis", "in Redis", EVBUS_ENOTSUP},
    {"9", "source=redis", "in Redis", EVBUS_ENOTSUP},
    {"9", "limit=0", "limit", EVBUS_EINVAL},
    {"9", "type=a..b", "empty word", EVBUS_EINVAL},
};

START_TEST(refuses)
{
    long before;
    open_keeping(refused[_i].keeps);
    before = failing_live();
    ck_assert_int_eq(evbus_history_async(bus, refused[_i].query, on_list, NULL), refused[_i].code);
    ck_assert_msg(strstr(evbus_last_error(), refused[_i].says) != NULL, "%s", evbus_last_error());
    ck_assert_ptr_null(evbus_history(bus, refused[_i].query, 0));
    ck_assert_int_eq(evbus_last_code(), refused[_i].code);
    ck_assert_int_eq(failing_live(), before);
    turn();
    expect("");
}
END_TEST

START_TEST(doors)
{
    ck_assert_int_eq(evbus_history_async(NULL, NULL, on_list, NULL), EVBUS_EINVAL);
    ck_assert_ptr_null(evbus_history(NULL, NULL, 10));
    ck_assert_int_eq(evbus_last_code(), EVBUS_EINVAL);
    open_keeping("9");
    ck_assert_int_eq(evbus_history_async(bus, NULL, NULL, NULL), EVBUS_EINVAL);
    ck_assert_ptr_null(evbus_history(bus, NULL, 1000)); /* this thread is the loop's */
    ck_assert_int_eq(evbus_last_code(), EVBUS_EDEADLK);
    publish("a");
    evbus_list *list = evbus_history(bus, NULL, 0); /* which needs no loop */
    ck_assert_ptr_nonnull(list);
    ck_assert_int_eq(evbus_list_count(list), 1);
    evbus_list_free(list);
    evbus_event *kept = NULL;
    list = evbus_history(bus, NULL, 0);
    kept = evbus_event_ref(evbus_list_at(list, 0));
    evbus_list_free(list);
    evbus_close(bus, 0);
    turn();
    ck_assert_int_eq(evbus_history_async(bus, NULL, on_list, NULL), EVBUS_ECLOSED);
    ck_assert_ptr_null(evbus_history(bus, NULL, 0));
    ck_assert_int_eq(evbus_last_code(), EVBUS_ECLOSED);
    evbus_free(bus);
    bus = NULL;
    ck_assert_str_eq(evbus_event_type(kept), "a");
    evbus_event_unref(kept);
}
END_TEST

/* ---- the end of the bus ---- */

enum { MANY = 60000 }; /* more than the loop looks at in the turns that closing takes */

static void fill(void)
{
    open_keeping("100000");
    for (int i = 0; i < MANY; i++)
        publish("a");
}

static void on_closed(int result, void *user)
{
    (void)user;
    tell("closed%d ", result);
}

START_TEST(closed_meanwhile)
{
    fill();
    ask("limit=100000");
    ck_assert_int_eq(evbus_close_async(bus, -1, on_closed, NULL), 0);
    await("closed0 ");
    expect("E-7 closed0 "); /* told before closing is */
    turn();
    expect("");
}
END_TEST

START_TEST(freed_meanwhile)
{
    open_keeping("9");
    publish("a");
    ask(NULL);
    evbus_free(bus);
    bus = NULL;
    expect("E-7 ");
}
END_TEST

static void free_bus(evbus_list *list, int error, void *user)
{
    on_list(list, error, user);
    evbus_free(bus);
    bus = NULL;
}

START_TEST(freed_by_the_answer)
{
    open_keeping("9");
    publish("a");
    ck_assert_int_eq(evbus_history_async(bus, NULL, free_bus, NULL), 0);
    ask(NULL);
    turn();
    ck_assert_ptr_nonnull(strstr(story, "1:a "));
    ck_assert_uint_eq(strlen(story), 8); /* the other one, too: an answer, or E-7 */
}
END_TEST

/* ---- waiting ---- */

static void *wait_in_vain(void *arg)
{
    (void)arg;
    ck_assert_ptr_null(evbus_history(bus, "limit=100000", 20));
    ck_assert_int_eq(evbus_last_code(), EVBUS_ETIMEDOUT);
    ck_assert_ptr_nonnull(strstr(evbus_last_error(), "within 20 ms"));
    return NULL;
}

/* Nobody turns the loop while the other thread waits. */
START_TEST(times_out)
{
    pthread_t thread;
    long before = 0;
    base = event_base_new();
    fill();
    for (int round = 0; round < 2; round++) { /* the first makes a record for the thread */
        before = failing_live();
        ck_assert_int_eq(pthread_create(&thread, NULL, wait_in_vain, NULL), 0);
        pthread_join(thread, NULL);
        turn();
    }
    ck_assert_int_eq(failing_live(), before);
    evbus_free(bus);
    event_base_free(base);
}
END_TEST

START_TEST(too_many)
{
    open_keeping("1");
    for (int i = 0; i < 10000; i++)
        ask(NULL);
    ck_assert_int_eq(evbus_history_async(bus, NULL, on_list, NULL), EVBUS_EFULL);
    ck_assert_ptr_nonnull(strstr(evbus_last_error(), "10000 queries"));
    turn();
    ask(NULL);
}
END_TEST

static evbus *own_bus(const char *events)
{
    evbus_config *config = evbus_config_new();
    ck_assert_int_eq(evbus_config_set(config, "history.local.events", events), 0);
    evbus *own = evbus_open(config);
    ck_assert_ptr_nonnull(own);
    evbus_config_free(config);
    return own;
}

START_TEST(waits)
{
    evbus *own = own_bus("1000");
    for (int i = 0; i < 3000; i++)
        ck_assert_int_gt(evbus_publish(own, i % 2 ? "odd" : "even", NULL), 0);
    for (int timeout_ms = -1; timeout_ms <= 60000; timeout_ms += 60001) {
        evbus_list *list = evbus_history(own, "type=odd limit=100000", timeout_ms);
        ck_assert_msg(list != NULL, "%s", evbus_last_error());
        ck_assert_int_eq(evbus_list_count(list), 500);
        evbus_list_free(list);
    }
    ck_assert_ptr_null(evbus_history(own, "source=redis", 60000));
    ck_assert_int_eq(evbus_last_code(), EVBUS_ENOTSUP);
    evbus_free(own);
}
END_TEST

enum { BURST = 100 }; /* calls between pauses, which let the other threads run */

static atomic_int going;

static void *publish_on(void *own)
{
    for (int i = 1; atomic_load(&going); i++) {
        evbus_publish(own, "a.b", "1");
        if (i % BURST == 0)
            nap_us(100);
    }
    return NULL;
}

static void *query_on(void *own)
{
    while (atomic_load(&going)) {
        evbus_list *list = evbus_history(own, "limit=100", 60000);
        if (!list && evbus_last_code() == EVBUS_EFULL)
            continue; /* too many wait already */
        if (!list) {
            ck_assert_int_eq(evbus_last_code(), EVBUS_ECLOSED);
            break;
        }
        evbus_list_free(list);
    }
    return NULL;
}

static atomic_int answers, late, over; /* late: answers when closing was over */

static void count_answer(evbus_list *list, int error, void *user)
{
    (void)user;
    ck_assert(error == 0 || error == EVBUS_ECLOSED);
    evbus_list_free(list);
    atomic_fetch_add(&late, atomic_load(&over));
    atomic_fetch_add(&answers, 1);
}

static void *ask_on(void *own)
{
    intptr_t asked = 0;
    while (evbus_history_async(own, "type=a.* limit=1", count_answer, NULL) == 0)
        if (++asked % BURST == 0)
            nap_us(100);
    return (void *)asked;
}

/* Every query has its answer by the time that the bus is closed. */
START_TEST(closes_under_queries)
{
    for (int round = suite_rounds(200); round > 0; round--) {
        pthread_t publisher, waiter, asker;
        void *asked;
        evbus *own = own_bus("10");
        atomic_store(&answers, 0);
        atomic_store(&over, 0);
        atomic_store(&going, 1);
        pthread_create(&publisher, NULL, publish_on, own);
        pthread_create(&waiter, NULL, query_on, own);
        pthread_create(&asker, NULL, ask_on, own);
        ck_assert(until_count(&answers, 1 + round % 7, 10000));
        ck_assert_int_eq(evbus_close(own, 60000), 0);
        atomic_store(&over, 1);
        atomic_store(&going, 0);
        pthread_join(publisher, NULL);
        pthread_join(waiter, NULL);
        pthread_join(asker, &asked);
        evbus_free(own);
        ck_assert_int_eq(atomic_load(&answers), (intptr_t)asked);
        ck_assert_int_eq(atomic_load(&late), 0);
    }
}
END_TEST

/* ---- without memory ---- */

START_TEST(memory)
{
    open_keeping("1000");
    for (int i = 0; i < 100; i++)
        publish("a");
    long before = failing_live();
    int asked = 0, answered = 0;
    for (int n = 0;; n++) {
        failing_at(n, false);
        int rc = evbus_history_async(bus, "type=a limit=60 since=1h", on_list, NULL);
        turn();
        bool failed = failing_off();
        ck_assert_int_eq(failing_live(), before);
        ck_assert(rc == 0 || rc == EVBUS_ENOMEM);
        asked += rc != 0;
        answered += !strcmp(story, "E-1 ");
        ck_assert(rc == 0 || story[0] == '\0');
        if (!failed)
            break;
        ck_assert(rc != 0 || !strcmp(story, "E-1 "));
        story[0] = '\0';
    }
    expect("60:a,a,a,a,a,a,a,a,a ");
    ck_assert_int_gt(asked, 2);
    ck_assert_int_gt(answered, 1);
    for (int n = 0, failed = 1; failed; n++) {
        failing_at(n, false);
        evbus_list *list = evbus_history(bus, NULL, 0);
        failed = failing_off();
        ck_assert(failed ? !list && evbus_last_code() == EVBUS_ENOMEM : list != NULL);
        evbus_list_free(list);
        ck_assert_int_eq(failing_live(), before);
    }
}
END_TEST

/* ---- what Redis stores: which pages are asked for, what is taken from them ---- */

#define P "evbus:events:"

static char page[8300];

/* A reply of the script: "more" or "end", then three texts for each entry; ends with NULL. */
static char *make_page(const char *more, ...)
{
    char words[8192] = "";
    const char *word;
    size_t at = 0;
    int count = 4;
    va_list args;
    va_start(args, more);
    while ((word = va_arg(args, const char *))) {
        at += (size_t)snprintf(words + at, sizeof words - at, "$%zu\r\n%s\r\n", strlen(word), word);
        count++;
    }
    va_end(args);
    snprintf(page, sizeof page, "*%d\r\n$%zu\r\n%s\r\n$1\r\nE\r\n$3\r\n0-0\r\n:0\r\n%s", count,
             strlen(more), more, words);
    return page;
}

/* {"eventId":id, ...} of that second; a few at a time. */
static const char *body(const char *id, int second)
{
    static char texts[8][200];
    static unsigned next;
    char *text = texts[next++ % EVB_COUNT(texts)];
    snprintf(text, sizeof texts[0],
             "{\"eventId\":\"%s\",\"type\":\"x\",\"version\":\"1\","
             "\"timestamp\":\"1970-01-01T00:%02d:%02dZ\",\"data\":1}",
             id, second / 60, second % 60);
    return text;
}

/* "2:c,b " or "E-4 "; the sentence is kept. */
static char sentence[400];
static evbus_event *first; /* ref: of the last answer */

static void on_stored(evbus_list *list, int error, void *user)
{
    (void)user;
    evbus_event_unref(first);
    first = NULL;
    if (error != 0) {
        tell("E%d ", error);
        snprintf(sentence, sizeof sentence, "%s", evbus_last_error());
        return;
    }
    tell("%d:", evbus_list_count(list));
    for (int i = 0; i < evbus_list_count(list); i++)
        tell("%s%s", i ? "," : "", evbus_event_id(evbus_list_at(list, i)));
    tell(" ");
    if (evbus_list_count(list))
        first = evbus_event_ref(evbus_list_at(list, 0));
    evbus_list_free(list);
}

static void ask_for(const char *query)
{
    int rc = evbus_history_async(bus, query, on_stored, NULL);
    ck_assert_msg(rc == 0, "%s: %s", query, evbus_last_error());
}

static void finds(const char *query, const char *want)
{
    ask_for(query);
    await(" ");
    expect(want);
}

static void begin(void)
{
    setup();
    bus = open_on(1, "reconnect.backoff", "1ms", NULL);
    await_mode(EVBUS_MODE_HYBRID);
}

static void end(void)
{
    evbus_event_unref(first);
    first = NULL;
    teardown();
}

static bool is_asked(void *count)
{
    return scripted_count(server, "EVAL") + scripted_count(server, "EVALSHA") >= *(int *)count;
}

static int asked(void)
{
    return scripted_count(server, "EVAL") + scripted_count(server, "EVALSHA");
}

static void await_asked(int count)
{
    ck_assert(run_until(base, is_asked, &count, suite_patience(10000)));
}

/* ---- what is taken ---- */

START_TEST(page_after_page)
{
    scripted_answer(server, "EVAL",
                    make_page("more", "900-9", P "a", body("9", 9), /* of that name, elsewhere */
                              "800-8", "other:a", body("8", 8), "nonsense", P "a", body("7", 7),
                              "600-6", P "a", "{broken", "500-5", P, body("5", 5), "990-1", P "a",
                              body("newer than what was before it", 5), "400-4", P "b",
                              body("4", 4), NULL),
                    1);
    scripted_answer(server, "EVALSHA", "", 1);
    int before = asked();
    ask_for("source=redis");
    await_asked(before + 2);
    ck_assert_ptr_nonnull(
        strstr(scripted_last(server, "EVALSHA"),
               " 2 evbus:history:{0} evbus:history:{0}:state 400-3 -1 - 512 1048576"));
    expect("");
    char *last = make_page("end", "300-0", P "a", body("3", 3), NULL);
    scripted_send(server, SCRIPTED_PUBLISHER, last, strlen(last));
    await("3:");
    expect("3:9,4,3 ");
    ck_assert_str_eq(evbus_event_position(first), "900-9");
    ck_assert_int_eq(evbus_event_origin(first), EVBUS_ORIGIN_REPLAY);
    ck_assert_int_eq(evbus_stat(bus, "received"), 0);
    ck_assert_int_eq(evbus_stat(bus, "decode_errors"), 1);
}
END_TEST

static const struct {
    const char *query, *bounds;
} bounds[] = {
    {"", " + -1 - "},
    {"since=all until=now", " + -1 - "}, /* a time that many an event of the future is beyond */
    {"until=500-3", " 500-3 -1 - "},
    {"since=400-2 until=500-3", " 500-3 -1 400-2 "},
    {"since=2001-09-09T01:46:40Z", " + -1 999999940000-0 "}, /* clocks may differ by a minute */
    {"since=1970-01-01T00:00:30Z", " + -1 0-0 "},
    {"until=2001-09-09T01:46:40Z", " + -1 - "}, /* it may have waited in an outbox */
};

START_TEST(asks_for_what_may_match)
{
    char query[100];
    scripted_answer(server, "EVAL", make_page("end", NULL), 0);
    ask_for("source=redis");
    await("0: ");
    story[0] = '\0';
    scripted_answer(server, "EVALSHA", page, 0);
    snprintf(query, sizeof query, "source=redis %s", bounds[_i].query);
    ask_for(query);
    await("0: ");
    ck_assert_msg(strstr(scripted_last(server, "EVALSHA"), bounds[_i].bounds) != NULL, "%s: %s",
                  query, scripted_last(server, "EVALSHA"));
}
END_TEST

START_TEST(filters)
{
    scripted_answer(server, "EVAL",
                    make_page("end", "50-9", P "b.x", body("late", 1), "40-8", P "a.x",
                              body("4", 4), "30-7", P "a.x", body("3", 3), "20-6", P "a",
                              body("2", 2), NULL),
                    0);
    scripted_answer(server, "EVALSHA", page, 0);
    finds("source=redis type=a.*", "2:4,3 ");
    finds("source=redis type=a.* limit=1", "1:4 ");
    finds("source=redis since=1970-01-01T00:00:03Z", "2:4,3 ");
    finds("source=redis until=1970-01-01T00:00:02Z", "2:2,late ");
    finds("source=redis since=30-7 until=40-8", "2:4,3 ");
    finds("source=redis correlation=3", "1:3 ");
}
END_TEST

/* What waited in an outbox stands before what is newer: the newest are those by time, and it is
 * read on until nothing newer can come. */
START_TEST(the_newest_by_time)
{
    scripted_answer(server, "EVAL",
                    make_page("more", "100000-9", P "a", body("waited", 10), "99000-8", P "a",
                              body("too", 11), NULL),
                    1);
    scripted_answer(server, "EVALSHA", "", 1);
    ask_for("source=redis limit=2");
    int before = asked();
    await_asked(before + 2);
    scripted_answer(server, "EVALSHA", "", 1);
    before = asked();
    char *more =
        make_page("more", "98000-7", P "a", body("98", 98), "97000-6", P "a", body("97", 97), NULL);
    scripted_send(server, SCRIPTED_PUBLISHER, more, strlen(more));
    await_asked(before + 1); /* one clock may be ahead by a second */
    more = make_page("more", "90000-5", P "a", body("90", 90), NULL);
    scripted_send(server, SCRIPTED_PUBLISHER, more, strlen(more));
    await("2:98,97 ");
    run_for(base, 5);
    ck_assert_int_eq(asked(), before + 1);
}
END_TEST

START_TEST(both_sources)
{
    evbus_free(bus);
    bus = open_on(1, "history.local.events", "100", NULL);
    await_mode(EVBUS_MODE_HYBRID);
    ck_assert_int_gt(evbus_publish(bus, "mine", "1"), 0);
    ck_assert_int_gt(evbus_publish(bus, "young", "1"), 0);
    ck_assert(run_until(base, is_asked, &(int){0}, 1000));
    evbus_list *local = evbus_history(bus, "source=local", 0);
    ck_assert_int_eq(evbus_list_count(local), 2);
    char *json = evbus_event_to_json(evbus_list_at(local, 1)), want[200];
    snprintf(want, sizeof want, "3:%s,%s,old ", evbus_event_id(evbus_list_at(local, 0)),
             evbus_event_id(evbus_list_at(local, 1)));
    ck_assert_ptr_null(evbus_event_position(evbus_list_at(local, 1)));
    char mine[600];
    snprintf(mine, sizeof mine, "{\"node\":\"%s\",\"local\":true,\"seq\":1,%s", evbus_node(bus),
             json + 1);
    scripted_answer(server, "EVAL",
                    make_page("end", "70-7", P "mine", mine, "60-6", P "a", body("old", 5), NULL),
                    0);
    ask_for(NULL);
    await("old ");
    expect(want);
    ck_assert_str_eq(evbus_event_position(evbus_list_at(local, 1)), "70-7");
    scripted_answer(server, "EVAL", NULL, 0); /* no right: what this process has */
    scripted_answer(server, "EVALSHA", "-NOPERM this user has no permissions\r\n", 0);
    ask_for("type=young");
    await("1:");
    evbus_string_free(json);
    evbus_list_free(local);
}
END_TEST

/* ---- what is said ---- */

#define HEAD "$1\r\nE\r\n$5\r\n900-9\r\n:0\r\n"
static const struct {
    const char *reply, *story, *says[2];
} replies[] = {
    {"-NOPERM this user has no permissions to run the 'eval' command\r\n",
     "E-12 ",
     {"the user needs +eval +evalsha +xrevrange and ~evbus:*", "to run the 'eval' command"}},
    {"-ERR The user executing the script can't run this command or subcommand\r\n",
     "E-12 ",
     {"the user needs +eval +evalsha +xrevrange and ~evbus:*", "can't run"}},
    {"-BUSY Redis is busy running a script\r\n", "E-17 ", {"Redis refuses to read", "BUSY"}},
    {"-NOSCRIPT No matching script\r\n", "E-17 ", {"Redis refuses to read", "NOSCRIPT"}},
    {":1\r\n", "E-17 ", {"not a page of entries", ""}},
    {"*0\r\n", "E-17 ", {"not a page of entries", ""}},
    {"*5\r\n$3\r\nend\r\n" HEAD "$3\r\n1-1\r\n", "E-17 ", {"not a page of entries", ""}},
    {"*7\r\n$3\r\nend\r\n" HEAD "$3\r\n1-1\r\n:1\r\n$1\r\n1\r\n",
     "E-17 ",
     {"not a page of entries", ""}},
    {"*4\r\n$4\r\nmore\r\n" HEAD, "0: ", {"", ""}}, /* more of nothing is the end */
    {"*7\r\n$4\r\nmore\r\n" HEAD "$3\r\n0-0\r\n$1\r\na\r\n$1\r\n1\r\n", "0: ", {"", ""}},
};

START_TEST(replies_of_all_kinds)
{
    scripted_answer(server, "EVAL", replies[_i].reply, 0);
    scripted_answer(server, "EVALSHA", replies[_i].reply, 0);
    ask_for("source=redis");
    await(" ");
    expect(replies[_i].story);
    for (int i = 0; i < 2; i++)
        ck_assert_msg(strstr(sentence, replies[_i].says[i]) != NULL, "%s", sentence);
    ck_assert_int_eq(evbus_mode(bus), EVBUS_MODE_HYBRID);
}
END_TEST

START_TEST(forgotten_script)
{
    scripted_answer(server, "EVAL", make_page("end", "60-6", P "a", body("6", 5), NULL), 0);
    scripted_answer(server, "EVALSHA", "-NOSCRIPT No matching script\r\n", 0);
    for (int i = 0; i < 5; i++) {
        ask_for("source=redis");
        await("1:6 ");
        story[0] = '\0';
    }
}
END_TEST

static const struct {
    const char *settings[2], *query, *says[2];
} lacking[] = {
    {{"history.enabled", "no"}, "source=redis", {"history.enabled=no", "history.enabled=no"}},
    {{"history.enabled", "no"}, NULL, {"history.enabled=no", "history.local.events"}},
    {{"bus.mode", "local-only"}, "source=redis", {"redis.url, bus.mode", "in Redis"}},
    {{"bus.mode", "local-only"}, NULL, {"redis.url", "history.local.events"}},
};

START_TEST(none_by_the_settings)
{
    evbus_free(bus);
    bus = open_on(1, lacking[_i].settings[0], lacking[_i].settings[1], NULL);
    ck_assert_int_eq(evbus_history_async(bus, lacking[_i].query, on_stored, NULL), EVBUS_ENOTSUP);
    for (int i = 0; i < 2; i++)
        ck_assert_msg(strstr(evbus_last_error(), lacking[_i].says[i]) != NULL, "%s",
                      evbus_last_error());
}
END_TEST

/* ---- the end of the link, and of the bus ---- */

/* One page at a time; the others wait for their turn. */
static void ask_three(void)
{
    int before = asked();
    scripted_answer(server, "EVAL", "", 0);
    for (int i = 0; i < 3; i++)
        ask_for("source=redis");
    await_asked(before + 1);
    run_for(base, 5);
    ck_assert_int_eq(asked(), before + 1);
    expect("");
}

START_TEST(turns)
{
    ask_three();
    char *reply = make_page("end", "60-6", P "a", body("6", 5), NULL);
    scripted_answer(server, "EVALSHA", reply, 0);
    scripted_send(server, SCRIPTED_PUBLISHER, reply, strlen(reply));
    await("1:6 1:6 1:6 ");
}
END_TEST

START_TEST(the_link_is_cut)
{
    ask_three();
    scripted_close(server, SCRIPTED_PUBLISHER);
    await("E-4 E-4 E-4 ");
    ck_assert_msg(strstr(sentence, "while Redis is unreachable (publisher connection: closed") !=
                      NULL,
                  "%s", sentence);
    scripted_answer(server, "EVAL", NULL, 0);
    story[0] = '\0';
    await_mode(EVBUS_MODE_HYBRID);
    scripted_answer(server, "EVAL", make_page("end", "60-6", P "a", body("6", 5), NULL), 1);
    ask_for("source=redis");
    await("1:6 ");
}
END_TEST

START_TEST(away_all_the_time)
{
    scripted_listen(server, false);
    scripted_close(server, SCRIPTED_PUBLISHER);
    await_mode(EVBUS_MODE_DEGRADED);
    ask_for("source=redis");
    turn();
    expect("E-4 ");
    ck_assert_msg(strstr(sentence, "while Redis is unreachable (") != NULL, "%s", sentence);
}
END_TEST

START_TEST(freed_between_pages)
{
    ask_three();
    evbus_free(bus);
    bus = NULL;
    expect("E-7 E-7 E-7 ");
}
END_TEST

START_TEST(closed_between_pages)
{
    ask_three();
    ck_assert_int_eq(evbus_close_async(bus, -1, on_closed, NULL), 0);
    await("closed");
    expect("E-7 E-7 E-7 closed0 ");
}
END_TEST

/* ---- without memory ---- */

/* Fences are answered by another reply than pages. */
static void come_back(void)
{
    scripted_answer(server, "EVAL", NULL, 0);
    scripted_answer(server, "EVALSHA", NULL, 0);
    await_mode(EVBUS_MODE_HYBRID);
    run_for(base, 1);
    scripted_answer(server, "EVAL", make_page("end", "60-6", P "a", body("6", 5), NULL), 0);
    scripted_answer(server, "EVALSHA", page, 0);
    story[0] = '\0';
}

START_TEST(memory_for_pages)
{
    int failures = 0;
    for (int n = 0;; n++) {
        come_back();
        failing_at(n, false);
        int rc = evbus_history_async(bus, "source=redis type=a", on_stored, NULL);
        if (rc == 0)
            await(" ");
        bool failed = failing_off();
        ck_assert(rc == 0 || rc == EVBUS_ENOMEM);
        failures += rc != 0 || story[0] == 'E';
        if (!failed)
            break;
    }
    expect("1:6 ");
    ck_assert_int_gt(failures, 3);
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("history");
    TCase *tests = tcase_create("history");
    tcase_set_timeout(tests, 120);
    tcase_add_checked_fixture(tests, setup, teardown);
    tcase_add_test(tests, newest_first);
    tcase_add_test(tests, since_lifts_the_default_limit);
    tcase_add_test(tests, by_time_and_correlation);
    tcase_add_test(tests, from_handlers);
    tcase_add_test(tests, from_redis);
    tcase_add_loop_test(tests, refuses, 0, (int)EVB_COUNT(refused));
    tcase_add_test(tests, doors);
    tcase_add_test(tests, closed_meanwhile);
    tcase_add_test(tests, freed_meanwhile);
    tcase_add_test(tests, freed_by_the_answer);
    tcase_add_test(tests, too_many);
    tcase_add_test(tests, memory);
    suite_add_tcase(suite, tests);
    TCase *threads = tcase_create("threads"); /* which leave records behind, for the next ones */
    tcase_set_timeout(threads, 120);
    tcase_add_unchecked_fixture(threads, failing_install, NULL);
    tcase_add_test(threads, times_out);
    tcase_add_test(threads, waits);
    tcase_add_test(threads, closes_under_queries);
    suite_add_tcase(suite, threads);

    tests = tcase_create("history in Redis");
    tcase_set_timeout(tests, 60);
    tcase_add_checked_fixture(tests, begin, end);
    tcase_add_test(tests, page_after_page);
    tcase_add_loop_test(tests, asks_for_what_may_match, 0, (int)EVB_COUNT(bounds));
    tcase_add_test(tests, filters);
    tcase_add_test(tests, the_newest_by_time);
    tcase_add_test(tests, both_sources);
    tcase_add_loop_test(tests, replies_of_all_kinds, 0, (int)EVB_COUNT(replies));
    tcase_add_test(tests, forgotten_script);
    tcase_add_loop_test(tests, none_by_the_settings, 0, (int)EVB_COUNT(lacking));
    tcase_add_test(tests, turns);
    tcase_add_test(tests, the_link_is_cut);
    tcase_add_test(tests, away_all_the_time);
    tcase_add_test(tests, freed_between_pages);
    tcase_add_test(tests, closed_between_pages);
    tcase_add_test(tests, memory_for_pages);
    suite_add_tcase(suite, tests);
    return run(suite);
}
