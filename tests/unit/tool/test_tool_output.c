/* test_tool_output.c - whether a line in the tool's pipe counts as read, on Linux and on macOS. */
#include "../../../examples/tools/evbus/output.c" // NOLINT(bugprone-suspicious-include)
#include "harness/suite.h"

static bool is_linux;

bool portable_shrink_pipe(int)
{
    return is_linux;
}

void cli_error(const char *, ...)
{
}

int64_t cli_now_ms(void)
{
    return 0;
}

bool signals_poll(int, bool, int64_t)
{
    return false;
}

int signals_end(void)
{
    return 0;
}

/* macOS empties a pipe when its reader exits. */
START_TEST(empty_pipe_without_a_reader_counts_as_read_only_on_linux)
{
    int ends[2];
    is_linux = _i;
    ck_assert(pipe(ends) == 0 && dup2(ends[1], STDOUT_FILENO) == STDOUT_FILENO);
    ck_assert(output_await_reader(-1));

    close(ends[0]);
    ck_assert_int_eq(output_await_reader(-1), is_linux);
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("tool, output");
    suite_add_loop(suite, NULL, empty_pipe_without_a_reader_counts_as_read_only_on_linux, 20, 2);
    return suite_run(suite, argc, argv);
}
