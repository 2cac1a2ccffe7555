/* test_ring.c - the outbox file against a model, and with damage, foreign files and a full disk. */
#include "harness/must.h"
#include "fixtures/ring.h"
#include "harness/suite.h"
#include <signal.h>
#include <sys/resource.h>

enum { ROOM = 16384, HEAD = EVB_RING_START, SIZE = 256, OVERHEAD = 56 + 1, MODEL_MAX = 8192 };

static struct evb_ring ring;

static int try_open(uint64_t room)
{
    int error = evb_ring_open(&ring, path, true);
    error = error ? error : evb_ring_read(&ring, room);
    return error ? error : evb_ring_repair(&ring, room, &test_log);
}

static void open_ring(uint64_t room)
{
    must(try_open(room) == 0);
}

static void checkpoint(void)
{
    bool truncated;
    ck_assert_int_ge(evb_ring_checkpoint(&ring, &truncated), 0);
    ck_assert(!truncated);
}

/* The envelope of a record that takes exactly `size` bytes; it depends on `seq`. */
static struct evb_text envelope_of(uint64_t seq, size_t size)
{
    static char text[1 << 20];
    size_t length = size - OVERHEAD - seq % 8;
    memset(text, 'a' + (int)(seq % 26), length);
    memcpy(text, ENVELOPE_START, sizeof ENVELOPE_START - 1);
    text[length - 1] = '}';
    return (struct evb_text){text, (uint32_t)length};
}

static struct evb_slot *add(uint64_t seq, size_t size)
{
    struct evb_slot *slot = NULL;
    struct evb_record record = {
        .seq = seq, .channel = {"c", 1}, .envelope = envelope_of(seq, size)};
    return evb_ring_add(&ring, &record, &slot) == 0 ? slot : NULL;
}

static void leave(int count)
{
    open_ring(ROOM);
    for (int seq = 1; seq <= count; seq++)
        ck_assert_ptr_nonnull(add((uint64_t)seq, SIZE));
    checkpoint();
    evb_ring_close(&ring);
}

static void expect_pending(uint64_t count)
{
    open_ring(ROOM);
    ck_assert_uint_eq(evb_ring_pending(&ring), count);
    evb_ring_close(&ring);
}

static char version_in_file(void)
{
    char version;
    file_get(path, &version, 1, 16);
    return version;
}

/* ---- the model: pending records, oldest first ---- */

static struct entry {
    uint64_t seq, place;
    size_t size;
    struct evb_slot *slot;
} model[MODEL_MAX];
static size_t model_count, compared;

static int compare_with_model(const struct evb_record *record, struct evb_slot *slot, void *user)
{
    struct entry *entry = &model[compared++];
    struct evb_text envelope = envelope_of(entry->seq, entry->size);
    (void)user;
    entry->slot = slot;
    return compared > model_count || record->seq != entry->seq ||
           record->envelope.length != envelope.length ||
           memcmp(record->envelope.ptr, envelope.ptr, envelope.length) != 0;
}

static int by_offset(const void *a, const void *b)
{
    const struct entry *x = a, *y = b;
    return x->place < y->place ? -1 : 1;
}

static uint64_t largest_hole(uint64_t room)
{
    static struct entry sorted[MODEL_MAX];
    uint64_t at = 0, largest = 0;
    for (size_t i = 0; i < model_count; i++)
        sorted[i] = (struct entry){.place = model[i].place % room, .size = model[i].size};
    qsort(sorted, model_count, sizeof *sorted, by_offset);
    for (size_t i = 0; i <= model_count; i++) {
        uint64_t end = i < model_count ? sorted[i].place : room;
        if (end < at)
            ck_abort_msg("two records overlap");
        largest = end - at > largest ? end - at : largest;
        at = i < model_count ? end + sorted[i].size : end;
    }
    return largest;
}

