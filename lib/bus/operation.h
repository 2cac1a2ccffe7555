/*
 * operation.h - a call of the API that goes to the loop and ends there with one result: a flush, a
 * claim, a query, a request. The result goes to a callback, or to a thread that waits for it.
 *
 * Any thread makes and posts an operation. From then on it belongs to the loop, which must end it
 * before the bus is freed. A thread that times out leaves the operation running.
 */
#ifndef EVB_OPERATION_H
#define EVB_OPERATION_H
#include "bus/bus.h"

struct evb_op;
struct evb_own_writes;

struct evb_op_type {                  /* all but `start` may be NULL */
    void (*start)(struct evb_op *op); /* on the loop, even if the bus has closed meanwhile */
    /* Calls the program's callback, unless that is `done`. */
    void (*notify)(struct evb_op *op, int result, void *value);
    /* Undoes a result that came after the waiting thread had timed out, and releases its value. */
    void (*discard)(struct evb_op *op, int result, void *value);
    void (*fini)(struct evb_op *op); /* releases what the operation owns */
};

struct evb_caller {    /* a thread that waits for an operation; on that thread's stack */
    struct evbus *bus; /* ref: a callback may free the bus meanwhile */
    struct evb_op *op; /* valid under `lock`, until `answered` */
    pthread_mutex_t lock;
    pthread_cond_t cond;

    /* under lock */
    bool answered;
    int result;
    void *value;       /* owned; NULL: none */
    char message[512]; /* of a negative result */

    /* after EVBUS_ETIMEDOUT: the result of evb_bus_away() */
    bool away;
    char why[EVB_FAULT_TEXT];
    bool is_loop_blocked; /* then `why` begins with that cause */
};

struct evb_op { /* the first member of each operation */
    struct evb_job job;

    /* fixed once posted */
    const struct evb_op_type *type;
    struct evbus *bus;  /* borrowed */
    evbus_done_fn done; /* NULL: none */
    void *user;
    bool has_caller;
    bool is_internal;              /* `done` is the library's */
    bool needs_redis;              /* it starts only when the first connection attempt has ended */
    struct evb_own_writes *writes; /* part of the operation; NULL: it waits for no events */

    /* atomic: cleared by the result or by the timeout, whichever comes first */
    struct evb_caller *_Atomic caller;
    /* atomic, owned, set once by the loop: a timeout becomes EVBUS_EREMOTE with this message */
    char *_Atomic failure;
    /* atomic: it waits for that attempt; cleared by its start or the timeout, whichever is first */
    atomic_bool deferred;

    /* loop only */
    struct evb_node node; /* in its owner's list, or unlinked */
    bool finished;
};

/* A zeroed operation of `size` bytes. NULL: no memory. */
[[nodiscard]] void *evb_op_new(struct evbus *bus, const struct evb_op_type *type, size_t size);
void evb_op_free(struct evb_op *op); /* for an unposted or finished operation */
/* 0: the result follows. Or the error of a bus that refuses calls, and the operation is freed. */
int evb_op_post(struct evb_op *op);
/* Posts the operation and waits: evb_caller_init(), evb_caller_wait() and evb_caller_fini() in
 * one. */
int evb_op_run(struct evb_op *op, struct evb_caller *caller, int timeout_ms);
/* 0, or why the function `name` cannot wait for Redis on this thread with this timeout. */
int evb_op_check_timeout(const struct evbus *bus, const char *name, int timeout_ms);

/* The steps of evb_op_run(), for a caller that posts differently or uses the bus afterwards. */
void evb_caller_init(struct evb_caller *caller, struct evbus *bus);
void evb_caller_attach(struct evb_caller *caller, struct evb_op *op); /* before it is posted */
/* The result, with its error message; or EVBUS_ETIMEDOUT, whose message is left to the caller. */
int evb_caller_wait(struct evb_caller *caller, int timeout_ms);
void evb_caller_fini(struct evb_caller *caller);

/* Loop only. */
/* Starts the operations that have waited, once each partition has connected or failed to. */
void evb_op_start_deferred(struct evbus *bus);
bool evb_op_is_abandoned(const struct evb_op *op); /* its caller has timed out */
/* Unlinks the operation and delivers the result, once. An error's message must be set. */
void evb_op_finish(struct evb_op *op, int result, void *value);
void evb_op_end(struct evb_op *op, int result); /* finishes it without a value, and frees it */
void evb_op_end_all(struct evb_node *list, int result);

#endif
