/* replay_origin.c - see replay_origin.h. */
#include "features/replay/replay_origin.h"
#include "base/alloc.h"
#include "features/dropped/drop_gap.h"
#include "features/replay/start.h"

void evb_origin_watch_drops(struct evb_replay *replay, bool resumes)
{
    struct evb_position at = replay->progress.cursor.at;
    struct evb_buf buf = {0};
    struct evb_partition *part = replay->part;
    const char *key =
        replay->holder ? replay->holder->field(replay->sub, "begun", &buf, &part) : NULL;
    char *name = key ? evb_buf_take(&buf) : NULL;
    struct evb_start_field field = {part, key, name};
    uint64_t now_ms = (uint64_t)evb_server_clock_now_ms(&evb_replay_recovery(replay)->clock);
    bool is_time = replay->from.kind == EVB_MOMENT_NOW || replay->from.kind == EVB_MOMENT_TIME;
    if (resumes)
        evb_drop_gap_resume(replay->part, replay->sub, at, field);
    else
        evb_drop_gap_begin(replay->part, replay->sub, is_time && at.ms > now_ms ? now_ms : at.ms,
                           field);
    evb_free(name);
}

uint64_t evb_origin_owed_ms(const struct evb_replay *replay, bool resumes)
{
    uint64_t start_ms = replay->progress.cursor.at.ms;
    struct evb_position created =
        evb_start_position(&(struct evb_moment){.kind = EVB_MOMENT_NOW}, replay->sub->created_ms,
                           evb_replay_recovery(replay));
    resumes = resumes || (replay->bookmark && replay->from.kind == EVB_MOMENT_POSITION);
    return resumes || start_ms > created.ms ? start_ms : created.ms;
}
