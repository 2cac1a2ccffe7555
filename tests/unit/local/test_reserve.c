/* test_reserve.c - the events behind a full backlog: how many a refill moves into it, and what the
 * reserve is charged for them. */
#include "config/config.h"
#include "fixtures/unit.h"
#include "local/reserve.h"

enum { LIMIT = 16, DATA_BYTES = 100, PLENTY = 1 << 30 };

struct backlog {
    struct evb_fifo fifo;
    struct evb_excess excess;
};

static struct evb_metrics metrics;

static void drop(struct evb_fifo_item *item)
{
    evbus_event_unref(item->event);
}

static int append(void *fifo, struct evb_fifo_item item)
{
    return evb_fifo_append(fifo, item);
}

static struct evb_fill own_fill(const struct backlog *backlog)
{
    const struct evb_fifo *fifo = &backlog->fifo;
    return (struct evb_fill){fifo->count, fifo->bytes, fifo->max_events, fifo->max_bytes};
}

static void update(struct backlog *backlog)
{
    struct evb_fill total = evb_excess_add(&backlog->excess, own_fill(backlog));
    evb_excess_update(&backlog->excess, total, &metrics);
}

static void backlog_init(struct backlog *backlog, int64_t max_events, int64_t max_bytes)
{
    *backlog = (struct backlog){};
    evb_fifo_init(&backlog->fifo, max_events, max_bytes, EVB_FULL_DROP_NEWEST, drop);
}

static void backlog_fini(struct backlog *backlog)
{
    evb_excess_fini(&backlog->excess, &metrics);
    evb_fifo_fini(&backlog->fifo);
}

static void push(struct backlog *backlog, evbus_event *event, int count)
{
    for (int i = 0; i < count; i++) {
        struct evb_fifo_item item = {.event = evbus_event_ref(event)};
        int dropped = evb_excess_push(&backlog->excess, own_fill(backlog), item, drop, &metrics);
        ck_assert_int_eq(dropped < 0 ? append(&backlog->fifo, item) : dropped, 0);
        update(backlog);
    }
}

static void take_and_refill(struct backlog *backlog)
{
    struct evb_fifo_item item;
    ck_assert_int_eq(evb_fifo_pop(&backlog->fifo, &item, 1), 1);
    drop(&item);
    int dropped = evb_excess_refill(&backlog->excess, own_fill(backlog), append, &backlog->fifo);
    ck_assert_int_eq(dropped, 0);
    update(backlog);
}

/* With a limit of events, and with one of bytes. */
START_TEST(refill_leaves_a_quarter_for_remote_events)
{
    struct backlog backlog;
    evbus_event *event = event_of("t", DATA_BYTES);
    backlog_init(&backlog, _i ? PLENTY : LIMIT, _i ? (int64_t)LIMIT * event->size : PLENTY);
    push(&backlog, event, 3 * LIMIT);
    ck_assert_int_eq(backlog.fifo.count, LIMIT);

    for (int i = 1; i < LIMIT / 2; i++)
        take_and_refill(&backlog);
    ck_assert_int_eq(backlog.fifo.count, LIMIT / 2 + 1);
    take_and_refill(&backlog);
    ck_assert_int_eq(backlog.fifo.count, LIMIT * 3 / 4);

    backlog_fini(&backlog);
    evbus_event_unref(event);
}
END_TEST

START_TEST(refill_moves_one_event_even_without_a_free_quarter)
{
    struct backlog backlog;
    evbus_event *event = event_of("t", DATA_BYTES);
    backlog_init(&backlog, 1, PLENTY);
    push(&backlog, event, 3);

    take_and_refill(&backlog);
    ck_assert_int_eq(backlog.fifo.count, 1);

    backlog_fini(&backlog);
    evbus_event_unref(event);
}
END_TEST

static bool is_same(evbus_event *event, void *wanted)
{
    return event == wanted;
}

static void withdraw(struct backlog *backlog, evbus_event *event)
{
    struct evb_withdrawal which = {.selects = is_same, .user = event};
    ck_assert_int_eq(evb_excess_withdraw(&backlog->excess, &which), 1);
    update(backlog);
}

/* Behind each of two full backlogs wait an event that stays and one that is withdrawn. */
START_TEST(shared_event_is_charged_until_its_last_withdrawal)
{
    struct backlog backlogs[2];
    evbus_event *kept = event_of("t", DATA_BYTES), *withdrawn = event_of("t", DATA_BYTES);
    int64_t size = kept->size;
    for (size_t i = 0; i < EVB_COUNT(backlogs); i++) {
        backlog_init(&backlogs[i], LIMIT, PLENTY);
        push(&backlogs[i], kept, LIMIT + 1);
        push(&backlogs[i], withdrawn, 1);
    }
    ck_assert_int_eq(atomic_load(&metrics.reserve_used), 2 * size);

    withdraw(&backlogs[0], withdrawn);
    ck_assert_int_eq(atomic_load(&metrics.reserve_used), 2 * size);
    withdraw(&backlogs[1], withdrawn);
    ck_assert_int_eq(atomic_load(&metrics.reserve_used), size);

    for (size_t i = 0; i < EVB_COUNT(backlogs); i++)
        backlog_fini(&backlogs[i]);
    ck_assert_int_eq(atomic_load(&metrics.reserve_used), 0);
    evbus_event_unref(kept);
    evbus_event_unref(withdrawn);
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("reserve");
    TCase *tests = unit_case(suite, "reserve");
    tcase_add_loop_test(tests, refill_leaves_a_quarter_for_remote_events, 0, 2);
    tcase_add_test(tests, refill_moves_one_event_even_without_a_free_quarter);
    tcase_add_test(tests, shared_event_is_charged_until_its_last_withdrawal);
    return unit_run(suite);
}
