/* names.h - finds a setting by an alias, or by a mistaken name. evb_config_find() of config.h is
 * defined here too. Pure; any thread. */
#ifndef EVB_CONFIG_NAMES_H
#define EVB_CONFIG_NAMES_H

/* The setting for which other software has this environment variable; -1: none. */
int evb_config_find_alias(const char *variable);
/* The setting that was probably meant by a key, or by a variable without its prefix; -1: none. */
int evb_config_guess(const char *name);

#endif
