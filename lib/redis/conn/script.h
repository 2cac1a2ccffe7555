/*
 * script.h - the scripts that run in Redis (redis.io/commands/eval): their digest, their place in a
 * command. Each is a file of redis/scripts/, which begins with its keys, arguments and reply; make
 * puts them into the library. `publish` is the command by which they publish. Loop only.
 */
#ifndef EVB_REDIS_SCRIPT_H
#define EVB_REDIS_SCRIPT_H
#include "base/buf.h"
#include <stdint.h>

#define EVB_GROUP "evbus" /* Redis's own name of the one group of each stream */

/* EVB_SCRIPT_APPEND is redis/scripts/append.lua; embed.awk there reads these lines. */
enum evb_script {
    EVB_SCRIPT_APPEND,
    EVB_SCRIPT_FENCE,
    EVB_SCRIPT_READ,
    EVB_SCRIPT_LATEST,
    EVB_SCRIPT_CURSOR,
    EVB_SCRIPT_LEASE,
    EVB_SCRIPT_LEADER,
    EVB_SCRIPT_HOLDER,
    EVB_SCRIPT_MEMBER,
    EVB_SCRIPT_SETTLE,
    EVB_SCRIPT_REQUEUE,
    EVB_SCRIPT_PROMOTE,
    EVB_SCRIPT_TAKEOVER,
    EVB_SCRIPT_PEERS,
    EVB_SCRIPT_FORGET,
    EVB_SCRIPT_MISSING,
    EVB_SCRIPT_LETTERS,
    EVB_SCRIPT_LETTER,
    EVB_SCRIPT_BURY,
    EVB_SCRIPT_UPKEEP,
    EVB_SCRIPT_TALLY,
    EVB_SCRIPT_GROUP,
    EVB_SCRIPT_CONTROL,
    EVB_SCRIPT_DUE,
    EVB_SCRIPT_CANCEL,
    EVB_SCRIPT_WAITING,
    EVB_SCRIPT_FEED,
    EVB_SCRIPT_REFILL,
    EVB_SCRIPT_FREED,
    EVB_SCRIPT_HELD,
    EVB_SCRIPT_RING,
    EVB_SCRIPTS
};

/* In a Cluster without sharding, the message of a stored event ends with this member, whose value
 * is the beginning of its master's id. */
#define EVB_MASTER_MEMBER ",\"evbusmaster\":\""
enum { EVB_MASTER_LENGTH = 8 };

struct evb_scripts {
    char head[80];                /* the first line of each: how they publish */
    char digest[EVB_SCRIPTS][41]; /* "": this build has no SHA1, and the text goes each time */
    bool no_evalsha;              /* so it does where the server does not have EVALSHA */
};

void evb_scripts_init(struct evb_scripts *scripts, bool sharded);
void evb_scripts_name_master(struct evb_scripts *scripts, const char *id); /* hexadecimal */
/* EVALSHA or, `whole`, EVAL with the text, which Redis knows then. `args`: how many words follow;
 * the first is the number of keys. */
void evb_script_begin(const struct evb_scripts *scripts, struct evb_buf *out,
                      enum evb_script script, bool whole, size_t args);
void evb_script_word(struct evb_buf *out, const char *text, size_t length);
void evb_script_number(struct evb_buf *out, int64_t number);
/* A number as a text that lives as long as the block. */
#define EVB_NUMBER(number) evb_number_text((char[24]){0}, number)
const char *evb_number_text(char out[24], int64_t number);

extern const char *const evb_script_texts[EVB_SCRIPTS]; /* made by embed.awk */

#endif
