/* heart.c - heartbeats and fences. Loop only. */
#include "redis/shard/heart.h"
#include "base/clock.h"
#include <evbus.h>
#include <stdio.h>
#include <string.h>

enum { MAX_PROBES = 4 }; /* unanswered; more heartbeats would only add to a slow server's work */

void evb_heart_init(struct evb_heart *heart, const char *inbox, struct evb_stream *stream,
                    evb_ask_fn on_role, evb_ask_fn on_fence, void *user)
{
    *heart = (struct evb_heart){.inbox = inbox,
                                .stream = stream,
                                .on_role = on_role,
                                .on_fence = on_fence,
                                .user = user,
                                .rtt_us = -1};
}

void evb_heart_reset(struct evb_heart *heart)
{
    const struct evb_fence last = heart->fence;
    evb_heart_init(heart, heart->inbox, heart->stream, heart->on_role, heart->on_fence,
                   heart->user);
    heart->fence.proven_us = last.proven_us;
    heart->fence.proven_mono_us = last.proven_mono_us;
    heart->fence.number = last.number;
}

static void send_fence(struct evb_heart *heart, struct evb_asks *asks, bool trims)
{
    struct evb_fence *fence = &heart->fence;
    char payload[32];
    const char *words[] = {heart->stream->set.sharded ? "SPUBLISH" : "PUBLISH", heart->inbox,
                           payload, NULL};
    snprintf(payload, sizeof payload, "fence:%llu", (unsigned long long)++fence->number);
    fence->sent_us = evb_clock_us();
    fence->sent_mono_us = evb_clock_mono_us();
    fence->ping = 0;
    heart->wants_time = false;
    fence->answered = fence->arrived = fence->refused = fence->put_off = fence->anew = false;
    fence->with_history = evb_stream_may_be(heart->stream);
    if (fence->with_history)
        evb_stream_fence(heart->stream, asks, heart->inbox, payload, trims, heart->on_fence,
                         heart->user);
    else
        evb_asks_send(asks, words, heart->on_fence, heart->user);
}

void evb_heart_fence(struct evb_heart *heart, struct evb_asks *asks)
{
    send_fence(heart, asks, true);
}

void evb_heart_probe(struct evb_heart *heart, struct evb_asks *asks, struct evb_subs *subs,
                     const struct evb_login *login)
{
    heart->beat_us = evb_clock_mono_us();
    heart->delivered = evb_link_delivered(asks->link);
    if (heart->probes < MAX_PROBES &&
        evb_asks_send(asks, evb_role_words(login), heart->on_role, heart->user))
        evb_asks_tally(asks, &heart->probes);
    evb_subs_check(subs, heart->inbox);
    if (evb_subs_ping(subs) == 0 && heart->fence.answered && !heart->fence.ping)
        heart->fence.ping = subs->pings;
}

void evb_heart_beat(struct evb_heart *heart, struct evb_asks *asks, struct evb_subs *subs,
                    const struct evb_login *login)
{
    evb_heart_probe(heart, asks, subs, login);
    bool full = atomic_load(&heart->stream->full); /* a fence trims, and finds out when it ends */
    bool trims = !heart->fence.no_inbox || full || heart->wants_time;
    if ((trims || evb_stream_limits_are_due(heart->stream)) && heart->probes < MAX_PROBES)
        send_fence(heart, asks, trims);
}

void evb_heart_round_trip(struct evb_heart *heart)
{
    heart->rtt_us = evb_clock_mono_us() - heart->beat_us;
}

/* The inbox's name ends with the node, which is another one after a restart. */
void evb_heart_tell(const struct evb_heart *heart, struct evb_lacks *lacks, const char *command,
                    enum evb_right right)
{
    char name[EVB_RIGHT_TEXT];
    size_t length = strlen(heart->inbox);
    while (length && heart->inbox[length - 1] != ':')
        length--;
    struct evb_need need = {right, command, EVB_CHANNEL_PREFIX, heart->inbox, length};
    evb_acl_name(name, sizeof name, &need);
    evb_lacks_tell(lacks, EVB_LACK_FENCE, name);
}

