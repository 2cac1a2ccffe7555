/*
 * cli.h - what the subcommands share: flags, help, exit codes, opening and reaching a bus.
 * Everything here runs on the main thread, but for the log, which the library may write from any.
 */
#ifndef CLI_H
#define CLI_H
#include <evbus.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/* exit codes */
enum {
    CLI_OK = 0,
    CLI_ERROR = 1,
    CLI_USAGE = 2,
    CLI_DEGRADED = 3, /* no Redis */
    CLI_REFUSED = 4,  /* Redis refused user, password or right */
    CLI_NO_RESPONDER = 5,
    CLI_TIMEOUT = 27
};

/* Letters of flags without a short form: the shared ones, then each command's own. */
enum { CLI_LONG = 256, CLI_OWN = 512 };

struct cli_flag { /* a table of them ends with letter 0 */
    int letter;
    const char *name;
    const char *value; /* what stands for its value in the help; NULL: takes none */
    const char *help;
    const char *key; /* the setting behind it; NULL: it is no setting */
};

struct cli {
    const char *program;    /* argv[0] */
    evbus_config *config;   /* owned */
    const char *env_prefix; /* of variables that are read, too; NULL: none; borrowed from argv */
    bool json, quiet, colour;
    bool listens, owns_outbox; /* -X gave http.listen, outbox.file: else these are a service's */
    bool inspects;             /* the command must change nothing in Redis */
    bool has_file;             /* --config was given */
    bool logs_warnings;        /* the library's warnings are printed without -v */
    int verbose;
    char **words; /* after cli_parse(): what is no flag; borrowed from argv */
    int count;
    int status;                                /* why cli_parse() or cli_open() said to stop */
    unsigned where;                            /* which of -u, -s and -h were given: bits */
    const struct cli_command *const *commands; /* all of them, to recognize a misplaced flag */
    size_t command_count;
};

struct cli_command {
    const char *name;
    const char *words;       /* as the usage shows them */
    const char *subcommands; /* separated by spaces, for completion and suggestions; may be NULL */
    const char *summary;
    const char *notes; /* more lines of help, may be NULL */
    const struct cli_flag *flags;
    int (*run)(struct cli *cli, int argc, char **argv); /* answers the exit code */
    bool connects; /* its settings come from the environment, too */
    bool inspects; /* it changes nothing in Redis */
    bool hidden;
};

/* A command's own flag: 0, or -1 after cli_error(). `value` lives in argv. */
typedef int (*cli_flag_fn)(void *state, int letter, char *value);

int cli_init(struct cli *cli); /* 0 or an exit code */
void cli_fini(struct cli *cli);

/* Reads argv[1...]; with command NULL only up to the first word. -1: stop with cli->status. */
int cli_parse(struct cli *cli, const struct cli_command *command, int argc, char **argv,
              cli_flag_fn take, void *state);
/* Adds the environment to what the flags said, as cli_parse() does for a command that connects. 0,
 * or an exit code after cli_error(). */
int cli_settle(struct cli *cli);
bool cli_uses_memory(const struct cli *cli);
#define CLI_MEMORY_REFUSAL                                                                         \
    "a memory:// store exists only inside the process that uses it, so this tool cannot reach "    \
    "it: give the program and the tool the URL of a Redis server"
/* Another default than the library's. 0, or EVBUS_E*. */
int cli_default(struct cli *cli, const char *key, const char *value);
void cli_help_flags(const struct cli_flag *flags);
void cli_help_shared(void);
const struct cli_flag *cli_shared_flags(void); /* of all commands */
void cli_help_command(const struct cli_command *command);

/* Sentences for the user, on stderr: "evbus: ...". Control characters are made visible. */
void cli_error(const char *format, ...) __attribute__((format(printf, 1, 2)));
void cli_note(const struct cli *cli, const char *format, ...) __attribute__((format(printf, 2, 3)));
void cli_quote(const char *label, const char *text); /* another program's text: nothing is masked */
int cli_usage(const char *command, const char *format, ...) __attribute__((format(printf, 2, 3)));
bool cli_is_subcommand(const struct cli_command *command, const char *word);
/* Checks that the first word is one of the command's subcommands. CLI_OK, or CLI_USAGE after a
 * message with a suggestion. */
int cli_check_subcommand(const struct cli *cli, const struct cli_command *command);
/* Prints evbus_last_error(), and returns the exit status for evbus_last_code(). */
int cli_fail(void);
/* Describes a destructive action, and asks on a terminal whether to continue. CLI_OK: yes. */
int cli_confirm(const char *command, const char *format, ...) __attribute__((format(printf, 2, 3)));

/* "250ms" "2s" "5m" "1h" "2d"; a bare number is seconds, "0.5" too. 0, or -1 after cli_error(). */
int cli_duration(const char *text, int64_t least_ms, int64_t most_ms, int64_t *ms);
/* A duration setting, but at least `least_ms`: a service's short value must not cut the tool off. */
int cli_timeout_ms(const struct cli *cli, const char *key, int least_ms);
int64_t cli_number(const char *text);   /* a whole number from 0, or -1 */
int64_t cli_bytes(const char *setting); /* a size that the library has accepted */
bool cli_is_on(const char *setting);    /* any spelling of "yes" */
int64_t cli_now_ms(void);               /* monotonic */

/* Sets bus.role, and drops the settings that name a service's own resources. 0, or EVBUS_E*. */
int cli_leave_services_alone(struct cli *cli);
evbus *cli_open(struct cli *cli); /* NULL: said on stderr, stop with cli->status */
/* Waits for Redis. CLI_OK, or the exit code after saying why. */
int cli_connect(evbus *bus, int64_t wait_ms);
/* Why Redis is away, in words. Answers CLI_REFUSED if waiting will not help, else CLI_DEGRADED. */
int cli_why_away(const evbus *bus, char *out, size_t room);

extern const struct cli_command cli_pub, cli_sub, cli_tail, cli_request, cli_reply, cli_history,
    cli_dead, cli_groups, cli_health, cli_config, cli_demo, cli_demo_peer, cli_doctor,
    cli_completion, cli_stats, cli_services, cli_bench;
extern const struct cli_command cli_durables, cli_leaders, cli_cancel, cli_jobs;

#endif
