/* key_lease.c - taking, renewing and giving back leases. Loop only. */
#include "features/claim/key_lease.h"
#include "base/clock.h"
#include "redis/history/stream.h"

static const char *const verbs[] = {[EVB_KEY_LEASE_TAKE] = "take",
                                    [EVB_KEY_LEASE_DONE] = "done",
                                    [EVB_KEY_LEASE_RELEASE] = "release"};

static void on_reply(const struct evb_reply *reply, void *user);

static bool call(struct evb_key_lease *lease)
{
    const char *words[] = {"1", lease->key, verbs[lease->verb], lease->owner,
                           EVB_NUMBER(lease->ttl_ms)};
    lease->until_ms = evb_clock_boot_ms() + lease->ttl_ms;
    return evb_asks_call(lease->asks, EVB_SCRIPT_LEASE, words, EVB_COUNT(words), on_reply, lease);
}

/* {1, "" or owner, 0}, {0, owner, ms left}, {2, "done", ms left} */
static bool is_lease(const struct evb_reply *reply)
{
    return reply->kind == EVB_REPLY_ARRAY && reply->count == 3 &&
           reply->item[0]->kind == EVB_REPLY_INTEGER && reply->item[1]->kind == EVB_REPLY_STRING &&
           reply->item[2]->kind == EVB_REPLY_INTEGER;
}

static void read_answer(struct evb_key_lease_answer *answer, const struct evb_reply *reply)
{
    if (!reply) {
        answer->result = EVB_KEY_LEASE_LOST;
    } else if (reply->kind == EVB_REPLY_ERROR) {
        answer->result = evb_error_is(reply->text, EVB_ERROR_RETRY) ? EVB_KEY_LEASE_PASSES
                                                                    : EVB_KEY_LEASE_REFUSED;
        answer->error = reply->text;
    } else if (!is_lease(reply)) {
        answer->result = EVB_KEY_LEASE_REFUSED;
        answer->error = "not the answer of the script";
    } else if (reply->item[0]->integer == 1) {
        answer->result = EVB_KEY_LEASE_OK;
        answer->was_free = reply->item[1]->length == 0;
    } else {
        answer->result = reply->item[0]->integer == 2 ? EVB_KEY_LEASE_OVER : EVB_KEY_LEASE_OTHERS;
        answer->holder = reply->item[1]->text;
        answer->left_ms = reply->item[2]->integer;
    }
}

static void tell(struct evb_key_lease *lease, struct evb_key_lease_answer answer)
{
    enum evb_key_lease_verb next = lease->next;
    lease->verb = lease->next = EVB_KEY_LEASE_NONE;
    lease->fn(lease, &answer);
    if (next != EVB_KEY_LEASE_NONE && answer.result != EVB_KEY_LEASE_LOST)
        evb_key_lease_ask(lease->asks, lease, next);
}

static void on_reply(const struct evb_reply *reply, void *user)
{
    struct evb_key_lease *lease = user;
    struct evb_key_lease_answer answer = {.verb = lease->verb};
    read_answer(&answer, reply);
    tell(lease, answer);
}

bool evb_key_lease_ask(struct evb_asks *asks, struct evb_key_lease *lease,
                       enum evb_key_lease_verb verb)
{
    lease->asks = asks;
    if (lease->verb != EVB_KEY_LEASE_NONE) {
        lease->next = verb;
        return true;
    }
    lease->verb = verb;
    if (call(lease))
        return true;
    lease->verb = EVB_KEY_LEASE_NONE;
    return false;
}
