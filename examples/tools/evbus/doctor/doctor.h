/*
 * doctor.h - what the checks of evbus doctor share: the settings, a connection of their own, and
 * the lines that they print. Main thread.
 */
#ifndef DOCTOR_H
#define DOCTOR_H
#include "../cli.h"
#include "doctor_wire.h"
#include <jansson.h>

/* What a check has found. The last three print FAILED and differ in the exit code. */
enum doctor_state {
    DOCTOR_OK,
    DOCTOR_HINT, /* it could not be checked */
    DOCTOR_WARNING,
    DOCTOR_WRONG,
    DOCTOR_AWAY,   /* no Redis */
    DOCTOR_REFUSED /* by Redis, or by this side because of the server's certificate */
};

struct doctor_login {         /* how a bus signs in there */
    struct redisReply *words; /* owned: the command with the password; NULL: there is none */
    bool tls;
    struct redisReply *second; /* owned: the command that follows a refusal, or NULL */
};

struct doctor_place {
    char host[256]; /* "": the socket's path counts */
    int port;
    const char *path; /* borrowed */
    char address[80]; /* the selected address of the host; "": the first that answers */
    char server[256]; /* sent as SNI, and verified; "": the host */
    char alias[256];  /* the certificate may match this instead; "": none */
};

#define DOCTOR_CLIENT_USAGE "Reissue tls.cert.file for clients (extendedKeyUsage=clientAuth)"
#define DOCTOR_AWAIT_SYNC                                                                          \
    "Wait until INFO on a replica shows master_link_status:up; if it does not, see its log"

enum { DOCTOR_VARIABLE = 256 };

enum { DOCTOR_TTL, DOCTOR_MAX_EVENTS, DOCTOR_MAX_BYTES, DOCTOR_LIMITS };

struct doctor_record { /* a limit of the history that a service has set, as Redis has recorded it */
    long long value;   /* 0: there is none above the default */
    long long end_ms;  /* Unix time of the server */
};

struct doctor {
    struct cli *cli;
    json_t *settings;       /* owned: key to value; passwords are masked */
    json_t *rows;           /* owned: for --json */
    evbus *bus;             /* owned: with these settings; NULL: they are wrong */
    struct ssl_ctx_st *tls; /* owned: the TLS context of that bus; NULL: it has none */
    int wait_ms;            /* longest wait for a connection or an answer */
    int status;             /* exit code of the first failure */
    struct doctor_login login, sentinel_login;
    /* The unprefixed environment variables that have turned these on; "": none. */
    char tls_variable[DOCTOR_VARIABLE], sentinel_variable[DOCTOR_VARIABLE];
    char tls_remedy[DOCTOR_VARIABLE + 64]; /* how to turn TLS off */
    char user_override[DOCTOR_VARIABLE];   /* the source of a URL that outranks a file's user */
    bool has_history_size;                 /* history.max.bytes is set explicitly */
    bool is_full;                          /* a master is at maxmemory, or nearly */
    long long recorded_size;               /* a service's history.max.bytes; 0: none has set it */
    struct doctor_record records[DOCTOR_LIMITS];

    /* the server that is being checked */
    struct wire wire;
    char at[300];  /* "db:6379", or the socket's path */
    bool further;  /* not the first node: only what is not ok is printed, with its address */
    bool optional; /* others may answer in its place: failures are warnings */
    enum doctor_state worst; /* of those warnings, before they were that */
    bool silent;             /* nothing is printed: all of it has been said before */
    struct doctor_place place;
    const struct doctor_login *signed_by;                      /* borrowed */
    char user[128], kind[16], version[32], role[16], mode[16]; /* "": unknown */
    long long client_id;                                       /* from HELLO; 0: unknown */
    char *info;            /* owned: the answer to INFO; "": refused */
    bool lacks_config;     /* the server does not have the command CONFIG */
    bool is_config_denied; /* the last CONFIG GET failed for lack of a permission */
};

