/*
 * hello.h - the connection handshake: HELLO 2 with AUTH, CLIENT SETNAME, SELECT, and the server's
 * version and role (redis.io/commands/hello, Redis 6.0 and later). AUTH and ROLE replace HELLO on a
 * server that lacks it. In a Cluster, CLUSTER SLOTS shows whether the server is still a member.
 * Loop only.
 */
#ifndef EVB_REDIS_HELLO_H
#define EVB_REDIS_HELLO_H
#include "base/log.h"
#include "redis/conn/error.h"
#include "redis/conn/link.h"
#include "redis/conn/password_file.h"
#include <evbus.h>
#include <pthread.h>

/* A password that the program sets while the bus runs. It takes precedence over all other sources.
 * Any thread. */
struct evb_password {
    pthread_mutex_t lock; /* a leaf */
    char *text;           /* owned, under lock; NULL: none */
    atomic_uint version;  /* counts the changes */
};

void evb_password_init(struct evb_password *password);
void evb_password_fini(struct evb_password *password);                 /* wipes */
int evb_password_set(struct evb_password *password, const char *text); /* NULL: none */

/* The ids of the Sentinels or Cluster nodes of one installation. Addresses are reused, but ids are
 * random, so a server that lists one of them belongs to that installation. Zeroed: none. */
struct evb_ids {
    uint64_t hash[64]; /* the newest */
    size_t added;
};

void evb_ids_add(struct evb_ids *ids, const char *id);
void evb_ids_merge(struct evb_ids *ids, const struct evb_ids *more);
bool evb_ids_overlap(const struct evb_ids *a, const struct evb_ids *b);
bool evb_ids_has(const struct evb_ids *ids, const char *id);
/* Adds at most the first `digits` of each id in a reply to CLUSTER SLOTS. */
void evb_ids_add_slots(struct evb_ids *ids, const struct evb_reply *slots, size_t digits);
/* True if the reply to CLUSTER SLOTS and `ids` both have ids, but none in common. */
bool evb_ids_exclude(const struct evb_ids *ids, const struct evb_reply *slots);
#define EVB_OTHER_CLUSTER "the address now belongs to another Redis Cluster"

/*
 * The credentials of a connection: the sources of the password, and whether it may be sent
 * unencrypted. Loop only.
 */

struct evb_login {
    /* fixed after init; borrowed texts, "" for none */
    const char *username, *password, *password_file, *client_name;
    const char *user_override; /* the source of a URL that replaced a file's user, or NULL */
    int database;
    bool plaintext;       /* auth.plaintext: the password may go unencrypted to another host */
    evbus_password_fn fn; /* the program's; NULL: the settings above apply */
    void *user;
    struct evb_password *shared;   /* borrowed; NULL: the program cannot set one */
    const struct evb_ids *cluster; /* borrowed: the server must be in this Cluster; NULL: any */

    char *given; /* owned: the text of `shared` as of `version`; NULL: none */
    unsigned version;
    char *loaded; /* owned: the result of fn, until evb_login_forget() */
    struct evb_password_file file;
    bool stale;          /* the file could not be reread, and the log has said so */
    unsigned generation; /* counts the new passwords that evb_login_load() has found */
    bool warned;         /* the warning about an unencrypted password was logged */
    const char *stray;   /* evb_secret_stray_end() of the last result of fn */
    bool no_hello;       /* the server does not have HELLO */
};

/* Retrying a refused password quickly locks accounts and fills logs. */
enum { EVB_LOGIN_PAUSE_MS = 30000 };

/* Takes a newly set password, or reads the password's file. 0, EVBUS_ESYS or EVBUS_ENOMEM. */
int evb_login_load(struct evb_login *login);
/* The same, but if the file has become unusable, its last password stays, with one warning. */
int evb_login_refresh(struct evb_login *login, struct evb_log *log);
/* Redis has refused the current password. If there is another to try, `generation` changes. */
void evb_login_refused(struct evb_login *login);
/* Calls the program's password function, if there is one. 0, or an error with its message. */
int evb_login_ask(struct evb_login *login);
/* Wipes the password that the program's function returned. */
void evb_login_forget(struct evb_login *login);
void evb_login_fini(struct evb_login *login);                  /* wipes */
const char *evb_login_password(const struct evb_login *login); /* "": none */
/* For a refused login: names a stray character of the password or user, or is "". */
enum { EVB_STRAY_TEXT = 64 };
void evb_login_describe_stray(const struct evb_login *login, char out[EVB_STRAY_TEXT]);
/* Checks whether the password may be sent to `address`. Sending it to another host without TLS logs
 * one warning or, with auth.plaintext=no, fails with EVBUS_EAUTH and a message. */
int evb_login_check(struct evb_login *login, const struct evb_address *address, bool tls,
                    struct evb_log *log);

struct evb_retry {       /* the pause after a failed attempt; zeroed: none */
    int64_t at_ms;       /* monotonic: when it ends */
    bool refused;        /* the password was refused: another one ends the pause early */
    unsigned generation; /* of that password */
};

/* Starts a pause of `wait_ms`, or of EVB_LOGIN_PAUSE_MS after EVBUS_EAUTH. */
void evb_retry_plan(struct evb_retry *retry, const struct evb_login *login, int error,
                    int64_t wait_ms);
/* How long to wait before the next call. 0: connect now. */
int64_t evb_retry_wait_ms(const struct evb_retry *retry, struct evb_login *login);

struct evb_server {
    char version[32];
    char role[16];     /* "master", "replica" */
    char mode[16];     /* "standalone", "sentinel", "cluster" */
    int64_t client_id; /* of this connection; 0: unknown */
};

enum evb_hello_step {
    EVB_SAY_HELLO,
    EVB_SAY_AUTH,
    EVB_SAY_ROLE,
    EVB_SAY_NAME,
    EVB_SAY_SELECT,
    EVB_SAY_SLOTS,
    EVB_HELLO_STEPS
};

struct evb_hello {           /* the handshake of one connection */
    struct evb_login *login; /* borrowed: the credentials that were sent */
    enum evb_hello_step said[EVB_HELLO_STEPS];
    int count, left; /* commands sent; replies pending (0: the handshake is complete) */
    char secret[9];  /* the start of the password, to recognize it in a reply; the owner wipes it */
};

/* Queues the commands. With `checks_cluster`, the server must belong to login->cluster. */
void evb_hello_send(struct evb_hello *hello, struct evb_link *link, struct evb_login *login,
                    bool checks_cluster);
/* Handles the next handshake reply. Returns 0, or the error that ends this connection, with a
 * message in `why`. Denied optional commands are reported to `lacks`, which may be NULL. */
int evb_hello_reply(struct evb_hello *hello, const struct evb_reply *reply,
                    struct evb_server *server, struct evb_lacks *lacks, char *why, size_t room);
/* True if the server has at least this version, or reports no version. */
bool evb_server_is(const struct evb_server *server, int major, int minor);
/* The command that queries the role again; evb_role_read() parses its reply. */
const char *const *evb_role_words(const struct evb_login *login);
/* Returns 0 or an error, like evb_hello_reply(). */
int evb_role_read(const struct evb_login *login, const struct evb_reply *reply,
                  struct evb_server *server, struct evb_lacks *lacks, char *why, size_t room);

#endif
