/*
 * subs.h - the channels and patterns on the subscribing connection: what is wanted, what was asked,
 * what Redis confirmed or refused (redis.io/commands/subscribe, psubscribe, ssubscribe). Each is
 * asked by a command of its own, so that a refusal names its channel. Loop only.
 */
#ifndef EVB_REDIS_SUBS_H
#define EVB_REDIS_SUBS_H
#include "base/list.h"
#include "base/map.h"
#include "redis/conn/error.h"
#include "redis/conn/link.h"

/* REFUSED: denied. STARVED: refused at maxmemory. Both are asked for again with each PING. */
enum evb_topic_state { EVB_TOPIC_NEW, EVB_TOPIC_LIVE, EVB_TOPIC_REFUSED, EVB_TOPIC_STARVED };

struct evb_topic { /* one channel or pattern */
    bool pattern;
    bool wanted;
    bool optional; /* if denied, it is retried only by evb_subs_again() or a new connection */
    int asked;     /* commands without an answer */
    enum evb_topic_state state;
    enum evb_right lacks; /* REFUSED: what is missing */
    size_t length;
    char name[];
};

struct evb_subs {
    bool sharded;                      /* fixed after init: the channels are those of a Cluster */
    struct evb_map channels, patterns; /* name -> struct evb_topic, owned */
    struct evb_node asks;              /* commands in the order of their replies */
    uint64_t changes;                  /* counts what may change evb_subs_matching() */
    size_t pending;                    /* wanted and neither confirmed nor refused */
    bool put_off;                      /* some were refused for now, and are to be asked again */
    bool confirmed;                    /* on this link Redis has confirmed a subscription */
    bool starved;                      /* on this link it has refused one at maxmemory */
    struct evb_link *link;             /* borrowed; NULL: not signed in */
    uint64_t pings, pongs;             /* on this link: asked, answered */
    void (*decided)(const struct evb_topic *topic, void *user); /* it is no longer NEW */
    /* It was refused for good, with that error. */
    struct evb_lacks *lacks;
    void *user;
};

void evb_subs_init(struct evb_subs *subs, bool sharded,
                   void (*decided)(const struct evb_topic *topic, void *user),
                   struct evb_lacks *lacks, void *user);
/* What a refused one lacks, in words. */
void evb_topic_lacks(const struct evb_subs *subs, const struct evb_topic *topic, char *out,
                     size_t room);
void evb_subs_fini(struct evb_subs *subs);
int evb_subs_add(struct evb_subs *subs, const char *name, size_t length, bool pattern);
int evb_subs_add_optional(struct evb_subs *subs, const char *channel, size_t length);
void evb_subs_remove(struct evb_subs *subs, const char *name, size_t length, bool pattern);
/* How many of them Redis counts as receivers of what is published on this channel: the channel, and
 * each pattern that matches. Exact for a command between two moments with the same `changes`. */
int64_t evb_subs_matching(struct evb_subs *subs, const char *channel, size_t length);
/* Has Redis refused every subscription of this link at maxmemory? */
bool evb_subs_are_deaf(const struct evb_subs *subs);
void evb_subs_start(struct evb_subs *subs, struct evb_link *link); /* asks for all that is wanted */
void evb_subs_again(struct evb_subs *subs); /* asks once more for what was refused */
void evb_subs_reset(struct evb_subs *subs); /* the link is gone: all is open again */
int evb_subs_ping(struct evb_subs *subs);   /* and asks once more for what was refused for now */
/* Subscribes once more to this channel, which is live: the answer tells how many subscriptions the
 * server has. Fewer than there are end the connection. */
void evb_subs_check(struct evb_subs *subs, const char *name);
/* A reply that is no message. 0, or an error with a sentence: the connection cannot be trusted.
 * EVBUS_EAWAY: a subscription was refused for now, which may wait. The first one that is
 * confirmed on a deaf link is an error: only a new connection recovers what was missed. */
int evb_subs_reply(struct evb_subs *subs, const struct evb_reply *reply, char *why, size_t room);

#endif
