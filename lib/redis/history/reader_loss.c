/* reader_loss.c - see reader_loss.h. */
#include "redis/history/reader_loss.h"
#include "base/minmax.h"

bool evb_reader_tell_lost(struct evb_reader *reader, const struct evb_lost *lost)
{
    unsigned run = reader->run;
    reader->hooks->lost(lost, reader->user);
    return reader->run == run;
}

/* After a rollback, the replacement entries may be older than the last proof, which came from
 * another master, so the last common entry counts. */
int64_t evb_reader_lost_since(const struct evb_reader *reader, enum evb_loss loss,
                              struct evb_position at)
{
    return loss == EVB_LOSS_ROLLED_BACK && at.ms ? (int64_t)at.ms
                                                 : evb_cursor_time(reader->cursor, at);
}

bool evb_reader_check_unstored(struct evb_reader *reader)
{
    const struct evb_stream_facts *facts = &reader->stream->facts;
    const struct evb_unstored *unstored = &facts->unstored;
    const struct evb_cursor *cursor = reader->cursor;
    bool ahead = cursor->exact ? evb_position_compare(cursor->at, unstored->at) <= 0
                               : (int64_t)cursor->at.ms <= unstored->to_ms;
    bool is_new = unstored->to_ms && unstored->to_ms != reader->unstored_ms;
    struct evb_lost lost = {EVB_LOSS_UNKEPT, facts->epoch, unstored->from_ms, unstored->to_ms, -1,
                            cursor->at,      false};
    reader->unstored_ms = unstored->to_ms;
    return !ahead || !is_new || evb_reader_tell_lost(reader, &lost);
}

/* The last entry that was received came from another master, and this one has trimmed its number
 * before it could expire. A rollback may have reused that number, so `next` need not follow it. */
static bool may_have_forked(const struct evb_reader *reader, struct evb_position next)
{
    const struct evb_stream *stream = reader->stream;
    int64_t at_ms = (int64_t)reader->at.ms;
    return !reader->inside && reader->at.n > 0 && next.ms > reader->at.ms &&
           stream->moved_ms > at_ms && stream->moved_ms > reader->cursor->proven_ms &&
           stream->facts.server_ms - at_ms < stream->retention.limit[EVB_LIMIT_AGE];
}

/* The reader is at a time, so it cannot count entries. The history lacks events since `owed_ms` if
 * it begins with `next`, unless the entry before that one is known to be older. */
static bool lacks_owed_events(const struct evb_reader *reader, const struct evb_reply *page,
                              struct evb_position next)
{
    const struct evb_stream_facts *facts = &reader->stream->facts;
    int64_t hint = page->item[3]->integer; /* see read.lua */
    if (next.n <= 1 || hint == -1 || next.ms < reader->owed_ms)
        return false;
    uint64_t before_ms = facts->last.n == next.n - 1 ? facts->last.ms : next.ms;
    return (hint < 0 ? -(uint64_t)hint : before_ms) >= reader->owed_ms;
}

/* Reports a loss between the reader's time and `next`. False: a hook stopped the reader. */
static bool check_time(struct evb_reader *reader, const struct evb_reply *page,
                       struct evb_position next)
{
    if (!lacks_owed_events(reader, page, next))
        return true;
    bool is_evicted = page->item[3]->integer >= (int64_t)next.n - 1;
    int64_t from_ms = evb_cursor_time(reader->cursor, (struct evb_position){reader->owed_ms, 0});
    reader->exact = true; /* it is reported once */
    return evb_reader_tell_lost(reader,
                                &(struct evb_lost){is_evicted ? EVB_LOSS_EVICTED : EVB_LOSS_TRIMMED,
                                                   page->item[1]->text, from_ms, (int64_t)next.ms,
                                                   -1, reader->cursor->at, false});
}

/* A count that goes back within a stream is no loss: Redis was killed during a call, and ran a part
 * of the call later. */
bool evb_reader_check_next(struct evb_reader *reader, const struct evb_reply *page,
                           struct evb_position next)
{
    struct evb_lost lost = {.epoch = page->item[1]->text, .resume = reader->cursor->at};
    int64_t begun = page->item[3]->integer;
    if (!reader->exact)
        return check_time(reader, page, next);
    if (next.n == reader->at.n + 1 && may_have_forked(reader, next)) {
        reader->exact = false; /* it is reported once */
        reader->owed_ms = UINT64_MAX;
        next.n = reader->at.n;
    } else if (next.n == reader->at.n + 1 || (reader->inside && next.n <= reader->at.n)) {
        return true;
    }
    lost.loss = evb_loss_between(reader->at, next, begun > 0 ? (uint64_t)begun : 0, &lost.count);
    reader->laps.trimmed += evb_max(lost.count, 0);
    lost.from_ms = evb_reader_lost_since(reader, lost.loss, reader->at);
    lost.to_ms = lost.loss == EVB_LOSS_TRIMMED ? (int64_t)next.ms : 0;
    if (lost.to_ms && lost.to_ms < lost.from_ms) /* the last proof came from another master */
        lost.from_ms = (int64_t)reader->at.ms;
    return evb_reader_tell_lost(reader, &lost);
}

bool evb_reader_check_end(struct evb_reader *reader, const struct evb_reply *page)
{
    struct evb_position last;
    if (!evb_position_read(page->item[2]->text, page->item[2]->length, &last))
        return true;
    struct evb_position next = {last.ms, last.n + 1};
    bool other = last.n == reader->at.n && last.n > 0 && last.ms != reader->at.ms;
    if (reader->exact && other)
        next.n = last.n;
    if (!evb_reader_check_next(reader, page, next))
        return false;
    if (!reader->inside || evb_position_compare(last, reader->at) > 0)
        reader->at = last;
    reader->exact = true;
    evb_cursor_move(reader->cursor, reader->at);
    return true;
}
