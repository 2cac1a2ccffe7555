/*
 * soon.h - the usual deadline of a test, in milliseconds. It is not meant to expire, and
 * suite_patience() extends it to 90 seconds or more. A program defines its own SOON instead if it
 * needs longer, or if a wait must fail before one of its timers fires.
 */
#ifndef HARNESS_SOON_H
#define HARNESS_SOON_H

enum { SOON = 30000 };

#endif
