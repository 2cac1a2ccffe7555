/* key_lease.c - taking, renewing and giving back leases. Loop only. */
#include "features/claim/key_lease.h"
#include "base/clock.h"
#include "redis/history/stream.h"
#include "redis/topology/slot.h"
#include <string.h>

static const char *const verbs[] = {[EVB_KEY_LEASE_TAKE] = "take",
                                    [EVB_KEY_LEASE_DONE] = "done",
                                    [EVB_KEY_LEASE_RELEASE] = "release",
                                    [EVB_KEY_LEASE_CLAIM] = "claim",
                                    [EVB_KEY_LEASE_RENEW] = "renew"};

/* For each lease, the script replies 1, "" or owner, 0; or 0, owner, ms left; or 2, "done", ms
 * left. `at` is the index of this lease's part. */
static void read_answer(struct evb_key_lease_answer *answer, const struct evb_reply *reply,
                        size_t at)
{
    if (!reply) {
        answer->result = EVB_KEY_LEASE_LOST;
    } else if (reply->kind == EVB_REPLY_ERROR) {
        answer->result = evb_error_is(reply->text, EVB_ERROR_RETRY) ? EVB_KEY_LEASE_PASSES
                                                                    : EVB_KEY_LEASE_REFUSED;
        answer->error = reply->text;
    } else if (reply->item[at]->integer == 1) {
        answer->result = EVB_KEY_LEASE_OK;
        answer->was_free = reply->item[at + 1]->length == 0;
    } else {
        answer->result = reply->item[at]->integer == 2 ? EVB_KEY_LEASE_OVER : EVB_KEY_LEASE_OTHERS;
        answer->holder = reply->item[at + 1]->text;
        answer->left_ms = reply->item[at + 2]->integer;
    }
}

/* Answers `lease` and those after it. */
static void answer_all(struct evb_key_lease *lease, const struct evb_reply *reply)
{
    for (size_t at = 0; lease; at += 3) {
        struct evb_key_lease *after = lease->after;
        struct evb_key_lease_answer answer = {.verb = lease->verb};
        enum evb_key_lease_verb next = lease->next;
        read_answer(&answer, reply, at);
        lease->verb = lease->next = EVB_KEY_LEASE_NONE;
        lease->fn(lease, &answer);
        if (next != EVB_KEY_LEASE_NONE && answer.result != EVB_KEY_LEASE_LOST)
            evb_key_lease_ask(lease->asks, lease, next);
        lease = after;
    }
}

static void on_reply(const struct evb_reply *reply, void *user)
{
    static const struct evb_reply malformed = {.kind = EVB_REPLY_ERROR,
                                               .text = "malformed reply of the script"};
    bool is_good = !reply || reply->kind == EVB_REPLY_ERROR || evb_reply_fits(reply, "[:$:]");
    answer_all(user, is_good ? reply : &malformed);
}

/* Appends how the other keys of a claim begin; its key is `prefix` and `id`. They must be in that
 * key's slot even without cluster.nodes: a Cluster with one master can pass for one server. */
static void put_stem(struct evb_buf *out, const char *key, const char *prefix, const char *id)
{
    const char *open = strchr(key, '{'), *close = open ? strchr(open, '}') : NULL;
    if (close && close > open + 1) {
        evb_buf_text(out, key);
    } else if (!strchr(key, '}')) {
        evb_buf_text(out, prefix);
        evb_buf_char(out, '{');
        evb_buf_text(out, key);
        evb_buf_char(out, '}');
    } else { /* a hash tag cannot contain the key; four letters reach every slot */
        char tag[5] = "";
        for (int n = 0, slot = evb_slot_of(key); !*tag || evb_slot_of(tag) != slot; n++)
            for (int i = 0; i < 4; i++)
                tag[i] = (char)('@' + (n >> 5 * i & 31));
        evb_buf_printf(out, "%s{%s}%s", prefix, tag, id);
    }
    evb_buf_char(out, '\t'); /* which no id contains */
}

char *evb_key_lease_name(struct evb_key_lease *lease, const char *prefix, const char *id,
                         const char *type, const char *digest)
{
    struct evb_buf keys = {0}, stem = {0};
    evb_buf_text(&keys, prefix);
    evb_buf_text(&keys, id);
    if (!keys.failed)
        put_stem(&stem, keys.data, prefix, id);
    size_t note_at = keys.length + 1, type_at = note_at + stem.length + 1;
    keys.failed = keys.failed || stem.failed;
    for (int i = 0; i < 2 && !keys.failed; i++) {
        evb_buf_char(&keys, '\0');
        evb_buf_add(&keys, stem.data, stem.length);
    }
    evb_buf_text(&keys, type);
    size_t plain_length = stem.length + strlen(type);
    if (*digest && !keys.failed)
        evb_buf_printf(&keys, " %s%c%s%s%c%s%s ", digest, '\0', stem.data, type, '\0', stem.data,
                       type);
    char *all = evb_buf_take(&keys);
    if (all) {
        lease->key = all;
        lease->note_key = all + note_at;
        lease->type_key = all + type_at;
        lease->type = lease->type_key + stem.length;
        lease->plain_key = *digest ? lease->type + strlen(lease->type) + 1 : NULL;
        lease->plain_note_key = *digest ? lease->plain_key + plain_length + 1 : NULL;
    }
    evb_buf_fini(&stem);
    return all;
}

