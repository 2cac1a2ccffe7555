/*
 * members.h - processes of one release and of this tree (member.c), driven by a test. Main thread
 * only. Failures end the test.
 */
#ifndef RELEASED_MEMBERS_H
#define RELEASED_MEMBERS_H
#include "harness/child.h"
#include "harness/server.h"

enum { FAST_MS = 20000 };

/* With claim.away=run, two members can handle one event if the server stalls. */
#define MEMBER_SETTINGS                                                                            \
    "bus.name=member redis.ping.interval=500ms claim.away=wait "                                   \
    "group.retry.delay=10ms group.retries=2"
/* For tests that kill a member. After a pause of the host, a live member can be taken for dead. */
#define QUICK_TAKEOVER "lease.ttl=1s group.reclaim=1s"
#define NO_TAKEOVER    "lease.ttl=10m group.reclaim=10m"

struct marks {
    int came[2048], least, most; /* how often each number came, to both together */
    int reordered;
    long long fence;
};

/* `program` is argv[0], which ends with _RELEASE, a name in releases.txt. */
void members_locate(const char *program);
/* Whether that release is `version` or a later one. */
bool release_is_at_least(const char *version);
/* One command, one answer; an error ends the test. */
const char *tell(struct child *member, const char *format, ...);
/* `kind`, up to a "+": "released", "today", or "carried" (the release's header, today's library).
 * The member has no bus yet. */
void member_start(struct child *member, const char *kind);
void finish(struct child *member); /* closes its bus and waits for its exit */
/* Waits until each of from..to came to at least one of them; `other` may be NULL. */
struct marks await(struct child *one, struct child *other, const char *tag, int from, int to);
void expect_once(struct child *one, struct child *other, const char *tag, int from, int to);
/* Ends the delay of up to `count` jobs of GROUP:CHANNEL that await a retry. Returns how many. */
int make_retries_due(struct server *server, const char *stream, int count);

#endif