int evb_heart_answered(struct evb_heart *heart, const struct evb_reply *reply, char *why,
                       size_t room)
{
    heart->fence.answered = true;
    if (heart->rtt_us < 0)
        heart->rtt_us = evb_clock_mono_us() - heart->fence.sent_mono_us;
    bool scripted = heart->fence.with_history;
    int rc = scripted ? evb_stream_fenced(heart->stream, reply) : 0;
    const struct evb_reply *heard = scripted && rc == 0 ? reply->item[0] : reply; /* to PUBLISH */
    if (rc == 0 && !evb_reply_fits(heard, ":"))
        rc = scripted || heard->kind == EVB_REPLY_ERROR ? EVBUS_EDENIED : EVBUS_EPARSE;
    if (rc == EVBUS_EPARSE)
        snprintf(why, room, "protocol error: malformed reply to a heartbeat");
    heart->fence.refused = rc == EVBUS_EDENIED && evb_error_is(heard->text, EVB_ERROR_DENIED);
    heart->fence.put_off = rc == EVBUS_EAWAY || (rc == EVBUS_EDENIED && !heart->fence.refused);
    heart->fence.anew = rc == EVBUS_ENOTSUP;
    heart->fence.right = heart->fence.refused ? evb_error_right(heard->text) : EVB_RIGHT_BOTH;
    if (heart->fence.put_off && heard == reply)
        snprintf(why, room, "%s", heard->text);
    else if (heart->fence.put_off)
        snprintf(why, room, "the heartbeat's PUBLISH is refused (%s): %s",
                 EVB_REMEDY(heard->text, NULL), heard->text);
    if (rc != 0)
        return rc == EVBUS_EPARSE ? rc : 0;
    if (heard->integer > 0 || heart->fence.no_inbox)
        return 0;
    snprintf(
        why, room,
        "this bus's own channel has no subscriber: its two connections lead to different servers");
    return EVBUS_EAWAY;
}

bool evb_heart_is_fence(const struct evb_reply *payload)
{
    return strncmp(payload->text, "fence:", 6) == 0;
}

bool evb_heart_arrived(struct evb_heart *heart, const struct evb_reply *payload)
{
    char expected[32];
    snprintf(expected, sizeof expected, "fence:%llu", (unsigned long long)heart->fence.number);
    if (strcmp(payload->text, expected) != 0)
        return false; /* of an earlier heartbeat, or somebody else's word: it proves nothing */
    heart->fence.arrived = true;
    heart->fence.proven_us = heart->fence.sent_us;
    heart->fence.proven_mono_us = heart->fence.sent_mono_us;
    return true;
}

/* Redis answers a PING behind all that it sent before: a fence that has not come by then will not
 * come, and until then it is under way, however long reading takes. */
enum evb_verdict evb_heart_judge(struct evb_heart *heart, const struct evb_link *publisher,
                                 const struct evb_subs *subs, char *why, size_t room)
{
    enum { UPLOAD_BYTES = 16384 }; /* the kernel of a hung server still accepts small writes */
    const struct evb_link *links[] = {publisher, subs->link};
    const struct evb_fence *fence = &heart->fence;
    for (size_t i = 0; i < EVB_COUNT(links); i++) {
        if (links[i]->last_read_us >= heart->beat_us || evb_link_is_paused(links[i]))
            continue;
        uint64_t before = heart->delivered;
        if (i == 0 && (heart->delivered = evb_link_delivered(publisher)) > before) {
            if (heart->delivered - before >= UPLOAD_BYTES)
                heart->upload_us = evb_clock_mono_us();
            return EVB_BUSY;
        }
        snprintf(why, room, "%s connection: no answer for %lld ms", links[i]->name,
                 (long long)(evb_clock_mono_us() - links[i]->last_read_us) / 1000);
        return EVB_DEAD;
    }
    if (fence->no_inbox || !fence->sent_us || fence->refused || fence->arrived || fence->put_off)
        return EVB_ALIVE;
    if (!fence->ping || subs->pongs < fence->ping)
        return EVB_WAIT;
    snprintf(why, room, "subscriber connection: published messages do not arrive");
    return EVB_DEAD;
}
