/* ca_paths.c - finds the system's trusted CAs. Any thread. */
#include "redis/conn/ca_paths.h"
#include "base/list.h"
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <openssl/x509.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

static const char *const distribution_bundles[] = {
    "/etc/ssl/certs/ca-certificates.crt",                /* Debian */
    "/etc/pki/tls/certs/ca-bundle.crt",                  /* Red Hat */
    "/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem", /* Red Hat, without that link */
    "/etc/ssl/ca-bundle.pem",                            /* SUSE */
    "/etc/ssl/cert.pem",                                 /* Alpine */
};

/* Like OpenSSL, a setuid program ignores the environment. */
static const char *read_variable(const char *name)
{
    return OPENSSL_issetugid() ? NULL : getenv(name);
}

static bool names_path(const char *variable)
{
    const char *path = read_variable(variable);
    return path && path[0];
}

int evb_ca_check_directory(const char *path)
{
    DIR *folder = opendir(path);
    if (!folder)
        return errno;
    int error = ENOENT;
    for (const struct dirent *entry; (!error || error == ENOENT) && (entry = readdir(folder));) {
        if (strspn(entry->d_name, "0123456789abcdef") != 8 || entry->d_name[8] != '.')
            continue;
        if (faccessat(dirfd(folder), entry->d_name, R_OK, AT_EACCESS) == 0)
            error = 0;
        else if (errno != ENOENT)
            error = errno;
    }
    closedir(folder);
    return error;
}

bool evb_ca_has_bundle(const char *path)
{
    struct stat facts;
    return stat(path, &facts) == 0 && (facts.st_size > 0 || S_ISFIFO(facts.st_mode));
}

const char *evb_ca_default_bundle(void)
{
    const char *path = read_variable(X509_get_default_cert_file_env());
    return path ? path : X509_get_default_cert_file();
}

bool evb_ca_has_default_directory(void)
{
    return names_path(X509_get_default_cert_dir_env()) ||
           evb_ca_check_directory(X509_get_default_cert_dir()) != ENOENT;
}

bool evb_ca_is_named(void)
{
    return names_path(X509_get_default_cert_file_env()) ||
           names_path(X509_get_default_cert_dir_env());
}

const char *evb_ca_fallback_bundle(void)
{
    if (evb_ca_has_bundle(evb_ca_default_bundle()) || evb_ca_has_default_directory())
        return NULL;

    for (size_t i = 0; i < EVB_COUNT(distribution_bundles); i++)
        if (evb_ca_has_bundle(distribution_bundles[i]))
            return distribution_bundles[i];
    return NULL;
}
