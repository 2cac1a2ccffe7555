/*
 * call.h - one handler call, and the stages that features put around it: the limit, polls, claims,
 * leaders, checkpoints and groups. A stage has a beginning and an end, so that it serves a handler
 * function and a program that completes events itself (explicit.h) alike. Any thread.
 */
#ifndef EVB_CALL_H
#define EVB_CALL_H
#include "local/sub.h"

struct evb_call {
    evbus_sub *sub;     /* borrowed */
    evbus_event *event; /* borrowed: as it was delivered */
    /* With either of these, it ends as handled without a handler call. */
    bool is_expired; /* a request whose requester no longer waits */
    bool is_skipped; /* at an operator's request; set after the stages have begun */

    /* after a handler function has returned */
    int returned;
    bool returns_published; /* that is the result of its last publish call, which has succeeded */

    /* written by stages */
    evbus_event *view; /* ref: what the handler gets instead of `event`, or NULL */
    void *claim;       /* borrowed: the claim stage's */
    bool is_poll;      /* a poll: counts neither as a delivery nor towards the limit */
    bool redelivered;  /* the event was not handled, and a stage redelivers it */
    int error;         /* why a stage has not accepted the result; the message is set */
    /* The handler's result, unless a stage knows that the delivery ended in another way. */
    enum evb_answer outcome;
};

struct evb_stage {
    /* False: the handler is not called, and end() does not follow. NULL: always true. */
    bool (*begin)(struct evb_call *call);
    void (*end)(struct evb_call *call, const struct evb_result *result);
};

/* Adds an outermost stage, before the subscription's first event. The subscription's handler must
 * be set. 0, or EVBUS_ENOMEM. */
int evb_sub_add_stage(evbus_sub *sub, const struct evb_stage *stage);
/* Adds the stage for limit=, which must be the first stage. 0, or EVBUS_ENOMEM. */
int evb_sub_set_limit(evbus_sub *sub, int64_t most, void (*leave)(evbus_sub *sub));

/* `call` has `sub` and `event`, and is otherwise zero. True: evb_call_end() must follow. False: a
 * stage has refused the event, or it has ended as expired or skipped. */
bool evb_call_begin(struct evb_call *call);
void evb_call_end(struct evb_call *call, const struct evb_result *result);

#endif
