/* config_value.h - how settings are stored. Private to config.c and config_*.c. */
#ifndef EVB_CONFIG_VALUE_H
#define EVB_CONFIG_VALUE_H
#include "config/config.h"
#include "config/option.h"

struct row {
    struct evb_option option; /* its `out` is not used */
    const char *def, *aliases, *help;
    bool secret;
};

extern const struct row evb_config_rows[EVB_CFG_COUNT];

struct value {
    char *text;     /* owned; as it was given, or the choice's name */
    char *origin;   /* owned; NULL: default */
    int64_t number; /* the default's too */
    int rank;       /* 2 * layer, + 1 when named by its own key and not by redis.url */
    int file;       /* the number of the settings file that it is from; 0: another source */
    bool given;     /* false with a rank: a redis.url left it out, or it was given empty */
    bool masked;    /* may be a password: never shown */
    bool is_alias;  /* in a layer: it is from another program's name for the setting */
    bool is_quoted; /* a settings file has it in single quotes */
    struct implied {
        int port; /* redis.host was "host:port"; 0: it was not */
        char port_text[8];
        bool tls;      /* redis.url asks for TLS */
        unsigned asks; /* redis.url: EVB_URL_* */
    } implied;
};

enum { EVB_ALIAS_URL = 0 }; /* the index in `layers` of REDIS_URL without the other aliases */

struct evbus_config {
    struct value values[EVB_CFG_COUNT];
    char *channels, *claims; /* owned; channel.prefix and claim.prefix when they are not given */
    char *warnings[EVB_WARNING_COUNT]; /* owned; NULL: none */
    struct evb_mistake *mistakes;      /* owned: for EVB_WARNING_SET and EVB_WARNING_FILE */
    int files;                         /* how many settings files were loaded */
    evbus_password_fn password_fn;     /* NULL: the settings have the password */
    void *password_user;               /* borrowed: its argument */
    bool has_misspelt_variable;        /* EVB_WARNING_UNKNOWN suggests a setting */
    char stray_address[40];            /* a misspelt variable that holds a Redis URL, or "" */
    bool has_unusable_ca;              /* REDIS_TLS_CA is no path; it may hold the PEM text */
    char program[256];                 /* a copy of its name, which can be overwritten */
    /* Owned: what each source alone says about the connection; NULL: nothing. */
    evbus_config *layers[EVB_LAYER_CODE + 1];
};

int64_t evb_config_default_number(enum evb_cfg id);
/* What wire.format implies for a setting that is not set, or NULL. */
const char *evb_config_format_default(const evbus_config *config, enum evb_cfg id);
bool evb_config_is_text(enum evb_cfg id);
bool evb_config_names_server(enum evb_cfg id);
/* Where the value is from: a variable, "file:3", "set" or "default". The text is the config's. */
const char *evb_config_origin(const evbus_config *config, enum evb_cfg id);
bool evb_config_uses_memory(const evbus_config *config); /* memory:// is in effect */
/* The one that selects the server: cluster.nodes, sentinel.hosts, redis.path or redis.host. */
enum evb_cfg evb_config_server_setting(const evbus_config *config);
/* It is from a higher layer, or from a later file. */
bool evb_config_is_stronger(const struct value *value, const struct value *other);
/* tls.ca.pem for tls.ca.file, and so on, or the reverse. EVB_CFG_COUNT: there is no such form. */
enum evb_cfg evb_config_pem_form(enum evb_cfg file);
enum evb_cfg evb_config_file_form(enum evb_cfg pem);
bool evb_config_loses_to_other_form(const evbus_config *config, enum evb_cfg id);
bool evb_config_uses_tls(const evbus_config *config); /* for Redis, or for the Sentinels */
/* Whether `other` contradicts the server of `program`. A port that only one names does not. */
bool evb_config_names_other_server(const evbus_config *program, const evbus_config *other);
/* 0, or EVBUS_EINVAL if the sources together would misroute events or a password, or lose TLS. */
int evb_config_check_sources(const evbus_config *config);
/* Replaces a value whatever its rank. 0 or EVBUS_ENOMEM. */
int evb_config_copy_value(evbus_config *config, enum evb_cfg id, const struct value *from);
const char *
evb_config_user_warning(const evbus_config *config); /* for redis://word@host, or NULL */

#endif
