/* steady.c - see steady.h. */
#include "limits/steady.h"
#include "harness/bus.h"
#include "harness/must.h"
#include "harness/soon.h"
#include "harness/until.h"
#include <pthread.h>
#include <stdio.h>

enum { EVENT_BYTES = 2000, STEPS_A_SECOND = 10, SECOND_US = 1000000, LIVE_SECONDS = 10 };

static struct source source = {.type = STEADY_TYPE, .bytes = EVENT_BYTES};
static pthread_t thread;
static atomic_int published;
static atomic_bool is_stopping;

static void *publish(void *unused)
{
    for (int64_t start_us = now_us(); !is_stopping; nap_us(SECOND_US / STEPS_A_SECOND)) {
        int due = (int)((now_us() - start_us) * STEADY_RATE / SECOND_US);
        source_publish(&source, due - source.count);
        published = source.count;
    }
    return unused;
}

void steady_start(const char *url)
{
    source.bus = open_bus(url, NULL);
    expect_connected(source.bus, SOON);
    ck_assert_int_eq(pthread_create(&thread, NULL, publish, NULL), 0);
}

int steady_stop(void)
{
    is_stopping = true;
    pthread_join(thread, NULL);
    must_close(source.bus);
    return source.count;
}

void steady_fill_link(struct link *link, evbus *bus, int percent)
{
    enum { SECONDS = 10 };
    expect_count(&published, STEADY_RATE, SOON);
    int64_t bytes = evbus_stat(bus, "bytes_in");
    int events = published;
    nap_us(SECONDS * SECOND_US);

    int64_t event_bytes = (evbus_stat(bus, "bytes_in") - bytes) / (published - events);
    ck_assert_int_gt(event_bytes, EVENT_BYTES * 9 / 10);
    link->act.rate_to_bus = (int)(event_bytes * STEADY_RATE * 100 / percent);
    printf("figure: an event takes %lld bytes of the link\n", (long long)event_bytes);
}

void steady_cut_link(struct link *link)
{
    link_cut(link);
    nap_us(DISTURBANCE_US);
    link_restore(link);
}

void steady_expect_live(int (*received)(void), const char *disturbance)
{
    int64_t start_us = now_us(), behind_us = start_us;
    ck_assert_msg(published - received() > STEADY_RATE, "%s has caused no lag", disturbance);
    while (now_us() - behind_us < LIVE_SECONDS * SECOND_US) {
        int lag = published - received();
        if (lag > STEADY_RATE)
            behind_us = now_us();
        ck_assert_msg(behind_us - start_us < (int64_t)RETURN_SECONDS * SECOND_US,
                      "%d seconds after %s, it is %d events behind%s", RETURN_SECONDS, disturbance,
                      lag, log_tail());
        nap_us(SECOND_US / STEPS_A_SECOND);
    }
    printf("figure: live %lld seconds after %s\n", (long long)(behind_us - start_us) / SECOND_US,
           disturbance);
}