/* Prints a line, and keeps it for --json. The text is "fault\nremedy", or only what was found. */
void doctor_say(struct doctor *doctor, const char *check, enum doctor_state state,
                const char *format, ...) __attribute__((format(printf, 4, 5)));

/* Settings, as a bus reads them. */
const char *doctor_text(const struct doctor *doctor, const char *key);
bool doctor_is_on(const struct doctor *doctor, const char *key);
bool doctor_is_sharded(const struct doctor *doctor);
bool doctor_discovers(const struct doctor *doctor); /* Sentinels or a Cluster name the masters */
int64_t doctor_bytes(const struct doctor *doctor, const char *key);

/* Warns of variables that look like Redis settings and that no bus reads. It replaces `environ`
 * for a moment, so no other thread may run. */
void doctor_environment(struct doctor *doctor);

/* Sets doctor->bus, as evbus_open() does, and doctor->tls. Called once, before any other bus. */
void doctor_open_bus(struct doctor *doctor);
void doctor_free_bus(struct doctor *doctor);

/* Finds out how a bus with these settings signs in. Changes cli->config. 0, or an EVBUS_E*. */
int doctor_login_read(struct doctor *doctor, bool sentinels, struct doctor_login *out);
void doctor_login_fini(struct doctor_login *login);

/* Name, TCP, TLS, login. True: doctor->wire is signed in. */
bool doctor_reach(struct doctor *doctor, const struct doctor_place *place,
                  const struct doctor_login *login);
/* If the host has several addresses, silently selects the first whose server `suits`, as a bus
 * would. If none does, the place is unchanged. */
void doctor_select_address(struct doctor *doctor, struct doctor_place *place,
                           const struct doctor_login *login, bool (*suits)(struct doctor *doctor));
void doctor_reach_again(struct doctor *doctor); /* the same server, by a new connection */
bool doctor_secure(struct doctor *doctor);      /* the part about TLS */
/* Reports a peer that accepts connections and never replies. */
void doctor_say_no_backend(struct doctor *doctor);
/* Reports a server that is silent (`reply` NULL), loading, syncing or busy. False: it is not. */
bool doctor_say_unready(struct doctor *doctor, const char *check, const redisReply *reply);

/* Everything about a server that is signed in. */
void doctor_server(struct doctor *doctor);
void doctor_rights(struct doctor *doctor);
void doctor_health(struct doctor *doctor); /* memory, persistence, times */
void doctor_replicas(struct doctor *doctor);
/* Warns if a failover that starts after `detection_ms`, due to `setting`, reaches outbox.age. */
void doctor_failover_time(struct doctor *doctor, const char *setting, int64_t detection_ms);
/* Whether the server may apply the default user's ACL when it loads its append-only file. */
bool doctor_loads_with_acl(struct doctor *doctor);
/* The value of a field of INFO; false: none, or INFO is refused. */
bool doctor_info(struct doctor *doctor, const char *field, char *out, size_t room);
/* The value of a setting of the server; false: CONFIG GET is refused. */
bool doctor_config(struct doctor *doctor, const char *name, char *out, size_t room);
/* Reports that refusal, and which value is `wanted`. */
void doctor_say_unchecked(struct doctor *doctor, const char *check, const char *name,
                          const char *wanted);

/* Sets doctor->records, if the server that is being checked has the history. */
void doctor_read_records(struct doctor *doctor);
/* Compares the running services' retention settings with each other and with those records. The
 * bus is connected. */
void doctor_retention(struct doctor *doctor);

/* Asks the Sentinels for the master. False: none names one. */
bool doctor_sentinels(struct doctor *doctor, struct doctor_place *master);
/* Asks the nodes of cluster.nodes for the masters. How many are in `out`. */
enum { DOCTOR_MASTERS = 64 };
int doctor_masters(struct doctor *doctor, struct doctor_place out[DOCTOR_MASTERS]);

#endif
