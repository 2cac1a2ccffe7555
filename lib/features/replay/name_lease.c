/* name_lease.c - asking for a lease, and reading the answer. Loop only. */
#include "features/replay/name_lease.h"
#include <string.h>

enum { HEAD = 3, OTHERS_HEAD = 4 };

bool evb_lease_send(struct evb_asks *asks, const struct evb_lease_ask *ask, evb_ask_fn fn,
                    void *user)
{
    const char *words[EVB_LEASE_WORDS] = {"2",
                                          ask->lease,
                                          ask->waiting,
                                          ask->owner,
                                          ask->mode,
                                          EVB_NUMBER(ask->ttl_ms),
                                          EVB_NUMBER(ask->idle_ms),
                                          EVB_NUMBER(ask->above),
                                          ask->channel,
                                          ask->notice};
    memcpy(ask->words, words, sizeof words);
    return evb_asks_call(asks, EVB_SCRIPT_LEADER, ask->words,
                         EVB_LEASE_WORDS + 2 * ask->place_count, fn, user);
}

static bool has_kinds(const struct evb_reply *reply, const enum evb_reply_kind *kinds, size_t count)
{
    for (size_t i = 0; i < count; i++)
        if (reply->item[i]->kind != kinds[i])
            return false;
    return true;
}

static bool read_others(const struct evb_reply *reply, struct evb_lease_answer *answer)
{
    static const enum evb_reply_kind kinds[OTHERS_HEAD] = {EVB_REPLY_INTEGER, EVB_REPLY_STRING,
                                                           EVB_REPLY_INTEGER, EVB_REPLY_INTEGER};
    if (reply->count != OTHERS_HEAD || !has_kinds(reply, kinds, OTHERS_HEAD))
        return false;
    answer->holder = reply->item[1]->text;
    answer->fence = reply->item[2]->integer;
    answer->left_ms = reply->item[3]->integer;
    return answer->left_ms >= 0;
}

static bool read_held(const struct evb_reply *reply, size_t place_count,
                      struct evb_lease_answer *answer)
{
    if (reply->count != HEAD + place_count)
        return false;
    for (size_t i = 1; i < reply->count; i++)
        if (reply->item[i]->kind != (i < HEAD ? EVB_REPLY_INTEGER : EVB_REPLY_STRING))
            return false;
    answer->fence = reply->item[1]->integer;
    answer->ago_ms = reply->item[2]->integer;
    return answer->fence > 0;
}

bool evb_lease_read(const struct evb_reply *reply, size_t place_count,
                    struct evb_lease_answer *answer)
{
    *answer = (struct evb_lease_answer){.holder = ""};
    if (reply->kind != EVB_REPLY_ARRAY || reply->count < HEAD ||
        reply->item[0]->kind != EVB_REPLY_INTEGER)
        return false;
    int64_t outcome = reply->item[0]->integer;
    if (outcome < EVB_LEASE_OTHERS || outcome > EVB_LEASE_GAINED)
        return false;
    answer->outcome = (enum evb_lease_outcome)outcome;
    return outcome == EVB_LEASE_OTHERS ? read_others(reply, answer)
                                       : read_held(reply, place_count, answer);
}

const struct evb_reply *evb_lease_place(const struct evb_reply *reply, size_t n)
{
    return reply->item[HEAD + n];
}