static void model_add(uint64_t room, uint64_t seq, size_t size)
{
    struct evb_slot *slot = add(seq, size);
    if (slot)
        model[model_count++] = (struct entry){seq, slot->place, size, slot};
    else if (evbus_last_code() != EVBUS_EFULL || largest_hole(room) >= size)
        ck_abort_msg("%zu bytes fit: %s", size, evbus_last_error());
}

static void model_done(size_t index)
{
    if (evb_ring_done(model[index].slot) != 0)
        ck_abort_msg("%s", evbus_last_error());
    memmove(model + index, model + index + 1, (--model_count - index) * sizeof *model);
}

/* Without a checkpoint it is as if the process was killed. */
static void model_restart(uint64_t room, bool clean)
{
    bool old = model_count && model[0].place + room < ring.tail;
    if (clean)
        checkpoint();
    if (clean || old)
        ck_assert_int_eq(version_in_file(), old ? '2' : '1');
    evb_ring_close(&ring);
    open_ring(room);
    compared = 0;
    ck_assert_int_eq(evb_ring_each(&ring, compare_with_model, NULL), 0);
    ck_assert_uint_eq(compared, model_count);
    ck_assert_str_eq(logged, "");
}

/* Exactly the pending records come back, in order and without a warning, and the ring is full only
 * if no free space is large enough. */
START_TEST(ring_matches_model)
{
    static const uint64_t rooms[] = {HEAD, 3 * HEAD, 16 * HEAD, 100 * HEAD};
    const uint64_t room = rooms[_i];
    unsigned seed = suite_seed("test_ring");
    uint64_t seq = 0;
    open_ring(room);
    for (int phase = 0; phase < suite_scaled(150); phase++) {
        int adds = 20 + rand_r(&seed) % 60, disorder = rand_r(&seed) % 3 * 20;
        size_t stuck = rand_r(&seed) % 2 ? 0 : (size_t)rand_r(&seed) % 4;
        size_t sizes = rand_r(&seed) % 2 ? 4 : room / 64 / (size_t)(1 + rand_r(&seed) % 16);
        for (int step = rand_r(&seed) % 400; step > 0; step--) {
            size_t pick = (size_t)rand_r(&seed);
            if (rand_r(&seed) % 100 < adds)
                model_add(room, ++seq, 128 + 64 * (pick % sizes));
            else if (model_count > stuck)
                model_done(stuck +
                           (rand_r(&seed) % 100 < disorder ? pick % (model_count - stuck) : 0));
        }
        if (rand_r(&seed) % 2)
            model_restart(room, rand_r(&seed) % 2);
    }
    evb_ring_close(&ring);
}
END_TEST

/* Whatever the laps of its records, and also if the old size divides the new one. */
START_TEST(ring_grows_with_pending_records)
{
    unsigned seed = suite_seed("test_ring");
    uint64_t seq = 0;
    for (int round = 0; round < 60; round++) {
        const uint64_t room = ROOM + HEAD * (uint64_t)(1 + round % 12);
        unlink(path);
        model_count = 0;
        open_ring(ROOM);
        for (int step = rand_r(&seed) % 600; step >= 0; step--) {
            if (model_count > 1 && rand_r(&seed) % 100 < 50 + round)
                model_done((size_t)round % 2);
            model_add(ROOM, ++seq, 128 + 64 * ((size_t)rand_r(&seed) % 4));
        }
        evb_ring_close(&ring);
        open_ring(room);
        ck_assert_uint_ge(ring.header.room, room);
        ck_assert_int_eq(version_in_file(), '1');
        for (int again = 0; again < 2; again++) {
            compared = 0;
            ck_assert_int_eq(evb_ring_each(&ring, compare_with_model, NULL), 0);
            ck_assert_uint_eq(compared, model_count);
            for (struct evb_slot *slot; (slot = add(++seq, SIZE));)
                model[model_count++] = (struct entry){seq, slot->place, SIZE, slot};
            ck_assert_uint_gt(ring.pending_bytes + UINT64_C(2) * SIZE, room);
            evb_ring_close(&ring);
            open_ring(room);
        }
        evb_ring_close(&ring);
        ck_assert_str_eq(logged, "");
    }
}
END_TEST

