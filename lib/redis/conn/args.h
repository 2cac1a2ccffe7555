/*
 * args.h - the keys and arguments of one script call. Each is copied and counted when it is added,
 * in any order. Start with a zeroed struct; an allocation failure is reported when the call is
 * sent. Not thread-safe.
 */
#ifndef EVB_REDIS_ARGS_H
#define EVB_REDIS_ARGS_H
#include "base/buf.h"

struct evb_words {
    struct evb_buf encoded;
    size_t count;
};

struct evb_args {
    struct evb_words keys, values; /* KEYS and ARGV */
};

void evb_words_bytes(struct evb_words *words, const char *bytes, size_t length);
void evb_words_printf(struct evb_words *words, const char *format, ...)
    __attribute__((format(printf, 2, 3)));
void evb_words_list(struct evb_words *words, const char *const texts[], size_t count);
void evb_words_copy(struct evb_words *words, const struct evb_words *from);
/* Adds one or more texts: EVB_WORDS(&args.values, name, EVB_NUMBER(ttl_ms)). */
#define EVB_WORDS(words, ...)                                                                      \
    evb_words_list(words, (const char *const[]){__VA_ARGS__},                                      \
                   sizeof((const char *const[]){__VA_ARGS__}) / sizeof(char *))

/* How many words evb_args_write() adds. */
size_t evb_args_count(const struct evb_args *args);
/* Adds the number of keys, the keys and the values to a command. Propagates allocation failures. */
void evb_args_write(const struct evb_args *args, struct evb_buf *out);
void evb_args_fini(struct evb_args *args);

#endif
