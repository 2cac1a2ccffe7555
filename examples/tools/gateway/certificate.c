/* certificate.c - uses OpenSSL apart from libwebsockets, which may have another TLS library. */
#include "certificate.h"
#include <openssl/err.h>
#include <openssl/ssl.h>

const char *certificate_check(const char *cert, const char *key)
{
    static char no_password[] = ""; /* or OpenSSL prompts for one */
    const char *reason = NULL;
    SSL_CTX *context = SSL_CTX_new(TLS_server_method());
    if (!context)
        return "out of memory";
    SSL_CTX_set_default_passwd_cb_userdata(context, no_password);
    if (SSL_CTX_use_certificate_chain_file(context, cert) != 1)
        reason = "the file of --cert is unreadable or has no usable PEM certificate";
    else if (SSL_CTX_use_PrivateKey_file(context, key, SSL_FILETYPE_PEM) != 1 ||
             SSL_CTX_check_private_key(context) != 1)
        reason = "the file of --key is unreadable, encrypted or not the key of --cert";
    SSL_CTX_free(context);
    ERR_clear_error();
    return reason;
}
