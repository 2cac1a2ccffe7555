/*
 * group_finished.h - remembers the jobs that a bus has finished, and lists them in Redis when that
 * may have lost them. group_resent.c looks resent jobs up there. Loop only.
 *
 * The bus keeps the fingerprints of its recent jobs in a ring, and regularly stores their count in
 * Redis. A job that the stored count covers is not resent, because Redis has kept what came before
 * that write. After a restart or failover, the bus adds the other jobs to one expiring hash:
 *
 *   a job's fingerprint   0 if it is finished, or the time until which it counts as running
 *   a group's fingerprint "START SEEN" (event/resent.h), from the bus that has created the group
 *   "<" and a key's       the first time of the oldest job of that ordering key that has run since
 *   EVB_FINISHED_WAIT     "UNTIL BUSES": how long members wait, and for how many buses to add more
 *
 * Times are the server's. A job is listed only if skipping it loses nothing, so the bus first
 * resends its own follow-ups. A job that is not listed runs again.
 */
#ifndef EVB_GROUP_FINISHED_H
#define EVB_GROUP_FINISHED_H
#include "features/group/group_state.h"

#define EVB_FINISHED_WAIT "wait"
enum { EVB_PRINT_TEXT = 18 };

/* The same in all processes. With `event`, that of the job, or 0 if no bus can resend it. */
uint64_t evb_finished_print(const struct evb_group *group, const evbus_event *event);
const char *evb_finished_field(uint64_t print, char text[EVB_PRINT_TEXT]); /* returns `text` */

const char *evb_finished_key_field(const struct evb_group *group, const char *key,
                                   char text[EVB_PRINT_TEXT]); /* likewise */

/* A job with an ordering key is delivered. If it is from before a loss, the later jobs of its key
 * must follow it, also the finished ones. */
void evb_finished_note_ordered(const struct evb_hold *hold, const evbus_event *event);
/* The job is acknowledged, and Redis has had its follow-ups. */
void evb_finished_note(struct evb_hold *hold);
void evb_finished_retract(struct evb_hold *hold); /* a job that is listed as running has ended */
/* This bus has created the group, which starts at this time of the server. */
void evb_finished_note_start(struct evb_group *group, int64_t start_ms);
void evb_finished_renew(struct evb_group *group); /* the jobs that are listed as running */

void evb_finished_on_link_up(struct evb_groups *all);
void evb_finished_on_link_down(struct evb_groups *all);
void evb_finished_flush(struct evb_groups *all); /* sends the fields that have been collected */
/* Sends all that is due. May move the next evb_group_arm() forward. */
void evb_finished_send(struct evb_groups *all, bool is_heartbeat);
void evb_finished_leave(struct evb_groups *all); /* the bus is closing */
void evb_finished_fini(struct evb_finished_jobs *jobs);

#endif
