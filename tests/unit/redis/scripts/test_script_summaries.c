/* test_script_summaries.c - filtered reads skip what earlier reads have summarized, and still
 * return what a plain scan returns. The test keeps its own copy of the history, and scans that. */
#include "base/list.h"
#include "event/match.h"
#include "fixtures/script.h"
#include "harness/commandstats.h"

#define PREFIX     "events:"
/* These two types have the same digest. */
#define TWIN       "user.0000000000000000000003b2"
#define OTHER_TWIN "user.0000000000000000000005bc"

enum { MOST_ENTRIES = 40000, BLOCK = 256, EVENT_BYTES = 200, PAGE_BYTES = 1 << 20, STEPS = 150 };
enum { SHORT_ID = 6, LONG_ID = 64, TYPE_BYTES = 72 };

struct position {
    long long ms, n;
};

struct entry {
    struct position at;
    int count; /* above 1 for a coalesced entry */
    char type[TYPE_BYTES];
};

static struct history {
    struct entry entries[MOST_ENTRIES];
    int length;
    struct position last;
} history, replica;

static int id_length, event_bytes; /* of the entries that are added next */

struct read {
    bool back, inclusive;
    struct position start, till; /* a time of 0: no limit */
    char patterns[1000];
    int most, bytes;
    const char *role;
};

/* A returned event, or consecutive entries that a forward read has left out. */
struct row {
    struct position first, last;
    bool is_left_out;
};

static struct rows {
    struct row rows[MOST_ENTRIES];
    int count;
} expected, returned;

static bool is_before(struct position a, struct position b)
{
    return a.ms < b.ms || (a.ms == b.ms && a.n < b.n);
}

/* The text is valid for four calls. */
static const char *text_of(struct position at)
{
    static char texts[4][48];
    static unsigned next;
    char *text = texts[next++ % 4];
    snprintf(text, sizeof texts[0], "%lld-%lld", at.ms, at.n);
    return text;
}

static struct position position_in(const char *text)
{
    struct position at;
    ck_assert_msg(sscanf(text, "%lld-%lld", &at.ms, &at.n) == 2, "no position: %s", text);
    return at;
}

/* ---- the history ---- */

static void begin(void)
{
    setup();
    id_length = SHORT_ID;
    event_bytes = EVENT_BYTES;
    history.length = replica.length = 0;
    history.last = replica.last = (struct position){atoll(ask("TIME%s", "")) * 1000, 0};
}

static void add_entry(const char *type, int count)
{
    ck_assert_int_lt(history.length, MOST_ENTRIES);
    struct entry *entry = &history.entries[history.length++];
    history.last.n += count;
    *entry = (struct entry){.at = history.last, .count = count};
    snprintf(entry->type, sizeof entry->type, "%s", type);
}

/* Sends the entries from this index on to Redis. */
static void store_from(int index)
{
    static const char script[] =
        "local event = string.rep('x', ARGV[2])\n"
        "for id, count, channel in string.gmatch(ARGV[1], '(%S+) (%d+) ([^,]+),') do\n"
        "  local more = count == '1' and {} or {'k', count}\n"
        "  redis.call('XADD', KEYS[1], id, 'c', channel, 'e', event, unpack(more))\n"
        "end\n"
        "return redis.call('HSET', KEYS[2], 'last', ARGV[3])";
    struct evb_buf list;
    evb_buf_init(&list);
    for (const struct entry *entry = &history.entries[index];
         entry < &history.entries[history.length]; entry++) {
        char line[160];
        int length = snprintf(line, sizeof line, "%s %d " PREFIX "%s,", text_of(entry->at),
                              entry->count, entry->type);
        evb_buf_add(&list, line, (size_t)length);
    }
    ck_assert_msg(server_command(server, "EVAL %s 2 s t %b %d %s", script, list.data, list.length,
                                 event_bytes, text_of(history.last)) >= 0,
                  "%s", server_error());
    evb_buf_fini(&list);
}

