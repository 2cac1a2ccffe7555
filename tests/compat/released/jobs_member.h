/* jobs_member.h - what upgrade.c and its processes (jobs_member.c) agree on. */
#ifndef RELEASED_JOBS_MEMBER_H
#define RELEASED_JOBS_MEMBER_H

#define EXACT_TYPE   "job"
#define ORDERED_TYPE "step.next"

/* KEYS is even, so that each of the two flows has its own keys. */
enum { NUMBERS = 8000, KEYS = 12 };
/* A handler's result in the journal. */
enum { HANDLED = 'h', FAILED = 'f', KEPT = 'k', PUT_OFF = 'p' };

#endif
