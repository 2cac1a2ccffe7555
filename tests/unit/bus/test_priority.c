/* test_priority.c - a thread that waits for another one goes to sleep. As for a real-time thread
 * that shares its core with a lower priority, the other thread advances only then. */
#include "bus/bus.h"
#include "fixtures/unit.h"

enum { YIELDS_MAX = 10000 };

static void (*_Atomic other_thread)(void);
static _Thread_local int yields;
static evbus_event *event;
static evbus *bus;

int sched_yield(void)
{
    if (other_thread && ++yields == YIELDS_MAX)
        ck_abort_msg("the thread spins");
    return 0;
}

int nanosleep(const struct timespec *duration, struct timespec *left)
{
    (void)duration, (void)left;
    pthread_testcancel();
    void (*advance)(void) = atomic_exchange(&other_thread, NULL);
    if (advance)
        advance();
    return 0;
}

static void write_id(void)
{
    strcpy(event->id_text, "written");
    atomic_store(&event->text_state, EVB_TEXT_THERE);
}

static void *read_id_while_cancelled(void *id)
{
    pthread_cancel(pthread_self());
    *(const char **)id = evbus_event_id(event);
    pthread_testcancel();
    return NULL;
}

START_TEST(reader_of_an_id_sleeps_and_is_not_cancelled)
{
    event = evbus_event_new("a");
    ck_assert_int_eq(evb_event_freeze(event, "0123456789abcdef", NULL), 0);
    atomic_store(&event->text_state, EVB_TEXT_BEING_WRITTEN);
    other_thread = write_id;

    pthread_t reader;
    const char *id = NULL;
    void *result;
    ck_assert_int_eq(pthread_create(&reader, NULL, read_id_while_cancelled, &id), 0);
    pthread_join(reader, &result);
    ck_assert_pstr_eq(id, "written");
    ck_assert(result != NULL); /* it was cancelled afterwards */
    evbus_event_unref(event);
}
END_TEST

static void finish_posting(void)
{
    atomic_fetch_sub(&bus->posting, 1);
}

START_TEST(freeing_sleeps_while_another_thread_posts)
{
    evbus_config *config = evbus_config_new();
    ck_assert_int_eq(evbus_config_set(config, "bus.mode", "local-only"), 0);
    bus = evbus_open(config);
    evbus_config_free(config);
    ck_assert_ptr_nonnull(bus);

    atomic_fetch_add(&bus->posting, 1);
    other_thread = finish_posting;
    evbus_free(bus);
    ck_assert(!other_thread);
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("priority");
    TCase *tests = unit_case(suite, "priority");
    tcase_add_test(tests, reader_of_an_id_sleeps_and_is_not_cancelled);
    tcase_add_test(tests, freeing_sleeps_while_another_thread_posts);
    return unit_run(suite);
}
