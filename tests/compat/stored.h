/* stored.h - what the files of the programs stored_RELEASE share. */
#ifndef COMPAT_STORED_H
#define COMPAT_STORED_H
#include "compat/released/members.h"
#include "harness/suite.h"

enum { HOUR_MS = 3600000 };

extern struct server *server;                /* NULL: the test has a Cluster */
extern const char *first_kind, *second_kind; /* the first stores, the second continues */
extern bool side_by_side;      /* false: the first version stops before the second starts */
extern const char *other_kind; /* for a process after the second: the first kind, if it may run */

/* A case runs each of its variants with the release as the first kind. Side by side, it runs each
 * again with this tree as the first kind. `run` is Check's loop index. */
void add(Suite *suite, const char *name, const TTest *test, int variants);
int variant_of(int run);
void setup(int run, bool clustered);
void setup_with_clock(int run, int64_t ahead_s); /* see clock_server_start() */
void teardown(void);
void start(struct child *member, const char *kind, const char *settings);
void expect_in_order(struct child *member, const char *tag, int from, int to);
const char *await_last(struct child *member, const char *tag); /* the fields of its last event */
void await_count(struct server *master, const char *command, int count);
bool reply_has(const char *command, const char *text);

void continue_basics(void);           /* stored_basics.c: all its scenarios, after setup() */
void add_basic_cases(Suite *suite);   /* stored_basics.c */
void add_group_cases(Suite *suite);   /* stored_groups.c */
void add_history_cases(Suite *suite); /* stored_history.c */
void add_lease_cases(Suite *suite);   /* stored_leases.c */

#endif
