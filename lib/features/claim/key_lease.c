/* key_lease.c - taking, renewing and giving back leases. Loop only. */
#include "features/claim/key_lease.h"
#include "base/clock.h"
#include "redis/history/stream.h"
#include "redis/topology/slot.h"
#include <string.h>

static const char *const verbs[] = {[EVB_KEY_LEASE_TAKE] = "take",
                                    [EVB_KEY_LEASE_DONE] = "done",
                                    [EVB_KEY_LEASE_RELEASE] = "release"};

/* The script replies {1, "" or owner, 0}, {0, owner, ms left} or {2, "done", ms left}. */
static void read_answer(struct evb_key_lease_answer *answer, const struct evb_reply *reply)
{
    if (!reply) {
        answer->result = EVB_KEY_LEASE_LOST;
    } else if (reply->kind == EVB_REPLY_ERROR) {
        answer->result = evb_error_is(reply->text, EVB_ERROR_RETRY) ? EVB_KEY_LEASE_PASSES
                                                                    : EVB_KEY_LEASE_REFUSED;
        answer->error = reply->text;
    } else if (!evb_reply_fits(reply, "[:$:]")) {
        answer->result = EVB_KEY_LEASE_REFUSED;
        answer->error = "malformed reply of the script";
    } else if (reply->item[0]->integer == 1) {
        answer->result = EVB_KEY_LEASE_OK;
        answer->was_free = reply->item[1]->length == 0;
    } else {
        answer->result = reply->item[0]->integer == 2 ? EVB_KEY_LEASE_OVER : EVB_KEY_LEASE_OTHERS;
        answer->holder = reply->item[1]->text;
        answer->left_ms = reply->item[2]->integer;
    }
}

static void on_reply(const struct evb_reply *reply, void *user)
{
    struct evb_key_lease *lease = user;
    struct evb_key_lease_answer answer = {.verb = lease->verb};
    enum evb_key_lease_verb next = lease->next;
    read_answer(&answer, reply);
    lease->verb = lease->next = EVB_KEY_LEASE_NONE;
    lease->fn(lease, &answer);
    if (next != EVB_KEY_LEASE_NONE && answer.result != EVB_KEY_LEASE_LOST)
        evb_key_lease_ask(lease->asks, lease, next);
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

bool evb_key_lease_ask(struct evb_asks *asks, struct evb_key_lease *lease,
                       enum evb_key_lease_verb verb)
{
    lease->asks = asks;
    if (lease->verb != EVB_KEY_LEASE_NONE) {
        lease->next = verb;
        return true;
    }
    struct evb_args args = {0};
    EVB_WORDS(&args.keys, lease->key);
    EVB_WORDS(&args.values, verbs[verb], lease->owner, EVB_NUMBER(lease->ttl_ms));
    if (lease->type) {
        EVB_WORDS(&args.keys, lease->note_key);
        if (lease->plain_key)
            EVB_WORDS(&args.keys, lease->plain_key, lease->plain_note_key);
        EVB_WORDS(&args.keys, lease->type_key);
        EVB_WORDS(&args.values, lease->type);
    }
    lease->until_ms = evb_clock_boot_ms() + lease->ttl_ms;
    lease->verb = verb;
    if (evb_asks_run(asks, EVB_SCRIPT_LEASE, &args, on_reply, lease))
        return true;
    lease->verb = EVB_KEY_LEASE_NONE;
    return false;
}
