/* status_report.h - the status report of this bus, and the states of its subscriptions. */
#ifndef EVB_STATUS_REPORT_H
#define EVB_STATUS_REPORT_H
#include "features/features.h"

struct evb_status_role { /* of a subscription that is not plain */
    const char *kind;    /* static */
    char name[];
};

/* Appends the report, at most EVB_STATUS_BYTES. Loop only. */
void evb_status_report(struct evbus *bus, struct evb_buf *out);
/* The JSON array "impaired" of the health report. Any thread. */
void evb_status_write_impaired(const struct evbus *bus, struct evb_buf *out);
extern const struct evb_labelled evb_status_labelled[];

#endif
