/* status_report.h - the status report of this bus. Loop only. */
#ifndef EVB_STATUS_REPORT_H
#define EVB_STATUS_REPORT_H
#include "features/features.h"

struct evb_status_role { /* of a subscription that is not plain */
    const char *kind;    /* static */
    char name[];
};

/* Appends the report, at most EVB_STATUS_BYTES. */
void evb_status_report(struct evbus *bus, struct evb_buf *out);

#endif
