/* stored.h - what the files of the programs stored_RELEASE share. */
#ifndef COMPAT_STORED_H
#define COMPAT_STORED_H
#include "compat/released/members.h"
#include "harness/suite.h"

enum { HOUR_MS = 3600000 };

extern struct server *server;                /* NULL: the test has a Cluster */
extern const char *first_kind, *second_kind; /* the first stores, the second continues */

/* In direction 0 the release is the first kind, and in direction 1 this tree is. */
void setup(int direction, bool clustered);
void teardown(void);
void start(struct child *member, const char *kind, const char *settings);
void expect_in_order(struct child *member, const char *tag, int from, int to);
const char *await_last(struct child *member, const char *tag); /* the fields of its last event */
void await_count(struct server *master, const char *command, int count);
bool reply_has(const char *command, const char *text);
void add(Suite *suite, const char *name, const TTest *test, int count);

void continue_basics(void);           /* stored_basics.c: all its scenarios, after setup() */
void add_basic_cases(Suite *suite);   /* stored_basics.c */
void add_history_cases(Suite *suite); /* stored_history.c */
void add_lease_cases(Suite *suite);   /* stored_leases.c */

#endif
