/* tls_library.h - starts OpenSSL on first use, and stops using it when the program cleans it up.
 * Any thread. */
#ifndef EVB_REDIS_TLS_LIBRARY_H
#define EVB_REDIS_TLS_LIBRARY_H

#define EVB_TLS_GONE                                                                               \
    "the program has already cleaned up OpenSSL: close the bus earlier, or register its exit "     \
    "hook after opening it"

/* Inside the gate. Calls of OpenSSL then fail, although the cleanup waits for them. */
bool evb_tls_cleanup_has_begun(void);
/* exit() calls `fn` before OpenSSL's own exit hook, if there may be one. */
void evb_tls_before_cleanup(void (*fn)(void));
/* evb_ending_enter() for calls of OpenSSL. False: it has been cleaned up. */
bool evb_tls_enter(void);
bool evb_tls_is_gone(void); /* call it only for a bus with TLS */

#endif
