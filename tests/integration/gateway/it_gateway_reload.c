/* it_gateway_reload.c - reloading a large token file. */
#include "fixtures/gateway.h"

enum { TOKENS = 100000, TOKEN_LENGTH = 64 };

static const char *write_many_tokens(const char *newest)
{
    const char *path = write_tokens("");
    FILE *file = fopen(path, "we");
    ck_assert_ptr_nonnull(file);
    for (int i = 0; i < TOKENS; i++)
        fprintf(file, "%0*d read user.%d\n", TOKEN_LENGTH, i, i);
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
        write_many_tokens(token);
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

/* Comparing each token with all others would take minutes. A file takes about 25 MB in memory, and
 * the allocator may keep the room of one that was freed. */
START_TEST(reloading_frees_the_old_tokens)
{
    start("--tokens", write_many_tokens("operator-number-0"), NULL);
    reload(1);
    long before = resident_bytes();
    reload(5);
    if (!suite_sanitized())
        ck_assert_int_lt(resident_bytes() - before, 70 << 20);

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
    return suite_run(suite, argc, argv);
}
