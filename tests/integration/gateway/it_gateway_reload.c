/* it_gateway_reload.c - reloading a large token file. */
#include "fixtures/gateway.h"

static const char *write_many_tokens(int count, const char *newest)
{
    const char *path = write_tokens("");
    FILE *file = fopen(path, "we");
    ck_assert_ptr_nonnull(file);
    for (int i = 0; i < count; i++)
        fprintf(file, "%016d read\n", i);
    fprintf(file, "%s admin\n", newest);
    ck_assert_int_eq(fclose(file), 0);
    return path;
}

static void reload(int times)
{
    static int number;
    char token[32];
    for (int i = 0; i < times; i++) {
        snprintf(token, sizeof token, "operator-number-%d", ++number);
        write_many_tokens(10000, token);
        program_signal(gateway, SIGHUP);
        ask_until(token, "/stats", "\"clients\"");
    }
}

static long resident_bytes(void)
{
    char path[64];
    long pages = 0;
    snprintf(path, sizeof path, "/proc/%d/statm", (int)gateway->pid);
    FILE *file = fopen(path, "re");
    ck_assert_ptr_nonnull(file);
    ck_assert_int_eq(fscanf(file, "%*s %ld", &pages), 1);
    fclose(file);
    return pages * sysconf(_SC_PAGESIZE);
}

/* Comparing each token with all others would take minutes. */
START_TEST(loads_200000_tokens)
{
    start("--tokens", write_many_tokens(200000, "operator-number-0"), NULL);
    answers(ask("0000000000123456", "/events", NULL), "200", "");
    ends_well();
}
END_TEST

/* Each file takes about 2 MB in memory. */
START_TEST(reloading_frees_the_old_tokens)
{
    if (suite_sanitized()) {
        suite_skip("sanitizers keep freed memory");
        return;
    }
    setenv("MALLOC_MMAP_THRESHOLD_", "131072", 1); /* or glibc keeps the buffer for the file */
    start("--tokens", write_many_tokens(0, "operator-number-0"), NULL);

    reload(2);
    long before = resident_bytes();
    reload(8);
    ck_assert_int_lt(resident_bytes() - before, 8 << 20);
    answers(ask("operator-number-0", "/stats", NULL), "401", "not known");
    ends_well();
}
END_TEST

int main(int argc, char **argv)
{
    if (skip_without_gateway())
        return 0;
    Suite *suite = suite_create("gateway_reload");
    add(suite, NULL, reloading_frees_the_old_tokens);
    add(suite, NULL, loads_200000_tokens);
    return suite_run(suite, argc, argv);
}
