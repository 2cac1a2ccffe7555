/* test_script_bundle.c - bundles in the history, by a real redis-server: kept as one entry, read event
 * by event from any place, trimmed by their events. */
#include "event/bundle.h"
#include "event/codec.h"
#include "fixtures/script.h"

enum { EACH = 4 }; /* events of a bundle */

/* Events with the numbers from `first` on, as publishers fold them. */
static const char *bundle(int first)
{
    static char text[4000];
    struct evb_buf envelopes[EACH], out;
    struct evb_bundled members[EACH];
    evb_buf_init(&out);
    for (int i = 0; i < EACH; i++) {
        evbus_event *event = evbus_event_new("a");
        char json[12];
        struct evb_layout at;
        int length = snprintf(json, sizeof json, "%d", first + i);
        evbus_event_set_time_us(event, INT64_C(1700000000123000));
        ck_assert_int_eq(evbus_event_set_json(event, json, (size_t)length), 0);
        ck_assert_int_eq(evb_event_freeze(event, "0123456789abcdef", "me"), 0);
        evb_buf_init(&envelopes[i]);
        evb_codec_write(&envelopes[i], event, (struct evb_form){0}, true, &at);
        evb_codec_write_seq(envelopes[i].data + at.seq, (uint64_t)(first + i));
        members[i] = (struct evb_bundled){envelopes[i].data, at};
        evbus_event_unref(event);
    }
    evb_bundle_begin(&out, &members[0]);
    for (int i = 0; i < EACH; i++)
        evb_bundle_add(&out, &members[i]);
    evb_bundle_end(&out, &members[0]);
    for (int i = 0; i < EACH; i++)
        evb_buf_fini(&envelopes[i]);
    snprintf(text, sizeof text, "%s", out.data);
    evb_buf_fini(&out);
    return text;
}

/* `most` and `bytes`: what the history may hold. */
static const char *append(int first, const char *most, const char *bytes)
{
    char tag[32];
    snprintf(tag, sizeof tag, "1 coalesced %d", EACH);
    return run(EVB_SCRIPT_APPEND, "5", "s", "t", "m", "l", "g", "0", EVB_NUMBER(first), "0",
               "60000", most, bytes, "a", bundle(first), tag, "1", NULL);
}

/* The data and numbers of the positions in the last page: "1@1 2@2 end". Each envelope is as if its
 * event had come alone. */
static const char *page(void)
{
    static char text[4000];
    size_t length = 0;
    text[0] = '\0';
    for (const char *at = story; (at = strstr(at, "\"seq\":")); at++) {
        const char *data = strstr(at, "\"data\":"), *place = strstr(at, "\"position\":\"");
        ck_assert(data && place);
        ck_assert_int_eq(atoi(at + 6), atoi(data + 7));
        ck_assert_int_eq(strncmp(at + 22, ",\"eventId\":\"", 12), 0);
        length += (size_t)snprintf(text + length, sizeof text - length, "%d@%d ", atoi(data + 7),
                                   atoi(strchr(place, '-') + 1));
    }
    snprintf(text + length, sizeof text - length, "%.*s", (int)strcspn(story + 1, " "), story + 1);
    return text;
}

static char at[EVB_POSITION_TEXT + 1]; /* "(<ms>-<n>" */

/* Of the event with this number; each call has a time of its own. */
static const char *position(int number, bool open)
{
    int last = (number + EACH - 1) / EACH * EACH;
    char *ids = server_text(server, "XRANGE s - +");
    for (const char *id = ids; id; id = strchr(id, '\n') ? strchr(id, '\n') + 1 : NULL)
        if (strchr(id, '-') && atoi(strchr(id, '-') + 1) == last && atoll(id) > 1000000)
            snprintf(at, sizeof at, "%s%.*s-%d", open ? "(" : "", (int)strcspn(id, "-"), id,
                     number);
    free(ids);
    return at;
}

START_TEST(one_entry)
{
    append(1, "100", "1000000");
    ck_assert_str_eq(strchr(story, ' '), " 0 0}");
    append(5, "100", "1000000");
    ck_assert_str_eq(strchr(story, ' '), " 4 0}");
    ck_assert_int_eq(server_command(server, "XLEN s"), 2);
    ck_assert_str_eq(ask("GET m", NULL), "8");
    ck_assert_str_eq(facts("60000"), "heard 0, last 8, first 1, 2 there, 0 before");
    append(5, "100", "1000000"); /* the answer was lost */
    ck_assert_str_eq(strchr(story, ' '), " 8 -1}");
    APPEND("8", "9", "b", "{\"seq\":9,\"data\":9");
    ck_assert_str_eq(strchr(story, ' '), " 8 0}");
    ck_assert_str_eq(facts("60000"), "heard 0, last 9, first 1, 3 there, 0 before");
}
END_TEST

