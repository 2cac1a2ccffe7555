/* certificate.h - checks the files of --cert and --key before they are reloaded. */
#ifndef GATEWAY_CERTIFICATE_H
#define GATEWAY_CERTIFICATE_H

/* NULL if they are a certificate chain and its key; otherwise the reason. */
const char *certificate_check(const char *cert, const char *key);

#endif
