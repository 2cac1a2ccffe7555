/* test_platform.c - the guarantees that are the same with and without PORTABLE=1. */
#include "base/platform_fd.h"
#include "fixtures/unit.h"
#include <poll.h>
#include <stdio.h>
#include <sys/un.h>

static short ready(int fd)
{
    struct pollfd entry = {.fd = fd, .events = POLLIN | POLLOUT};
    ck_assert_int_ge(poll(&entry, 1, 0), 0);
    return entry.revents;
}

static void expect_flags(int fd)
{
    ck_assert_int_eq(fcntl(fd, F_GETFD), FD_CLOEXEC);
    ck_assert(fcntl(fd, F_GETFL) & O_NONBLOCK);
}

START_TEST(finds_and_wipes_bytes)
{
    char text[] = "a=b=c";
    ck_assert_ptr_eq(evb_find_or_end(text, '='), text + 1);
    ck_assert_ptr_eq(evb_find_or_end(text, '?'), text + 5);
    ck_assert_ptr_eq(evb_find_last(text, '=', 5), text + 3);
    ck_assert_ptr_eq(evb_find_last(text, '=', 3), text + 1);
    ck_assert_ptr_eq(evb_find_last(text, 'a', 5), text);
    ck_assert_ptr_null(evb_find_last(text, '=', 1));
    evb_wipe(text + 1, 3);
    ck_assert_mem_eq(text, "a\0\0\0c", sizeof text);
}
END_TEST

START_TEST(random_bytes_fill_a_long_buffer)
{
    uint64_t words[125] = {0}; /* getentropy(3) gives at most 256 bytes */
    ck_assert(evb_platform_random(words, sizeof words));
    for (size_t i = 0; i < sizeof words / sizeof words[0]; i++)
        ck_assert_uint_ne(words[i], 0);
}
END_TEST

START_TEST(sockets_do_not_block_or_survive_exec)
{
    struct sockaddr_un name = {.sun_family = AF_UNIX};
    int pair[2], listener = evb_fd_socket(AF_UNIX), client = evb_fd_socket(AF_UNIX);
    char folder[] = "/tmp/evbus-platform-XXXXXX";
    ck_assert_ptr_nonnull(mkdtemp(folder));
    snprintf(name.sun_path, sizeof name.sun_path, "%s/listener", folder);
    ck_assert_int_eq(bind(listener, (struct sockaddr *)&name, sizeof name), 0);
    ck_assert_int_eq(listen(listener, 1), 0);
    ck_assert_int_eq(evb_fd_accept(listener), -1);
    ck_assert_int_eq(errno, EAGAIN);
    ck_assert_int_eq(connect(client, (struct sockaddr *)&name, sizeof name), 0);
    unlink(name.sun_path);
    rmdir(folder);
    ck_assert_int_eq(evb_fd_socket_pair(pair), 0);
    int all[] = {listener, client, evb_fd_accept(listener), pair[0], pair[1]};
    for (size_t i = 0; i < sizeof all / sizeof all[0]; i++) {
        expect_flags(all[i]);
        close(all[i]);
    }
}
END_TEST

START_TEST(one_drain_takes_any_number_of_wake_ups)
{
    int read_fd, write_fd;
    ck_assert_int_eq(evb_wake_open(&read_fd, &write_fd), 0);
    expect_flags(read_fd);
    expect_flags(write_fd);
    ck_assert(!evb_wake_drain(read_fd));
    for (int i = 0; i < 2000; i++) /* more than a socket holds */
        evb_wake_send(write_fd);
    ck_assert(ready(read_fd) & POLLIN);
    ck_assert(evb_wake_drain(read_fd));
    ck_assert(!(ready(read_fd) & POLLIN));
    evb_wake_close(read_fd, write_fd);
    ck_assert(ready(read_fd) == POLLNVAL && ready(write_fd) == POLLNVAL);
}
END_TEST

START_TEST(never_ready_is_neither_readable_nor_writable)
{
    int fd = evb_fd_never_ready();
    ck_assert_int_eq(fcntl(fd, F_GETFD), FD_CLOEXEC);
    ck_assert_int_eq(ready(fd), 0);
    close(fd);
}
END_TEST

START_TEST(counts_unacknowledged_bytes)
{
    int fds[2];
    ck_assert_int_eq(evb_fd_socket_pair(fds), 0);
    ck_assert_int_eq(evb_fd_unacknowledged(fds[0]), 0);
    ck_assert_int_eq(write(fds[0], "data", 4), 4);
    ck_assert_int_ge(evb_fd_unacknowledged(fds[0]), 4);

    close(fds[0]);
    close(fds[1]);
    ck_assert_int_eq(evb_fd_unacknowledged(fds[0]), -1);
}
END_TEST

static bool lacks_fallocate;

/* Replaces the C library's function with one that, like musl's, does not emulate the call. */
int posix_fallocate(int fd, off_t offset, off_t length)
{
    if (lacks_fallocate)
        return EOPNOTSUPP;
    return fallocate(fd, 0, offset, length) == 0 ? 0 : errno;
}

START_TEST(allocation_keeps_data_and_fills_holes)
{
    enum { MARK_AT = 200000, LENGTH = 300001 };
    char path[] = "/tmp/evbus-platform-XXXXXX", bytes[6];
    struct stat facts;
    int fd = mkstemp(path);
    unlink(path);
    lacks_fallocate = _i == 1;
    ck_assert_int_eq(pwrite(fd, "mark", 4, MARK_AT), 4);
    ck_assert_int_eq(evb_platform_allocate(fd, LENGTH), 0);
    ck_assert_int_eq(evb_platform_allocate(fd, 10), 0); /* never shortens */
    ck_assert_int_eq(fstat(fd, &facts), 0);
    ck_assert_int_eq(facts.st_size, LENGTH);
    ck_assert_int_ge(facts.st_blocks * 512, LENGTH);
    ck_assert_int_eq(pread(fd, bytes, sizeof bytes, MARK_AT - 1), sizeof bytes);
    ck_assert_mem_eq(bytes, "\0mark", sizeof bytes);
    close(fd);
    ck_assert_int_eq(evb_platform_allocate(fd, LENGTH), EBADF);
    ck_assert_int_eq(evb_platform_sync_data(fd), EBADF);
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("platform");
    TCase *tests = unit_case(suite, "platform");
    tcase_add_test(tests, finds_and_wipes_bytes);
    tcase_add_test(tests, random_bytes_fill_a_long_buffer);
    tcase_add_test(tests, sockets_do_not_block_or_survive_exec);
    tcase_add_test(tests, one_drain_takes_any_number_of_wake_ups);
    tcase_add_test(tests, never_ready_is_neither_readable_nor_writable);
    tcase_add_test(tests, counts_unacknowledged_bytes);
    tcase_add_loop_test(tests, allocation_keeps_data_and_fills_holes, 0, 2);
    return unit_run(suite);
}