/* The entry in the middle has the type "rare". The others take turns among so many types. */
static void fill(int count, int types)
{
    int index = history.length;
    for (int i = 0; i < count; i++) {
        char type[TYPE_BYTES];
        snprintf(type, sizeof type, "user.%0*d", id_length, i % types);
        history.last.ms += i % 3 == 0;
        add_entry(i == count / 2 ? "rare" : type, 1);
    }
    store_from(index);
}

static void forget_entries(int index, int count)
{
    history.length -= count;
    memmove(&history.entries[index], &history.entries[index + count],
            (size_t)(history.length - index) * sizeof(struct entry));
}

static void delete_entry(int index)
{
    ck_assert_int_eq(server_command(server, "XDEL s %s", text_of(history.entries[index].at)), 1);
    forget_entries(index, 1);
}

static void trim(int count)
{
    ck_assert_int_eq(server_command(server, "XTRIM s MAXLEN %d", history.length - count), count);
    forget_entries(0, count);
}

static long long count_summaries(void)
{
    return server_command(
        server, "EVAL %s 1 t",
        "return select(2, string.gsub(table.concat(redis.call('HKEYS', KEYS[1])), 'types:', ''))");
}

static long long count_summaries_with_digests(void)
{
    return server_command(
        server, "EVAL %s 1 t",
        "return select(2, string.gsub(table.concat(redis.call('HVALS', KEYS[1])), '#', ''))");
}

/* ---- reading, with and without the script ---- */

static void add_row(struct rows *list, struct row row)
{
    struct row *previous = list->count ? &list->rows[list->count - 1] : NULL;
    if (previous && previous->is_left_out && row.is_left_out && previous->last.n + 1 == row.first.n)
        previous->last = row.last;
    else
        list->rows[list->count++] = row;
}

static bool is_wanted(const struct read *read, const struct entry *entry)
{
    const char *position = read->back ? "" : text_of(entry->at);
    for (const char *line = read->patterns; *line; line = strchr(line, '\n') + 1) {
        size_t length = strcspn(line, "\n");
        if ((length == strlen(position) && !strncmp(line, position, length)) ||
            evb_pattern_matches(line, length, entry->type, strlen(entry->type)))
            return true;
    }
    return false;
}

static bool is_in_range(const struct read *read, struct position at)
{
    if (read->back)
        return (!read->start.ms || !is_before(read->start, at)) && !is_before(at, read->till);
    return read->inclusive ? !is_before(at, read->start) : is_before(read->start, at);
}

static void scan(const struct read *read)
{
    expected.count = 0;
    for (int i = 0; i < history.length; i++) {
        const struct entry *entry = &history.entries[read->back ? history.length - 1 - i : i];
        struct position first = {entry->at.ms, entry->at.n - entry->count + 1};
        if (!is_in_range(read, entry->at))
            continue;
        if (is_wanted(read, entry) || (!read->back && read->inclusive && !expected.count))
            add_row(&expected, (struct row){entry->at, entry->at, false});
        else if (!read->back)
            add_row(&expected, (struct row){first, entry->at, true});
    }
}

/* Adds the rows of the last reply, and sets the next start as the library does. False: the end. */
static bool take_page(const struct read *read, char start[50])
{
    ck_assert_msg(*story == '{', "%s", story);
    char *rest = story + 1;
    const char *head[4];
    for (size_t i = 0; i < EVB_COUNT(head); i++)
        head[i] = strsep(&rest, " ");
    struct position reached = read->back ? position_in(head[2]) : (struct position){0, 0};
    while (rest) {
        struct position at = position_in(strsep(&rest, " "));
        bool is_left_out = !*strsep(&rest, " ");
        const char *envelope = strsep(&rest, " ");
        add_row(&returned, (struct row){is_left_out ? position_in(envelope) : at, at, is_left_out});
        if (!read->back || !reached.ms || is_before(at, reached))
            reached = at;
    }
    reached.n -= read->back;
    snprintf(start, 50, "%s%s", read->back ? "" : "(", text_of(reached));
    return strcmp(head[0], "end") != 0;
}