START_TEST(read_from_any_place)
{
    for (int first = 1; first <= 9; first += EACH)
        append(first, "100", "1000000");
    READ("-", "1", "+", "100", "100000");
    ck_assert_str_eq(page(), "1@1 2@2 3@3 4@4 5@5 6@6 7@7 8@8 9@9 10@10 11@11 12@12 end");
    READ("-", "1", "+", "6", "100000");
    ck_assert_str_eq(page(), "1@1 2@2 3@3 4@4 5@5 6@6 more");
    READ(position(6, true), "1", "+", "3", "100000");
    ck_assert_str_eq(page(), "7@7 8@8 9@9 more");
    READ(position(6, false), "1", "+", "3", "1"); /* at least one */
    ck_assert_str_eq(page(), "6@6 more");
    READ(position(8, false), "1", at, "1", "100000");
    ck_assert_str_eq(page(), "8@8 more");
}
END_TEST

START_TEST(read_back)
{
    for (int first = 1; first <= 9; first += EACH)
        append(first, "100", "1000000");
    READ("+", "-1", "-", "100", "100000");
    ck_assert_str_eq(page(), "12@12 11@11 10@10 9@9 8@8 7@7 6@6 5@5 4@4 3@3 2@2 1@1 end");
    READ("+", "-1", "-", "3", "100000");
    ck_assert_str_eq(page(), "12@12 11@11 10@10 9@9 more");
    READ(position(7, false), "-1", "-", "100", "100000");
    ck_assert_str_eq(page(), "7@7 6@6 5@5 4@4 3@3 2@2 1@1 end");
    READ(position(7, true), "-1", "-", "1", "100000");
    ck_assert_str_eq(page(), "6@6 5@5 more");
    READ("1700000000000-0", "-1", "-", "1", "100000"); /* before all of them */
    ck_assert_str_eq(page(), "end");
    READ("+", "-1", position(7, false), "100", "100000");
    ck_assert_str_eq(page(), "12@12 11@11 10@10 9@9 8@8 7@7 end");
}
END_TEST

/* ---- what may be there ---- */

static int events_there(void)
{
    int first, last;
    ck_assert_int_eq(sscanf(facts("60000"), "heard 0, last %d, first %d", &last, &first), 2);
    return last - first + 1;
}

/* A part of the limit is its thirty-second, and Redis lets go of whole nodes. */
START_TEST(trims_by_events)
{
    enum { MOST = 320, SLACK = MOST / 32 + 10 * EACH };
    server_command(server, "CONFIG SET stream-node-max-entries 10");
    for (int first = 1; first <= 3 * MOST; first += EACH) {
        append(first, "320", "100000000");
        if (first > 2 * MOST && first % 16 == 1) {
            ck_assert_int_le(events_there(), MOST + SLACK);
            ck_assert_int_ge(events_there(), MOST - SLACK);
        }
    }
    char before[60];
    int last, start, there, begun;
    ck_assert_int_eq(sscanf(facts("60000"), "heard 0, last %d, first %d, %d there, %d before",
                            &last, &start, &there, &begun),
                     4);
    ck_assert_int_eq(there, (last - start + 1) / EACH);
    ck_assert_int_eq(begun, 0); /* they were trimmed, not deleted with their stream */
    snprintf(before, sizeof before, "-%d", start - 1);
    ck_assert_str_eq(strchr(gone, '-'), before);
}
END_TEST

/* The limit trims only the copied events, until the group's hold is gone. */
START_TEST(keeps_bundles_that_a_group_has_yet_to_copy)
{
    enum { MOST = 64, COPIED = MOST / 2, EVENTS = 3 * MOST };
    server_command(server, "CONFIG SET stream-node-max-entries 1");
    FENCE("3600000");
    int first = 1;
    for (; first <= COPIED; first += EACH)
        append(first, EVB_NUMBER(MOST), "100000000");
    run(EVB_SCRIPT_HOLD, "3", "s", "t", "l", "group g:a", ask("HGET t last", NULL), "", "0", "",
        NULL);
    server_command(server, "HSET t owed %s", "0 0");

    for (; first <= EVENTS; first += EACH)
        append(first, EVB_NUMBER(MOST), "100000000");
    ck_assert_int_eq(server_command(server, "XLEN s"), (EVENTS - COPIED) / EACH);

    server_command(server, "HDEL t %s", "hold group g:a");
    server_command(server, "HSET t owed %s", "0 0");
    append(first, EVB_NUMBER(MOST), "100000000");
    ck_assert_int_eq(server_command(server, "XLEN s"), MOST / EACH);
}
END_TEST

