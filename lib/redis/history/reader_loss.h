/*
 * reader_loss.h - finds the entries that a reader (reader.h) has missed, and reports them through
 * its hook `lost`. A result of false means that the hook has stopped the reader. No I/O; loop only.
 */
#ifndef EVB_REDIS_READER_LOSS_H
#define EVB_REDIS_READER_LOSS_H
#include "redis/history/reader.h"

bool evb_reader_tell_lost(struct evb_reader *reader, const struct evb_lost *lost);
/* The server time at which a loss after `at` begins. */
int64_t evb_reader_lost_since(const struct evb_reader *reader, enum evb_loss loss,
                              struct evb_position at);

/* Reports unstored events that lie ahead of the cursor. */
bool evb_reader_check_unstored(struct evb_reader *reader);
/* Reports a loss if entries are missing before `next`. */
bool evb_reader_check_next(struct evb_reader *reader, const struct evb_reply *page,
                           struct evb_position next);
/* Checks the end of the history: unread entries may have been removed, or replaced by others. */
bool evb_reader_check_end(struct evb_reader *reader, const struct evb_reply *page);

#endif