static void read_pages(const struct read *read)
{
    char start[50], till[50], most[16], bytes[16];
    snprintf(start, sizeof start, "%s%s", read->back || read->inclusive ? "" : "(",
             read->back && !read->start.ms ? "+" : text_of(read->start));
    snprintf(till, sizeof till, "%s", read->till.ms ? text_of(read->till) : read->back ? "-" : "+");
    snprintf(most, sizeof most, "%d", read->most);
    snprintf(bytes, sizeof bytes, "%d", read->bytes);
    returned.count = 0;
    do
        run(EVB_SCRIPT_READ, "2", "s", "t", start, read->back ? "-1" : "1", till, most, bytes,
            read->role, PREFIX, read->patterns, NULL);
    while (take_page(read, start));
}

static void compare_with_scan(const struct read *read)
{
    scan(read);
    read_pages(read);
    for (int i = 0; i < expected.count && i < returned.count; i++) {
        const struct row *a = &returned.rows[i], *b = &expected.rows[i];
        if (a->first.n != b->first.n || a->last.n != b->last.n || a->last.ms != b->last.ms ||
            a->is_left_out != b->is_left_out)
            ck_abort_msg("back %d, %s: row %d is %s to %s, not %s to %s", read->back,
                         read->patterns, i, text_of(a->first), text_of(a->last), text_of(b->first),
                         text_of(b->last));
    }
    ck_assert_msg(returned.count == expected.count, "back %d, %s: %d rows, not %d", read->back,
                  read->patterns, returned.count, expected.count);
}

static struct read rare_events(bool back)
{
    return (struct read){
        .back = back, .patterns = "rare\n", .most = 20, .bytes = PAGE_BYTES, .role = ""};
}

/* Returns how often the read asked for entries. */
static long long count_ranges(struct read read)
{
    server_command(server, "CONFIG RESETSTAT");
    compare_with_scan(&read);
    return server_calls(server, "xrange") + server_calls(server, "xrevrange");
}

/* ---- fixed histories ---- */

START_TEST(later_reads_skip_in_both_directions)
{
    fill(40 * BLOCK, 50);
    long long first = count_ranges(rare_events(_i));
    ck_assert_int_lt(count_ranges(rare_events(false)), first / 15);
    ck_assert_int_lt(count_ranges(rare_events(true)), first / 15);
}
END_TEST

/* A call covers less than a block, or ends in a block that has too many types for a part of it. */
START_TEST(summaries_of_successive_calls_join)
{
    struct read read = rare_events(_i % 2);
    read.bytes = _i < 2 ? 50000 : 300000;
    fill(40 * BLOCK, _i < 2 ? 3 : 100);
    long long first = count_ranges(read);
    ck_assert_int_lt(count_ranges(rare_events(read.back)), first / 15);
}
END_TEST

START_TEST(deleted_entry_stays_a_gap)
{
    fill(10 * BLOCK, 3);
    count_ranges(rare_events(false));
    delete_entry(2 * BLOCK + 100);
    count_ranges(rare_events(false));
    ck_assert_int_eq(returned.count, 4);
    count_ranges(rare_events(true));
}
END_TEST

/* Two entries have the same number, and a later one is missing, so the numbers still add up. */
START_TEST(irregular_numbers_are_not_skipped)
{
    fill(BLOCK + 100, 3);
    history.last = (struct position){history.last.ms + 1, history.last.n - 1};
    fill(1, 1);
    history.last.n++;
    fill(3 * BLOCK, 3);
    struct read read = rare_events(false);
    strcpy(read.patterns, "nobody\n");
    for (int i = 0; i < 2; i++) {
        compare_with_scan(&read);
        ck_assert_int_eq(returned.count, 3);
    }
}
END_TEST

/* Merged, the two would span a second block, and hide a position that a reader asks for. */
START_TEST(summary_of_another_block_is_replaced)
{
    struct read read = rare_events(false);
    fill(10 * BLOCK, 3);
    count_ranges(read);
    server_command(server, "HSET t types:0 %s", ask("HGET t %s", "types:1"));
    count_ranges(read);
    snprintf(read.patterns, sizeof read.patterns, "nobody\n%s\n",
             text_of(history.entries[BLOCK + 100].at));
    compare_with_scan(&read);
}
END_TEST