START_TEST(trims_more_than_one_xtrim_removes_by_default)
{
    /* By default, XTRIM ~ removes at most 100 times this many entries. */
    server_command(server, "CONFIG SET stream-node-max-entries 1");
    int first = 1;
    for (; first <= 250 * EACH; first += EACH)
        if (_i)
            append(first, "3200", "100000000");
        else
            run(EVB_SCRIPT_APPEND, "5", "s", "t", "m", "l", "g", "0", EVB_NUMBER(first), "0",
                "60000", "3200", "100000000", "a", "{", NULL);
    /* Sixteen more events under a lower limit: one trim without bundles. */
    for (int i = 0; i < (_i ? 1 : 16); i++, first += EACH)
        if (_i)
            append(first, "32", "100000000");
        else
            run(EVB_SCRIPT_APPEND, "5", "s", "t", "m", "l", "g", "0", EVB_NUMBER(first), "0",
                "60000", "32", "100000000", "a", "{", NULL);
    ck_assert_int_le(server_command(server, "XLEN s"), 32 + 16);
}
END_TEST

START_TEST(trims_by_bytes)
{
    long long peak = 0;
    server_command(server, "CONFIG SET stream-node-max-entries 10");
    for (int first = 1; first <= 4000; first += EACH) {
        append(first, "1000000", "65536");
        long long bytes = server_command(server, "MEMORY USAGE s");
        peak = bytes > peak ? bytes : peak;
    }
    printf("figure: bundles: at most %lld of 65536 bytes, %d events\n", peak, events_there());
    ck_assert_int_gt(peak, 65536 * 6 / 10);
    ck_assert_int_le(peak, 65536 * 5 / 4);
}
END_TEST

/* Numbers go on, and the stream that is there is another one. */
START_TEST(deleted)
{
    append(1, "100", "1000000");
    server_command(server, "DEL s");
    append(5, "100", "1000000");
    append(9, "100", "1000000");
    ck_assert_str_eq(facts("60000"), "heard 0, last 12, first 5, 2 there, 4 before");
}
END_TEST

/* Events up to number 400, of which the first four are a bundle that is trimmed by the end. */
static void trim_a_bundle(void)
{
    char first[12];
    server_command(server, "CONFIG SET stream-node-max-entries 10");
    append(1, "100", "1000000");
    for (int i = 5; i <= 400; i++) {
        snprintf(first, sizeof first, "%d", i);
        APPEND("0", first, "a", "{");
    }
}

/* From the last bundle's end on, entries are counted as before. */
START_TEST(switched_off)
{
    trim_a_bundle();
    ck_assert_str_eq(ask("HGET t bundled", NULL), "3");
    ck_assert_int_le(server_command(server, "XLEN s"), 126);
    ck_assert_int_ge(server_command(server, "XLEN s"), 100);
    ck_assert_int_eq(events_there(), (int)server_command(server, "XLEN s"));
}
END_TEST

/* No events came before this stream, so a gap has the cause "trimmed" and not "evicted". */
START_TEST(trimmed_bundle_is_no_deletion)
{
    trim_a_bundle();
    if (_i)
        append(401, "100", "1000000");
    ck_assert_str_eq(strrchr(facts("60000"), ','), ", 0 before");
}
END_TEST

START_TEST(deleted_after_a_trimmed_bundle)
{
    trim_a_bundle();
    server_command(server, "DEL s");
    APPEND("0", "401", "a", "{");
    ck_assert_str_eq(facts("60000"), "heard 0, last 401, first 401, 1 there, 400 before");
}
END_TEST

/* Subscribers have seen the bundle's positions, so no later event may get one of them. */
START_TEST(positions_of_a_bundle_that_was_not_stored_stay_spent)
{
    server_command(server, "SET s no-stream");
    run(EVB_SCRIPT_APPEND, "5", "s", "t", "m", "l", "g", "0", "1", "0", "60000", "100", "100000",
        "a", "{", "a", "{", "1 coalesced 5", "2", NULL);
    ck_assert_ptr_nonnull(strstr(story, " 0 KEEP WRONGTYPE"));
    ck_assert_str_eq(strchr(ask("HGET t %s", "last"), '-'), "-5");
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("script_bundle");
    TCase *tc = tcase_create("script_bundle");
    tcase_add_checked_fixture(tc, setup, teardown);
    suite_set_timeout(tc, 60);
    tcase_add_test(tc, one_entry);
    tcase_add_test(tc, read_from_any_place);
    tcase_add_test(tc, read_back);
    tcase_add_test(tc, trims_by_events);
    tcase_add_test(tc, keeps_bundles_that_a_group_has_yet_to_copy);
    tcase_add_loop_test(tc, trims_more_than_one_xtrim_removes_by_default, 0, 2);
    tcase_add_test(tc, trims_by_bytes);
    tcase_add_test(tc, deleted);
    tcase_add_test(tc, switched_off);
    tcase_add_loop_test(tc, trimmed_bundle_is_no_deletion, 0, 2);
    tcase_add_test(tc, deleted_after_a_trimmed_bundle);
    tcase_add_test(tc, positions_of_a_bundle_that_was_not_stored_stay_spent);
    suite_add_tcase(suite, tc);
    return suite_run(suite, argc, argv);
}
