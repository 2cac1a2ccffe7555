/* test_feature.c - when the core calls a feature's hooks. The table of this program has two of its
 * own, so the library's features are not there. */
#include "base/alloc.h"
#include "base/err.h"
#include "bus/feature.h"
#include "fixtures/bus.h"

static int busy; /* so often the first one answers that it has not closed */

static bool refuses; /* ... to open */

static int on_open(struct evbus *of)
{
    int *state = of->part[0];
    ck_assert_int_eq(*state, 0);
    *state = 42;
    tell("open ");
    return refuses ? evb_fail(EVBUS_EINVAL, "not today") : 0;
}

static int64_t read_state(const struct evbus *of)
{
    return *(const int *)of->part[0];
}

static void write_health(const struct evbus *of, struct evb_buf *out)
{
    evb_buf_printf(out, "{\"state\":%d}", (int)read_state(of));
}

static void on_free(struct evbus *of)
{
    (void)of;
    tell("free ");
}

static void free_second(struct evbus *of)
{
    (void)of;
    tell("free:second ");
}

static void on_link_up(struct evb_partition *of, int64_t away_us)
{
    (void)of;
    tell("up%s ", away_us ? " again" : "");
}

static void on_link_down(struct evb_partition *of)
{
    (void)of;
    tell("down ");
}

static void on_progress(struct evbus *of)
{
    (void)of;
    tell("progress ");
}

static bool on_flush(struct evbus *of)
{
    (void)of;
    tell("flush ");
    return false;
}

static bool close_first(struct evbus *of, enum evb_close_phase phase)
{
    (void)of;
    if (phase == EVB_CLOSE_SETTLE && busy)
        return false;
    tell("first:%d ", phase);
    return true;
}

static bool close_second(struct evbus *of, enum evb_close_phase phase)
{
    (void)of;
    tell("second:%d ", phase);
    return true;
}

static int on_attach(evbus_sub *sub, const struct evb_sub_options *options, const char *pattern)
{
    (void)sub;
    tell("attach:%s ", pattern);
    return options->size == 13 ? evb_fail(EVBUS_EINVAL, "13") : 0;
}

static void on_start(evbus_sub *sub)
{
    tell("start:%s ", evbus_sub_pattern(sub));
}

static int on_wait(evbus_sub *sub, int timeout_ms)
{
    (void)sub;
    tell("wait:%d ", timeout_ms);
    return EVBUS_EDENIED;
}

static void on_ended(evbus_sub *sub)
{
    (void)sub;
    tell("ended ");
}

static void on_detach(evbus_sub *sub)
{
    (void)sub;
    tell("detach ");
}

static const struct evb_gauge gauges[] = {{"answer", read_state}, {NULL, NULL}};

static const struct evb_feature first = {.name = "first",
                                         .state = sizeof(int),
                                         .gauges = gauges,
                                         .health = write_health,
                                         .open = on_open,
                                         .free = on_free,
                                         .link_up = on_link_up,
                                         .link_down = on_link_down,
                                         .progress = on_progress,
                                         .flush = on_flush,
                                         .close = close_first,
                                         .attach = on_attach,
                                         .start = on_start,
                                         .wait = on_wait,
                                         .ended = on_ended,
                                         .detach = on_detach},
                                second = {.close = close_second, .free = free_second};
const struct evb_feature *const evb_features[] = {&first, &second, NULL};

START_TEST(of_a_bus)
{
    bus = open_on(false, NULL);
    expect("open ");
    turn();
    expect("");
    for (int i = 0; i < 10; i++)
        evb_bus_progress(bus);
    expect("");
    turn();
    expect("progress "); /* once for all */
    evbus_free(bus);
    bus = NULL;
    expect("first:3 second:3 first:4 second:4 free free:second ");
}
END_TEST

START_TEST(what_it_tells)
{
    bus = open_on(false, NULL);
    ck_assert_int_eq(evbus_stat(bus, "answer"), 42);
    char *stats = evbus_stats_json(bus), *health = evbus_health_json(bus);
    ck_assert_ptr_nonnull(strstr(stats, "\"answer\":42,"));
    ck_assert_ptr_nonnull(strstr(health, "\"first\":{\"state\":42},"));
    evb_free(stats);
    evb_free(health);
}
END_TEST

/* Features behind it were not opened: nothing of them is to be freed. */
START_TEST(one_cannot_open)
{
    refuses = true;
    ck_assert_ptr_null(evbus_open(NULL));
    ck_assert_str_eq(evbus_last_error(), "not today");
    expect("open free ");
}
END_TEST

START_TEST(of_a_subscription)
{
    bus = open_on(false, NULL);
    story[0] = '\0';
    evbus_sub *sub = subscribe("t", NULL, "");
    expect("attach:t start:t ");
    ck_assert_int_eq(evbus_sub_wait(sub, 0), EVBUS_EDENIED);
    expect("wait:0 ");
    evbus_unsubscribe(sub);
    expect("ended detach ");
    ck_assert_ptr_null(evbus_subscribe(bus, "t", "size=13", on_event, NULL));
    ck_assert_str_eq(evbus_last_error(), "13");
    expect("attach:t detach ");
}
END_TEST

START_TEST(of_the_link)
{
    scripted_listen(server, true);
    bus = open_on(true, "reconnect.backoff", "1ms", "reconnect.backoff.max", "1ms", NULL);
    story[0] = '\0';
    await("up ");
    scripted_close(server, SCRIPTED_PUBLISHER);
    await("up again ");
    ck_assert_ptr_nonnull(strstr(story, "down "));
}
END_TEST

static void on_closed(int result, void *user)
{
    (void)result;
    (void)user;
    tell("closed ");
}

/* A busy feature delays the others until it is done. */
START_TEST(of_closing)
{
    bus = open_on(false, NULL);
    story[0] = '\0';
    busy = _i;
    ck_assert_int_eq(evbus_close_async(bus, -1, on_closed, NULL), 0);
    turn();
    if (busy) {
        expect("first:0 second:0 flush first:1 second:1 first:1 second:1 flush ");
        run_for(base, 10);
        expect("");
        busy = 0;
        evb_loop_begin(&bus->loop);
        evb_bus_close_again(bus);
        evb_bus_close_again(bus); /* one too many does no harm */
        evb_loop_end(&bus->loop);
        turn();
    }
    expect(_i ? "first:2 second:2 first:3 second:3 first:4 second:4 closed "
              : "first:0 second:0 flush first:1 second:1 first:1 second:1 flush first:2 second:2 "
                "first:3 second:3 "
                "first:4 second:4 closed ");
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("feature");
    TCase *tests = tcase_create("hooks");
    tcase_add_checked_fixture(tests, setup, teardown);
    tcase_add_test(tests, of_a_bus);
    tcase_add_test(tests, what_it_tells);
    tcase_add_test(tests, one_cannot_open);
    tcase_add_test(tests, of_a_subscription);
    tcase_add_test(tests, of_the_link);
    tcase_add_loop_test(tests, of_closing, 0, 2);
    suite_add_tcase(suite, tests);
    return run(suite);
}
