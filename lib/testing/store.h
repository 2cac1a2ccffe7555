/*
 * store.h - the data and scripts of the in-process Redis, implemented in Lua 5.1, the version that
 * Redis uses for scripts. One thread at a time.
 */
#ifndef EVB_STORE_H
#define EVB_STORE_H
#include <stddef.h>
#include <stdint.h>

struct evb_store;

struct evb_store_hooks {
    int64_t (*now_us)(void *user); /* Unix time */
    /* Sends unsolicited data, such as a Pub/Sub message, to a client. */
    void (*send)(unsigned client, const char *bytes, size_t length, void *user);
    void *user;
};

struct evb_said {
    const char *bytes; /* the reply, valid until the next call; NULL: the request blocks */
    size_t length;
    int64_t wait_ms; /* timeout of a blocked request; 0: none */
    bool stored;     /* an event was stored or published */
};

[[nodiscard]] struct evb_store *
evb_store_new(const struct evb_store_hooks *hooks); /* NULL: no memory */
void evb_store_free(struct evb_store *store);
/* Runs one command. False: no memory. */
bool evb_store_ask(struct evb_store *store, unsigned client, const char *const *words,
                   const size_t *lengths, size_t count, struct evb_said *answer);
void evb_store_gone(struct evb_store *store, unsigned client); /* that client's subscriptions end */
struct lua_State *evb_store_interpreter(struct evb_store *store); /* for measurements */

#endif
