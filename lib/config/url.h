/*
 * url.h - a Redis URL in its parts (the IANA registrations of redis: and rediss:, RFC 3986). Pure;
 * any thread. Called by config.c.
 */
#ifndef EVB_URL_H
#define EVB_URL_H
#include <stdbool.h>
#include <stdint.h>

enum {                        /* what a URL's parameters ask for */
       EVB_URL_NO_TLS = 1,    /* ssl=false */
       EVB_URL_VERIFY = 2,    /* that the server's certificate is verified */
       EVB_URL_NO_VERIFY = 4, /* that it is not, or not fully */
       EVB_URL_TUNING = 8     /* timeouts, pools and the like of another client */
};

struct evb_url {     /* texts owned, percent-decoded; NULL or -1: the URL does not say */
    char *host;      /* without brackets */
    char *path;      /* of a Unix socket, or "memory://NAME" */
    char *sentinels; /* "h1:26379,h2" */
    char *nodes;     /* of a Cluster: the same */
    char *master;    /* its name there */
    char *username;
    char *password;
    char *ca_file, *ca_dir, *cert_file, *key_file;
    char *shown; /* the URL with **** for user and password */
    int64_t port;
    int64_t db;
    unsigned asks;  /* EVB_URL_* */
    bool tls;       /* rediss://, valkeys:// or ssl=true */
    bool lone_word; /* redis://word@host: `username` may be a password, as redis-cli reads it */
};

/* 0; EVBUS_EINVAL; EVBUS_ENOMEM. The sentence begins
 * with `label` and quotes nothing of the URL: in a bad one a password may stand anywhere. */
int evb_url_parse(const char *label, const char *text, struct evb_url *url);
void evb_url_fini(struct evb_url *url);      /* wipes */
bool evb_url_names_server(const char *text); /* it begins with the scheme of a Redis URL */

#define EVB_URL_MEMORY_SYNTAX                                                                      \
    "the URL of an in-process store is memory:// or memory://NAME, with up to 64 letters, "        \
    "digits, '.', '_' and '-'"
bool evb_url_is_memory(const char *text); /* it has that syntax; accepts NULL */

#endif