START_TEST(capacity_does_not_depend_on_earlier_events)
{
    const uint64_t room = 1 << 20;
    uint64_t seq = 0;
    open_ring(room);
    for (int i = 0; i < 250 + 450 * _i; i++)
        ck_assert_int_eq(evb_ring_done(add(++seq, SIZE)), 0);
    while (add(++seq, SIZE))
        continue;
    ck_assert_ptr_nonnull(strstr(evbus_last_error(), "outbox.bytes"));
    ck_assert_uint_eq(evb_ring_pending(&ring), room / SIZE);
    evb_ring_close(&ring);
}
END_TEST

/* ---- damage ---- */

static int note_number(const struct evb_record *record, struct evb_slot *slot, void *numbers)
{
    (void)slot;
    *(int *)numbers = *(int *)numbers * 10 + (int)record->seq;
    return 0;
}

/* The second record is intact or reported, unless the damage says that it is done. */
START_TEST(one_damaged_byte_loses_one_record)
{
    static char good[HEAD + ROOM];
    leave(3);
    file_get(path, good, sizeof good, 0);
    for (int at = HEAD + SIZE; at < HEAD + 2 * SIZE; at++) {
        int numbers = 0;
        file_put(path, &(char){(char)(good[at] ^ 1 << at % 8)}, 1, at);
        open_ring(ROOM);
        evb_ring_each(&ring, note_number, &numbers);
        evb_ring_close(&ring);
        ck_assert_msg(numbers == 13 || numbers == 123, "byte %d: %d", at, numbers);
        if (numbers == 13)
            expect_logged("about 1 event is damaged");
        file_put(path, good, sizeof good, 0);
    }
}
END_TEST

/* The first, a middle or the last page of 48 records. */
START_TEST(blank_page_is_counted_once)
{
    static const char zeros[HEAD];
    leave(48);
    file_put(path, zeros, HEAD, HEAD + _i * HEAD);
    expect_pending(32);
    expect_logged("about 16 events are damaged");
    expect_pending(32);
    ck_assert_str_eq(logged, "");
}
END_TEST

/* After a power failure a page may still have what it had a lap earlier. */
START_TEST(stale_page_is_counted)
{
    char page[HEAD];
    uint64_t seq = 0;
    open_ring(ROOM);
    while (seq < ROOM / SIZE)
        ck_assert_int_eq(evb_ring_done(add(++seq, SIZE)), 0);
    file_get(path, page, HEAD, 2 * HEAD);
    for (int i = 0; i < 48; i++)
        ck_assert_ptr_nonnull(add(++seq, SIZE));
    evb_ring_close(&ring);
    file_put(path, page, HEAD, 2 * HEAD);
    expect_pending(32);
    expect_logged("about 16 events are damaged");
}
END_TEST

START_TEST(lost_header_loses_no_event)
{
    static const char zeros[HEAD];
    leave(5);
    file_put(path, zeros, HEAD, 0);
    open_ring(_i ? 2 * ROOM : ROOM);
    evb_ring_close(&ring);
    expect_pending(5);
}
END_TEST

START_TEST(truncated_file_keeps_what_it_has)
{
    static const struct {
        off_t length;
        uint64_t left;
        const char *words;
    } rows[] = {{100, 0, "about 20 events"},
                {HEAD, 0, "about 20 events"},
                {HEAD + 5 * SIZE + 100, 5, "about 15 events"},
                {HEAD + 20 * SIZE, 20, "truncated"}};
    leave(20);
    ck_assert_int_eq(truncate(path, rows[_i].length), 0);
    expect_pending(rows[_i].left);
    expect_logged(rows[_i].words);
    ck_assert_int_eq(file_facts(path).st_size, HEAD + ROOM);
    expect_pending(rows[_i].left);
    ck_assert_str_eq(logged, "");
}
END_TEST