/* A bus with a shorter channel prefix has written the summaries, so they list other names. */
START_TEST(summary_for_another_prefix_is_ignored)
{
    id_length = _i ? LONG_ID : SHORT_ID;
    fill(10 * BLOCK, 100);
    run(EVB_SCRIPT_READ, "2", "s", "t", "(0-0", "1", "+", "20", "1048576", "", "even", "nobody\n",
        NULL);
    ck_assert_int_ge(count_summaries(), 9);
    count_ranges(rare_events(false));
}
END_TEST

START_TEST(summaries_take_at_most_three_percent)
{
    static const int types[] = {100, 115, 130, 160, 230, 256};
    fill(20 * BLOCK, types[_i]);
    FENCE("3600000");
    long long before = server_command(server, "MEMORY USAGE t SAMPLES 0");
    count_ranges(rare_events(false));
    count_ranges(rare_events(true));
    long long added = server_command(server, "MEMORY USAGE t SAMPLES 0") - before;
    ck_assert_int_le(added, server_command(server, "MEMORY USAGE s SAMPLES 0") * 3 / 100);
    if (_i == 0)
        ck_assert_int_ge(count_summaries(), 19);
}
END_TEST

START_TEST(heartbeat_removes_summaries_of_trimmed_entries)
{
    fill(10 * BLOCK, 3);
    count_ranges(rare_events(false));
    FENCE("3600000");
    ck_assert_int_eq(count_summaries(), 10);
    trim(6 * BLOCK + 10);
    FENCE("3600000");
    ck_assert_int_eq(count_summaries(), 4);
    trim(history.length);
    FENCE("3600000");
    ck_assert_int_eq(count_summaries(), 0);
    ck_assert_int_eq(server_command(server, "HEXISTS t summaries"), 0);
}
END_TEST

START_TEST(observers_skip_but_write_nothing)
{
    struct read as_observer = rare_events(_i);
    as_observer.role = "observer";
    fill(20 * BLOCK, 3);
    long long first = count_ranges(as_observer);
    ck_assert_int_eq(server_command(server, "HLEN t"), 1);
    count_ranges(rare_events(_i));
    ck_assert_int_lt(count_ranges(as_observer), first / 5);
}
END_TEST

START_TEST(refused_commands_only_cause_scanning)
{
    static const char *const refusals[] = {"ACL SETUSER default -hset",
                                           "ACL SETUSER default -xinfo",
                                           "ACL SETUSER default -xlen", "CONFIG SET maxmemory 1"};
    fill(5 * BLOCK, 3);
    count_ranges(rare_events(false));
    fill(3 * BLOCK, 3);
    id_length = LONG_ID;
    fill(3 * BLOCK, 5000);
    delete_entry(BLOCK + 100);
    ck_assert_int_eq(server_command(server, refusals[_i]), 0);
    for (int i = 0; i < 4; i++)
        count_ranges(rare_events(i % 2));
}
END_TEST

/* ---- long types ---- */

/* Calls that are shorter than a block, or end far from its boundary, must also complete it. */
START_TEST(later_reads_skip_long_types)
{
    static const int bytes[] = {PAGE_BYTES, 50000};
    struct read read = rare_events(_i % 2);
    read.bytes = bytes[_i / 2];
    id_length = LONG_ID;
    fill(40 * BLOCK, 5000);
    long long first = count_ranges(read);
    ck_assert_int_eq(count_summaries_with_digests(), 40);
    ck_assert_int_lt(count_ranges(rare_events(false)), first / 20);
    ck_assert_int_lt(count_ranges(rare_events(true)), first / 20);
}
END_TEST

START_TEST(block_that_begins_with_a_bundle_gets_digests)
{
    id_length = LONG_ID;
    fill(2 * BLOCK - 5, 5000);
    add_entry("user.1", 10);
    store_from(history.length - 1);
    fill(2 * BLOCK, 5000);
    count_ranges(rare_events(_i));
    ck_assert_int_eq(count_summaries_with_digests(), 4);
}
END_TEST

