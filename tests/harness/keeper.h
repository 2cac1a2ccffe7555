/*
 * keeper.h - the history of a scripted server: it runs the scripts of redis/scripts/ as Redis
 * does, on entries in memory, until it is told other answers. It tells them apart by their number
 * of keys, and a leader's lease by its name. Its clock is the simulated one (simtime.h), as is the
 * library's. Each write takes a millisecond of it. One thread.
 */
#ifndef HARNESS_KEEPER_H
#define HARNESS_KEEPER_H
#include "event/position.h"
#include "harness/scripted.h"

/* The last seven items of a barrier's reply, if there is nothing to report. */
#define KEEPER_BARRIER_END ":0\r\n$0\r\n\r\n:0\r\n:0\r\n:0\r\n:0\r\n:0\r\n"

enum { KEEPER_READ, KEEPER_FENCE, KEEPER_APPEND, KEEPER_CURSOR, KEEPER_LEASE, KEEPER_SCRIPTS };

enum { KEEPER_MS = 1000000 }; /* its clock when it starts */

struct keeper;

struct keeper *keeper_start(struct scripted *server);
void keeper_free(struct keeper *keeper);

/* Somebody else's event: kept, and published to whoever listens. Its n. */
int keeper_add(struct keeper *keeper, const char *channel, const char *envelope);
/* The same, kept alone: what a subscriber missed. */
int keeper_put(struct keeper *keeper, const char *channel, const char *envelope);
/* Of the newest entry with this number. Its time is KEEPER_MS + n if no other time has passed. */
struct evb_position keeper_position(const struct keeper *keeper, int n);
void keeper_trim(struct keeper *keeper, int left);       /* only the newest are left */
void keeper_delete(struct keeper *keeper);               /* DEL of the stream */
void keeper_flush(struct keeper *keeper);                /* FLUSHALL */
void keeper_roll_back(struct keeper *keeper, int count); /* the newest were never there */
/* A part of a call was run, and run again: the state counts so many less than the stream has. */
void keeper_count_back(struct keeper *keeper, int count);
void keeper_forget(struct keeper *keeper); /* SCRIPT FLUSH */

/* Where the one durable subscription was; its lease does not end by itself. */
void keeper_place(struct keeper *keeper, const char *place, const char *epoch);

/* The one lease of a leader, which does not end by itself: somebody else has it ("": nobody), with
 * this number, and this is kept as the place of all that ask. */
void keeper_lease(struct keeper *keeper, const char *owner, long long fence, const char *place);

/* From now on this script is answered with these bytes, and not run; "" is silence; NULL: as Redis
 * does. `times` 0: always. */
void keeper_answer(struct keeper *keeper, int script, const char *bytes, int times);
/* Called when a script was run, before its reply is sent; once. */
void keeper_after(struct keeper *keeper, int script, void (*fn)(void *user), void *user);
int keeper_count(const struct keeper *keeper, int script); /* how often it was called */
/* The last call's words, without text and digest: "EVAL 2 s s:state 0-0 1 + 256 1048576". */
const char *keeper_last(const struct keeper *keeper, int script);
int keeper_length(const struct keeper *keeper); /* of the stream */

#endif
