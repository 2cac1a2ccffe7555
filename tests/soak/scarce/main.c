/* main.c - the long form: every site, every error. SCARCE_SEED. `make soak-scarce` starts it. */
#include "harness/suite.h"
#include "soak/scarce/run.h"

START_TEST(all)
{
    scarce_run(&(struct scarce_plan){.what = (enum scarce)_i,
                                     .seed = suite_seed_in("SCARCE_SEED", "scarce")});
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("scarce");
    TCase *tests = tcase_create("all");
    tcase_set_timeout(tests, 0); /* its parts have deadlines */
    tcase_add_unchecked_fixture(tests, scarce_learn, NULL);
    tcase_add_loop_test(tests, all, SCARCE_MEMORY, SCARCE_DESCRIPTORS + 1);
    suite_add_tcase(suite, tests);
    return suite_run(suite, argc, argv);
}