/* The types of a block's first part are too many for its small events, but not for the block. */
START_TEST(wildcards_skip_blocks_whose_types_fit)
{
    struct read read = rare_events(false);
    id_length = LONG_ID;
    fill(BLOCK - 1, 1);
    for (int part = 0; part < 20; part++) {
        read.start = history.last;
        event_bytes = part % 2 ? 3000 : EVENT_BYTES;
        fill(BLOCK / 2, part % 2 ? 1 : 100);
        strcpy(read.patterns, "nobody\n");
        compare_with_scan(&read);
        ck_assert_int_eq(count_summaries_with_digests(), 0);
    }
    read = rare_events(false);
    strcpy(read.patterns, "nobody.*\n");
    long long first = count_ranges(read);
    ck_assert_int_lt(count_ranges(read), first / 5);
}
END_TEST

START_TEST(colliding_digest_only_causes_scanning)
{
    struct read read = rare_events(_i);
    id_length = LONG_ID;
    fill(3 * BLOCK + 100, 5000);
    add_entry(TWIN, 1);
    store_from(history.length - 1);
    fill(3 * BLOCK, 5000);
    strcpy(read.patterns, "nobody\n");
    count_ranges(read);
    long long without_collision = count_ranges(read);
    strcpy(read.patterns, OTHER_TWIN "\n");
    ck_assert_int_gt(count_ranges(read), without_collision);
    strcpy(read.patterns, TWIN "\n");
    compare_with_scan(&read);
}
END_TEST

/* ---- random histories ---- */

enum numbering { CONSECUTIVE, COALESCED, IRREGULAR, NUMBERINGS };

static unsigned seed;

static int below(int limit)
{
    return rand_r(&seed) % limit;
}

#define ONE_OF(array) (array)[below((int)EVB_COUNT(array))]

/* Often one beside the boundary of a block. */
static int random_index(void)
{
    int index = below(history.length);
    for (bool seeks = below(2); seeks && index > 0; index--)
        if ((history.entries[index].at.n + 1) % BLOCK < 3 && below(2))
            break;
    return index;
}

static void append_randomly(enum numbering numbering, int count)
{
    static const char *const rare[] = {"rare",       "rarer", "job.7.failed", "use",
                                       "line\nrare", TWIN,    OTHER_TWIN};
    static const int bundles[] = {2, 7, 255, 256}, jumps[] = {1, 300, -1, -3, -300};
    int index = history.length, types = id_length == LONG_ID && below(4) ? 5000 : 8;
    for (int i = 0; i < count; i++) {
        char type[TYPE_BYTES];
        snprintf(type, sizeof type, "user.%0*d", id_length, below(types));
        history.last.ms += below(3) == 0;
        if (numbering == IRREGULAR && history.last.n > 300 && below(700) == 0)
            history.last = (struct position){history.last.ms + 1, history.last.n + ONE_OF(jumps)};
        bool is_at_boundary = (history.last.n + 2) % BLOCK < 3;
        add_entry(below(is_at_boundary ? 8 : 800) ? type : ONE_OF(rare),
                  numbering == COALESCED && below(200) == 0 ? ONE_OF(bundles) : 1);
    }
    store_from(index);
}

static void add_pattern(struct read *read, const char *pattern)
{
    size_t length = strlen(read->patterns);
    snprintf(read->patterns + length, sizeof read->patterns - length, "%s\n", pattern);
}

static void read_randomly(void)
{
    static const char *const patterns[] = {"rare",     "rarer",      "use",      "nobody",
                                           "job.>",    "*.*.failed", "user.*.x", "glob:*are",
                                           "glob:u?e", TWIN,         OTHER_TWIN};
    static const int most[] = {1, 3, 100}, bytes[] = {20000, 100000, PAGE_BYTES};
    struct read read = {.back = below(2), .role = below(5) ? "" : "observer"};
    read.most = ONE_OF(most);
    read.bytes = ONE_OF(bytes);
    if (below(2)) {
        read.start = history.entries[random_index()].at;
        read.inclusive = below(2);
    }
    if (read.back && below(3) == 0)
        read.till = history.entries[random_index()].at;
    for (int count = below(8) ? 1 + below(2) : 0; count > 0; count--)
        add_pattern(&read, ONE_OF(patterns));
    for (int count = read.back || below(3) ? 0 : 3; count > 0; count--)
        add_pattern(&read, text_of(history.entries[random_index()].at));
    for (int count = *read.patterns ? 0 : 20; count > 0; count--) {
        char pattern[16];
        snprintf(pattern, sizeof pattern, "job.%d.failed", count);
        add_pattern(&read, pattern);
    }
    compare_with_scan(&read);
}