START_TEST(sparse_file_is_allocated)
{
    leave(1);
    ck_assert_int_eq(truncate(path, 2 * HEAD), 0);
    ck_assert_int_eq(truncate(path, HEAD + ROOM), 0);
    expect_pending(1);
    ck_assert_int_ge(file_facts(path).st_blocks * 512, HEAD + ROOM);
}
END_TEST

/* A limit on the file's size stands in for a full disk. */
START_TEST(failed_write_is_an_error_and_loses_nothing)
{
    struct rlimit usual, small;
    uint64_t seq = 0;
    open_ring(ROOM);
    signal(SIGXFSZ, SIG_IGN);
    getrlimit(RLIMIT_FSIZE, &usual);
    small = (struct rlimit){HEAD + 3 * SIZE + 100, usual.rlim_max};
    setrlimit(RLIMIT_FSIZE, &small);
    while (add(seq + 1, SIZE))
        seq++;
    setrlimit(RLIMIT_FSIZE, &usual); /* before Check writes to its own file */
    ck_assert_uint_eq(seq, 3);
    ck_assert_ptr_nonnull(strstr(evbus_last_error(), "cannot write"));
    ck_assert_ptr_nonnull(add(4, SIZE));
    evb_ring_close(&ring);
    expect_pending(4);
    ck_assert_str_eq(logged, "");
}
END_TEST

START_TEST(ring_that_cannot_grow_keeps_its_records)
{
    struct rlimit usual;
    leave(3);
    signal(SIGXFSZ, SIG_IGN);
    getrlimit(RLIMIT_FSIZE, &usual);
    setrlimit(RLIMIT_FSIZE, &(struct rlimit){HEAD + ROOM + SIZE, usual.rlim_max});
    int error = try_open(2 * ROOM);
    setrlimit(RLIMIT_FSIZE, &usual);
    ck_assert_int_eq(error, 0);
    expect_logged("keeps its size");
    evb_ring_close(&ring);
    ck_assert_int_eq(file_facts(path).st_size, HEAD + ROOM);
    expect_pending(3);
}
END_TEST

/* The checksum is right, but the body is too short for a time, a key and an id. */
START_TEST(short_scheduled_record_is_damaged)
{
    char bytes[SIZE];
    leave(1);
    file_get(path, bytes, SIZE, HEAD);
    memcpy(bytes + 48, (uint32_t[]){(uint32_t)_i * 3, 2}, 8); /* the body's length, the flags */
    memcpy(bytes + OVERHEAD, &(int64_t){1}, 8);
    evb_record_seal(bytes);
    file_put(path, bytes, SIZE, HEAD);
    expect_pending(0);
    expect_logged("about 1 event is damaged");
}
END_TEST

/* ---- other files ---- */

static const struct {
    size_t zeros;
    const char *text;
    size_t length;
    const char *why;
} foreign[] = {
    {0, "Dear diary,\n", 12, "another program's"},
    {32, "precious", 41, "another program's"},
    {HEAD, "precious", HEAD + 9, "another program's"},
    {2 * HEAD, "precious", HEAD + ROOM, "another program's"},
    {0, "", 100, "another program's"},
    {0, "", 2 * HEAD, "another program's"},
    {0, "libevbus outbox 3\n and more", 100, "newer version"},
    {0, "libevbus outbox 10\n and more", 100, "newer version"},
    {0, "libevbus outbox 1\n", 35, "cut off"},
};

