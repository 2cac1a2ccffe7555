/* test_other_history.c - which sequences of events and barriers show another history. */
#include "base/list.h"
#include "harness/check.h"
#include "harness/suite.h"
#include "redis/history/other_history.h"
#include <stdlib.h>

static struct evb_other_history other;
static struct evb_stream_facts facts = {.epoch = "1.0", .server_ms = 1000};
static int findings;

static void hear(uint64_t number)
{
    evb_other_history_hear(&other, (struct evb_position){(uint64_t)facts.server_ms, number});
}

static void reply(uint64_t end)
{
    facts.last.n = end;
    facts.server_ms++;
    findings += evb_other_history_judge(&other, &facts);
}

/* eN: an event with number N; oN: the same with an old time; bN: a barrier at the end N; m and rN:
 * its message and its reply apart; f: a flush; d: a disconnection. */
static void play(const char *script)
{
    for (char *next; *script; script = next + (*next == ' ')) {
        uint64_t number = strtoull(script + 1, &next, 10);
        if (script[1] == ' ')
            next = (char *)script + 1;
        if (*script == 'e')
            hear(number);
        if (*script == 'o')
            evb_other_history_hear(&other, (struct evb_position){1, number});
        if (*script == 'm' || *script == 'b')
            evb_other_history_cut(&other);
        if (*script == 'r' || *script == 'b')
            reply(number);
        if (*script == 'f')
            facts.epoch[0]++;
        if (*script == 'd')
            evb_other_history_disconnect(&other);
    }
}

static const struct {
    const char *script;
    int findings;
} cases[] = {
    /* another history with more events, or with fewer; with a pause; beside events of this one */
    {"b0 e1 b0 e2 b0 e3 b0 e4 b0", 1},
    {"b100 e1 b100 e2 b100", 1},
    {"b0 e7 b0 b0 b0 e90 b0", 1},
    {"b5 e6 e50 b6 e51 e7 b7", 1},
    {"b50 e6 e51 b51 e52 e7 b52", 1},
    /* the same snapshot again and again, with as many events or more */
    {"b5 e6 b5 e6 b5 e6 b5", 0},
    {"b5 e6 b5 e6 e7 b5 e6 e7 e8 b5", 0},
    /* the history advances between rollbacks, also by events of other types */
    {"b5 e6 e7 b6 e7 e8 b7 e8 e9 b8", 0},
    {"b5 e7 b6 e9 b8 e11 b10", 0},
    /* it grows again before a barrier can show the rollback */
    {"b5 e3 e4 e5 e6 b6 e4 e5 e6 e7 b7", 0},
    /* each number twice, as with another history that has equally many events */
    {"b5 e6 e6 e7 e7 b7 e8 e8 e9 e9 b9 e10 e10 b10", 0},
    /* a barrier shows the rollback, or the flush */
    {"b5 e7 b4 e8 b3 e9 b2", 0},
    {"b0 e1 f b0 e2 f b0 e3 f b0", 0},
    {"b5 e7 b5 d b5 e8 b5", 0},
    /* events overtake the barrier's reply */
    {"b5 m e6 r5 e7 b5", 0},
    {"b5 e6 m e6 r5 e7 b5", 0},
    /* copies of old messages */
    {"b5 o1 b5 o2 b5 o3 b5", 0},
};

START_TEST(only_a_continued_numbering_is_evidence)
{
    play(cases[_i].script);
    ck_assert_msg(findings == cases[_i].findings, "%s", cases[_i].script);
}
END_TEST

/* Each step is an event, a rollback by a few events, or a barrier whose reply may be late. */
START_TEST(no_sequence_of_rollbacks_is_evidence)
{
    enum { STEPS = 8, CHOICES = 5 };
    int sequences = 1;
    for (int i = 0; i < STEPS; i++)
        sequences *= CHOICES;

    for (int sequence = 0; sequence < sequences; sequence++) {
        uint64_t end = 100, reported = 0;
        other = (struct evb_other_history){0};
        reply(end);
        for (int i = 0, left = sequence; i <= STEPS; i++, left /= CHOICES) {
            int choice = left % CHOICES; /* the last one is 0 */
            if (choice <= 1 && reported)
                reply(reported);
            if (choice <= 1) {
                evb_other_history_cut(&other);
                reported = choice ? end : 0;
            }
            if (choice == 0)
                reply(end);
            else if (choice == 2)
                hear(++end);
            else if (choice > 2)
                end -= (uint64_t)choice - 2;
        }
        if (findings)
            ck_abort_msg("sequence %d", sequence);
    }
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("other_history");
    suite_add_loop(suite, NULL, only_a_continued_numbering_is_evidence, 30, (int)EVB_COUNT(cases));
    suite_add(suite, NULL, no_sequence_of_rollbacks_is_evidence, 60);
    return suite_run(suite, argc, argv);
}