/* One script call for `first` and those after it. */
static bool call(struct evb_key_lease *first, evb_ask_fn fn)
{
    struct evb_args args = {0};
    for (const struct evb_key_lease *lease = first; lease; lease = lease->after) {
        EVB_WORDS(&args.keys, lease->key);
        EVB_WORDS(&args.values, verbs[lease->verb], lease->owner, EVB_NUMBER(lease->sent_ttl_ms));
        if (!lease->type)
            continue;
        EVB_WORDS(&args.keys, lease->note_key);
        if (lease->plain_key)
            EVB_WORDS(&args.keys, lease->plain_key, lease->plain_note_key);
        EVB_WORDS(&args.keys, lease->type_key);
        EVB_WORDS(&args.values, lease->type);
    }
    return evb_asks_run(first->asks, EVB_SCRIPT_LEASE, &args, fn, first);
}

/* False: another call is under way, which this one will follow. */
static bool begin(struct evb_asks *asks, struct evb_key_lease *lease, enum evb_key_lease_verb verb)
{
    lease->asks = asks;
    if (lease->verb != EVB_KEY_LEASE_NONE) {
        lease->next = verb;
        return false;
    }
    lease->until_ms = evb_clock_boot_ms() + lease->ttl_ms;
    lease->sent_ttl_ms = lease->ttl_ms;
    lease->verb = verb;
    lease->after = NULL;
    return true;
}

bool evb_key_lease_ask(struct evb_asks *asks, struct evb_key_lease *lease,
                       enum evb_key_lease_verb verb)
{
    if (!begin(asks, lease, verb) || call(lease, on_reply))
        return true;
    lease->verb = EVB_KEY_LEASE_NONE;
    return false;
}

/* ---- batches ---- */

bool evb_key_batch_add(struct evb_key_batch *batch, struct evb_asks *asks,
                       struct evb_key_lease *lease, enum evb_key_lease_verb verb)
{
    if (asks->link->stage != EVB_LINK_UP)
        return evb_key_lease_ask(asks, lease, verb);
    if (!begin(asks, lease, verb))
        return true;
    lease->batch = batch;
    *(batch->first ? &batch->last->after : &batch->first) = lease;
    batch->last = lease;
    return true;
}

static void on_batch(const struct evb_reply *reply, void *user)
{
    struct evb_key_lease *first = user, *last = first;
    struct evb_key_batch *batch = first->batch;
    size_t count = 1;
    for (; last->after; count++)
        last = last->after;
    bool is_done = reply && evb_reply_fits(reply, "[*:$:]") && reply->count == 3 * count;
    bool is_refused = reply && !is_done && !evb_reply_is_error(reply, EVB_ERROR_RETRY);
    if (batch->trial_call == first) {
        batch->proven = is_done ? batch->trial : batch->proven;
        batch->trial_call = NULL;
    }
    if (is_refused) { /* single calls show which lease it concerns */
        batch->is_refused = true;
        batch->last = batch->first ? batch->last : last;
        last->after = batch->first;
        batch->first = first;
    }
    evb_key_batch_send(batch);
    if (!is_refused)
        answer_all(first, reply);
}

static enum evb_batch_reach reach_of(const struct evb_key_lease *first)
{
    int slot = evb_slot_of(first->key);
    for (const struct evb_key_lease *lease = first->after; lease; lease = lease->after)
        if (evb_slot_of(lease->key) != slot)
            return EVB_BATCH_ANY_SLOTS;
    return EVB_BATCH_ONE_SLOT;
}

void evb_key_batch_send(struct evb_key_batch *batch)
{
    while (batch->first && !batch->trial_call) {
        struct evb_key_lease *first = batch->first, *last = first;
        if (batch->link != first->asks->link->epoch) {
            batch->link = first->asks->link->epoch;
            batch->proven = EVB_BATCH_NONE;
            batch->is_refused = false;
        }
        for (int count = 1; last->after && !batch->is_refused && count < EVB_KEY_BATCH_MOST;
             count++)
            last = last->after;
        batch->first = last->after;
        last->after = NULL;
        if (!call(first, first == last ? on_reply : on_batch))
            answer_all(first, NULL);
        else if (first != last && batch->proven < EVB_BATCH_ANY_SLOTS &&
                 (batch->trial = reach_of(first)) > batch->proven)
            batch->trial_call = first;
    }
}