START_TEST(foreign_file_is_untouched)
{
    static char bytes[HEAD + ROOM], back[HEAD + ROOM];
    size_t length = foreign[_i].length;
    memcpy(bytes + foreign[_i].zeros, foreign[_i].text, strlen(foreign[_i].text));
    file_put(path, bytes, length, 0);
    ck_assert_int_eq(chmod(path, 0644), 0);
    ck_assert_int_eq(try_open(ROOM), EVBUS_EINVAL);
    ck_assert_msg(strstr(evbus_last_error(), foreign[_i].why), "%s", evbus_last_error());
    ck_assert_ptr_nonnull(strstr(evbus_last_error(), path));
    evb_ring_close(&ring);
    file_get(path, back, length, 0);
    ck_assert_mem_eq(back, bytes, length);
    ck_assert_int_eq(file_facts(path).st_size, length);
    ck_assert_int_eq(file_facts(path).st_mode & 0777, 0644);
}
END_TEST

/* An empty one, a blank one of the right size, and one with events. */
START_TEST(existing_file_becomes_private)
{
    file_put(path, "", 0, 0);
    if (_i == 1)
        ck_assert_int_eq(truncate(path, HEAD + ROOM), 0);
    if (_i == 2)
        leave(1);
    ck_assert_int_eq(chmod(path, 0644), 0);
    expect_pending(_i == 2);
    ck_assert_int_eq(file_facts(path).st_mode & 0777, 0600);
    ck_assert_str_eq(logged, "");
}
END_TEST

START_TEST(one_bus_at_a_time)
{
    struct evb_ring second;
    open_ring(ROOM);
    ck_assert_int_eq(evb_ring_open(&second, path, true), 0);
    ck_assert_int_eq(evb_ring_read(&second, ROOM), EVBUS_EINVAL);
    ck_assert_ptr_nonnull(strstr(evbus_last_error(), "another bus is using it"));
    evb_ring_close(&second);
    evb_ring_close(&ring);
}
END_TEST

static int finish(const struct evb_record *record, struct evb_slot *slot, void *user)
{
    (void)record;
    (void)user;
    return evb_ring_done(slot);
}

START_TEST(ring_shrinks_when_empty)
{
    leave(1);
    open_ring(ROOM / 2);
    ck_assert_int_eq(file_facts(path).st_size, HEAD + ROOM);
    ck_assert_int_eq(evb_ring_each(&ring, finish, NULL), 0);
    evb_ring_close(&ring);
    open_ring(ROOM / 2);
    ck_assert_int_eq(file_facts(path).st_size, HEAD + ROOM / 2);
    ck_assert_int_ge(file_facts(path).st_blocks * 512, HEAD + ROOM / 2);
    evb_ring_close(&ring);
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("ring");
    TCase *tests = cases_with_folder(suite, "ring");
    tcase_add_loop_test(tests, ring_matches_model, 0, 4);
    tcase_add_loop_test(tests, capacity_does_not_depend_on_earlier_events, 0, 4);
    tcase_add_test(tests, one_damaged_byte_loses_one_record);
    tcase_add_loop_test(tests, blank_page_is_counted_once, 0, 3);
    tcase_add_test(tests, stale_page_is_counted);
    tcase_add_loop_test(tests, lost_header_loses_no_event, 0, 2);
    tcase_add_loop_test(tests, truncated_file_keeps_what_it_has, 0, 4);
    tcase_add_test(tests, sparse_file_is_allocated);
    tcase_add_test(tests, failed_write_is_an_error_and_loses_nothing);
    tcase_add_loop_test(tests, short_scheduled_record_is_damaged, 0, 6);
    tcase_add_loop_test(tests, foreign_file_is_untouched, 0, (int)EVB_COUNT(foreign));
    tcase_add_loop_test(tests, existing_file_becomes_private, 0, 3);
    tcase_add_test(tests, one_bus_at_a_time);
    tcase_add_test(tests, ring_grows_with_pending_records);
    tcase_add_test(tests, ring_that_cannot_grow_keeps_its_records);
    tcase_add_test(tests, ring_shrinks_when_empty);
    return suite_run(suite, argc, argv);
}
