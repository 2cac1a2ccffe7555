/*
 * replay_successor.h - what the holder of a lease leaves to its successor, beside the checkpoint.
 *
 * Resent events get new positions, so handled ones can lie behind the checkpoint. A holder that
 * ends after a rollback therefore saves up to which number each publisher's events are handled.
 * That text names the checkpoint and the pattern, and counts only while both are unchanged.
 * After any error, the successor gets the events again. Loop only.
 */
#ifndef EVB_REPLAY_SUCCESSOR_H
#define EVB_REPLAY_SUCCESSOR_H
#include "features/replay/replay_state.h"

/* Call just before the final checkpoint is sent to Redis. */
void evb_successor_save(const evbus_sub *sub, struct evb_position checkpoint);
/* Reads that text, and the first start of the name. Call before reading resumes at `checkpoint`. */
void evb_successor_inherit(evbus_sub *sub, struct evb_position checkpoint);

#endif
