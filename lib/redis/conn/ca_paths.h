/*
 * ca_paths.h - where the trusted CAs are, and why they cannot be used. OpenSSL knows only the paths
 * of the system that built it, which a small image or another distribution lacks. `evbus doctor`
 * links this file too, so it uses only base/secret.c of the library. Any thread.
 */
#ifndef EVB_REDIS_CA_PATHS_H
#define EVB_REDIS_CA_PATHS_H
#include <stddef.h>

/* OpenSSL reads a directory's certificates only when it needs them, and ignores errors. Returns
 * the errno of one that cannot be read, ENOENT if there is none, or 0. */
int evb_ca_check_directory(const char *path);
/* False if the file is missing or empty. True if it cannot be reached, because it may exist. */
bool evb_ca_has_bundle(const char *path);

/* SSL_CERT_FILE, or else OpenSSL's own path. Valid until the environment changes. */
const char *evb_ca_default_bundle(void);
/* Whether SSL_CERT_DIR names a directory, or OpenSSL's own has certificates. */
bool evb_ca_has_default_directory(void);
/* Whether SSL_CERT_FILE or SSL_CERT_DIR names the CAs, which rules out the fallback. */
bool evb_ca_is_named(void);
/* A distribution's bundle, as a static string. NULL: there is none, or the defaults have CAs. */
const char *evb_ca_fallback_bundle(void);

/* Whether this X509_V_ERR_* means that no trusted CA has issued the certificate. */
bool evb_ca_is_unknown_issuer(long code);
/* For such an error, these describe a fault and its remedy, or return false if they find none.
 * `source` is the setting or variable with that path. `bundle` is NULL if it has been loaded. */
bool evb_ca_explain_directory(const char *source, const char *path, char *out, size_t room);
bool evb_ca_explain_system(const char *bundle, char *out, size_t room);
/* Makes a message name the ".pem" form of `file_setting`, such as tls.ca.pem for tls.ca.file. */
void evb_ca_name_pem_setting(char *message, const char *file_setting);

#endif
