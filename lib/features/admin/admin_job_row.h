/* admin_job_row.h - one job of a listing: its event, its JSON, and the reference by which it is run
 * or removed. Pure; any thread. */
#ifndef EVB_ADMIN_JOB_ROW_H
#define EVB_ADMIN_JOB_ROW_H
#include "bus/partition.h"
#include "event/event.h"

#define EVB_JOB_STATES "waiting|in_flight|retrying|dead|scheduled"
enum evb_job_state {
    EVB_JOB_WAITING,
    EVB_JOB_IN_FLIGHT,
    EVB_JOB_RETRYING,
    EVB_JOB_DEAD,
    EVB_JOB_SCHEDULED,
    EVB_JOB_ANY
};
const char *evb_job_state_name(enum evb_job_state state); /* EVB_JOB_ANY: "" */

/* An envelope's id, type, time and correlation id are within this many bytes. */
enum { EVB_JOB_HEAD = 8192 };

struct evb_job_row { /* borrowed texts; NULL or "": none */
    enum evb_job_state state;
    const char *id, *type, *time, *position; /* of the event */
    const char *correlation;
    const evbus_event *whole; /* its envelope is written; for a dead job, the letter */
    const char *group, *group_type;
    const char *place; /* as list_jobs.lua reports it; or the dead letter's id */
    const char *holder, *reason;
    int64_t attempts, due_ms;
    int64_t queued_ms; /* when its entry or dead letter was written; 0: unknown */
};

/* Decodes an envelope. Unless `whole`, it may be truncated, and the event has neither attributes
 * nor data. `type` NULL: the envelope's. 0 (*event is NULL if it is unreadable) or EVBUS_ENOMEM. */
int evb_job_decode(const struct evb_reply *envelope, const char *type, bool whole,
                   evbus_event **event);
/* Adds the job to a JSON array. `now_ms` is the server's time. */
void evb_job_row_write(struct evb_buf *out, const struct evb_job_row *row, int64_t now_ms);

struct evb_job_ref {
    char type[EVB_TYPE_MAX + sizeof "glob:"];
    /* owned; NULL: absent */
    char *id;
    char *letter;                  /* of a dead job */
    char *group, *pattern, *place; /* of a job in a group; with neither, the job is scheduled */
};

/* 0, or EVBUS_EINVAL or EVBUS_ENOMEM; then `ref` owns nothing. `function` begins the message. */
int evb_job_ref_read(struct evb_job_ref *ref, const char *text, const char *function);
void evb_job_ref_fini(struct evb_job_ref *ref);

#endif
