/* replay_final.h - the read before a subscription's final checkpoint. Loop only. */
#ifndef EVB_REPLAY_FINAL_H
#define EVB_REPLAY_FINAL_H
#include "features/replay/replay_state.h"

/* Call it before the final checkpoint, when the subscription starts no more events and the bus's
 * events are in Redis. Moves the checkpoint past own events that the subscription does not receive.
 * False: call it again from the progress hook. Always true without a checkpoint. */
bool evb_replay_finish(const evbus_sub *sub);

bool evb_final_read_is_running(const struct evb_replay *replay);
void evb_final_read_stop(struct evb_replay *replay);
void evb_final_read_free(struct evb_final_read *read); /* stopped or NULL; any thread */

#endif