/* After a failover, other events get the same positions. A restored stream keeps the state. */
static void roll_back(bool with_state)
{
    struct position last = history.last;
    history = replica;
    server_command(server, "DEL s");
    server_command(server, "COPY replica-s s");
    if (with_state) {
        server_command(server, "DEL t");
        server_command(server, "COPY replica-t t");
    } else {
        history.last.ms = (last.ms > replica.last.ms ? last.ms : replica.last.ms) + 1;
        server_command(server, "HDEL t oldest");
    }
}

static void change_randomly(enum numbering numbering)
{
    switch (below(10)) {
    case 0:
        trim(history.length / (2 + below(8)));
        break;
    case 1:
        if (numbering != IRREGULAR) /* a repeated number would hide it from a count */
            delete_entry(random_index());
        break;
    case 2:
        FENCE("3600000");
        break;
    case 3:
        server_command(server, "HSET t types:%lld %s", history.entries[random_index()].at.n / BLOCK,
                       below(2) ? "" : ask("HGET t %s", "types:1"));
        break;
    case 4:
    case 5:
        replica = history;
        server_command(server, "COPY s replica-s REPLACE");
        server_command(server, "COPY t replica-t REPLACE");
        break;
    case 6:
    case 7:
        roll_back(below(3));
        break;
    case 8:
        server_command(server, "DEL t");
        break;
    default:
        break;
    }
    append_randomly(numbering, history.length < 1500 ? 1500 : 1 + below(400));
}

START_TEST(random_reads_equal_a_plain_scan)
{
    seed = suite_seed("histories and reads") + (unsigned)_i;
    enum numbering numbering = _i % NUMBERINGS;
    id_length = _i < NUMBERINGS ? SHORT_ID : LONG_ID;
    append_randomly(numbering, 2000);
    for (int step = 0; step < STEPS; step++) {
        if (below(7) == 0)
            change_randomly(numbering);
        else
            read_randomly();
    }
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("script_summaries");
    TCase *tc = tcase_create("script_summaries");
    tcase_add_checked_fixture(tc, begin, teardown);
    suite_set_timeout(tc, 120);
    tcase_add_loop_test(tc, later_reads_skip_in_both_directions, 0, 2);
    tcase_add_loop_test(tc, summaries_of_successive_calls_join, 0, 4);
    tcase_add_test(tc, deleted_entry_stays_a_gap);
    tcase_add_test(tc, irregular_numbers_are_not_skipped);
    tcase_add_test(tc, summary_of_another_block_is_replaced);
    tcase_add_loop_test(tc, summary_for_another_prefix_is_ignored, 0, 2);
    tcase_add_loop_test(tc, summaries_take_at_most_three_percent, 0, 6);
    tcase_add_test(tc, heartbeat_removes_summaries_of_trimmed_entries);
    tcase_add_loop_test(tc, observers_skip_but_write_nothing, 0, 2);
    tcase_add_loop_test(tc, refused_commands_only_cause_scanning, 0, 4);
    tcase_add_loop_test(tc, later_reads_skip_long_types, 0, 4);
    tcase_add_loop_test(tc, block_that_begins_with_a_bundle_gets_digests, 0, 2);
    tcase_add_test(tc, wildcards_skip_blocks_whose_types_fit);
    tcase_add_loop_test(tc, colliding_digest_only_causes_scanning, 0, 2);
    tcase_add_loop_test(tc, random_reads_equal_a_plain_scan, 0, 2 * NUMBERINGS);
    suite_add_tcase(suite, tc);
    return suite_run(suite, argc, argv);
}
