/* err.h - this thread's last failure: set where an error is born, passed on untouched. */
#ifndef EVB_ERR_H
#define EVB_ERR_H
#include <stdbool.h>
#include <stdint.h>

/* Stores code and sentence for evbus_last_error(), answers code. Because these functions are cold,
 * the compiler optimizes the code that leads to them for size. */
int evb_fail(int code, const char *format, ...) __attribute__((cold, format(printf, 2, 3)));
__attribute__((cold)) int evb_fail_memory(void); /* EVBUS_ENOMEM */
/* EVBUS_ESYS: "what: evb_errno_text(errno)" */
__attribute__((cold)) int evb_fail_errno(const char *what);
/* After evb_fail(): the result of evbus_last_obstacle(). */
void evb_fail_by_obstacle(int kind, int64_t id);
/* What an errno means, in English. Valid until this thread's next call. */
const char *evb_errno_text(int number);
const char *evb_error_word(int error); /* evbus_strerror() as one word, for metrics: "too_big" */

/* What a failure leaves its caller without. */
enum {
    EVB_NO_BUS = 1,
    EVB_NO_QUEUE = 2,
    EVB_NO_SUB = 4,
    EVB_NO_EVENT = 8,
    EVB_NO_LIST = 16,
    EVB_NO_HANDLE = 31,  /* none of these */
    EVB_NO_FIELD = 32,   /* of an event's data */
    EVB_NO_DELIVERY = 64 /* that evbus_event_fail() could settle */
};
/* NULL, for whoever has just failed to make one. */
void *evb_none(int missing);
void evb_none_forget(void); /* there is a bus: no earlier failure is why something is missing */
/* A call got NULL for that: EVBUS_EINVAL. Where the thread's last failure is why it is missing, its
 * sentence stays, for that names the cause. */
int evb_fail_null(int missing, const char *format, ...) __attribute__((cold, format(printf, 2, 3)));

struct evb_failure {
    int code;
    int missing; /* EVB_NO_* */
    char text[512];
    int obstacle; /* EVBUS_OBSTACLE_* */
    int64_t obstacle_id;
    bool is_new; /* see evb_failure_flag() */
};
/* The thread's flag that each failure sets. It is cleared before each handler call. */
bool *evb_failure_flag(void);
/* Keeps a copy of the reason that the handler call `call` gives for its failure, and sets that
 * flag. The reason lasts until the flag is cleared. `call` is only compared. */
void evb_failure_set_reason(const void *call, const char *reason);
const char *evb_failure_reason(const void *call); /* NULL: it has given none */
/* For a call that cannot fail, and whose parts can: the thread's last failure, to be put back. */
struct evb_failure evb_failure_keep(void);
void evb_failure_restore(const struct evb_failure *kept);

#endif
