/* group_batch.c - sends the calls of idle groups together, and distributes the replies. Loop
 * only. */
#include "features/group/group_batch.h"
#include "base/alloc.h"
#include <stdio.h>
#include <string.h>

/* Bounds the duration of a call. A group adds up to 26 words, and hosted servers accept 3,999. */
enum { GROUPS_MAX = 100 };

static const char *const script_names[EVB_SCRIPTS] = {
    [EVB_SCRIPT_MEMBER] = "member", [EVB_SCRIPT_FEED] = "feed", [EVB_SCRIPT_TAKEOVER] = "takeover"};

struct call {
    struct evb_node node;
    struct evb_batch_caller caller;
    enum evb_script script; /* EVB_SCRIPTS: it is a command */
    char name[16];
    struct evb_args args; /* owned */
};

struct batch {
    struct evb_node node, calls;
    struct evb_batcher *batcher;
};

static struct call *call_at(struct evb_node *node)
{
    return evb_container(node, struct call, node);
}

static void call_free(struct call *call)
{
    evb_list_remove(&call->node);
    evb_args_fini(&call->args);
    evb_free(call);
}

static void batch_free(struct batch *batch)
{
    EVB_LIST_EACH(&batch->calls, node)
        call_free(call_at(node));
    evb_list_remove(&batch->node);
    evb_free(batch);
}

/* ---- replies ---- */

static void answer(struct call *call, const struct evb_reply *reply)
{
    const struct evb_batch_caller caller = call->caller;
    call_free(call);
    --*caller.pending;
    caller.fn(reply, caller.user);
}

static bool send_command(struct evb_asks *asks, const struct call *call)
{
    const struct evb_words *key = &call->args.keys, *values = &call->args.values;
    struct evb_buf out = {0};
    if (!evb_asks_expect(asks, call->caller.fn, call->caller.user))
        return false;
    evb_buf_printf(&out, "*%zu\r\n", 2 + values->count);
    evb_script_word(&out, call->name, strlen(call->name));
    evb_buf_add(&out, key->encoded.data, key->encoded.length);
    evb_buf_add(&out, values->encoded.data, values->encoded.length);
    evb_link_send_buf(asks->link, &out);
    evb_buf_fini(&out);
    return true;
}

static void send_alone(struct evb_batcher *batcher, struct call *call)
{
    struct evb_asks *asks = evb_redis_commands(batcher->redis);
    const struct evb_batch_caller *caller = &call->caller;
    if (call->script == EVB_SCRIPTS
            ? !send_command(asks, call)
            : !evb_asks_run(asks, call->script, &call->args, caller->fn, caller->user)) {
        answer(call, NULL);
        return;
    }
    --*caller->pending;
    evb_asks_tally(asks, caller->pending);
    call_free(call);
}

static void on_reply(const struct evb_reply *reply, void *user)
{
    struct batch *batch = user;
    struct evb_batcher *batcher = batch->batcher;
    size_t count = evb_reply_fits(reply, "[.*.]") ? reply->count : 0, i = 0;
    EVB_LIST_EACH(&batch->calls, node) {
        const struct evb_reply *item = i < count ? reply->item[i++] : NULL;
        if (!reply || (item && item->kind != EVB_REPLY_ERROR))
            answer(call_at(node), item);
        else if (item || count == 0)
            send_alone(batcher, call_at(node));
        else /* the script has stopped before this call */
            evb_list_move(&batcher->calls, node);
    }
    batch_free(batch);
    evb_batcher_send(batcher);
}

/* ---- sending ---- */

static void add_args(struct evb_args *args, const struct call *call)
{
    const struct evb_buf *values = &call->args.values.encoded;
    evb_words_copy(&args->keys, &call->args.keys);
    evb_words_printf(&args->values, "%s %zu%.*s", call->name, call->args.keys.count,
                     (int)values->length, values->data);
}

/* Takes the first calls. Those of one group are consecutive. */
static void send_batch(struct evb_batcher *batcher, struct batch *batch)
{
    struct evb_args args = {0};
    const void *group = NULL;
    int groups = 0;
    batch->batcher = batcher;
    evb_list_init(&batch->calls);
    evb_list_push(&batcher->sent, &batch->node);
    EVB_WORDS(&args.keys, evb_redis_key(batcher->redis, EVB_KEY_GROUPS));
    EVB_LIST_EACH(&batcher->calls, node) {
        struct call *call = call_at(node);
        if (call->caller.user != group && ++groups > GROUPS_MAX)
            break;
        group = call->caller.user;
        add_args(&args, call);
        evb_list_move(&batch->calls, &call->node);
    }
    if (evb_redis_run(batcher->redis, EVB_SCRIPT_BATCH, &args, on_reply, batch))
        return;
    EVB_LIST_EACH(&batch->calls, node)
        answer(call_at(node), NULL);
    batch_free(batch);
}

static struct call *add_call(struct evb_batcher *batcher, enum evb_script script, const char *name,
                             const struct evb_args *args, struct evb_batch_caller caller)
{
    bool is_whole = !args->keys.encoded.failed && !args->values.encoded.failed;
    struct call *call = name && is_whole ? evb_alloc(sizeof *call) : NULL;
    if (!call)
        return NULL;
    *call = (struct call){.caller = caller, .script = script, .args = *args};
    snprintf(call->name, sizeof call->name, "%s", name);
    evb_list_push(&batcher->calls, &call->node);
    ++*caller.pending;
    return call;
}

void evb_batcher_init(struct evb_batcher *batcher, struct evb_redis *redis)
{
    batcher->redis = redis;
    evb_list_init(&batcher->calls);
    evb_list_init(&batcher->sent);
}

void evb_batcher_fini(struct evb_batcher *batcher)
{
    EVB_LIST_EACH(&batcher->sent, node) {
        struct batch *batch = evb_container(node, struct batch, node);
        evb_redis_forget(batcher->redis, batch);
        batch_free(batch);
    }
}

bool evb_batcher_run(struct evb_batcher *batcher, enum evb_script script, struct evb_args *args,
                     struct evb_batch_caller caller)
{
    return add_call(batcher, script, script_names[script], args, caller) != NULL;
}

bool evb_batcher_command(struct evb_batcher *batcher, const char *const words[],
                         struct evb_batch_caller caller)
{
    struct evb_args args = {0};
    for (size_t i = 1; words[i]; i++)
        EVB_WORDS(i == 1 ? &args.keys : &args.values, words[i]);
    if (add_call(batcher, EVB_SCRIPTS, words[0], &args, caller))
        return true;
    evb_args_fini(&args);
    return false;
}

void evb_batcher_send(struct evb_batcher *batcher)
{
    while (!evb_list_empty(&batcher->calls)) {
        struct batch *batch = evb_alloc(sizeof *batch);
        if (batch)
            send_batch(batcher, batch);
        else
            send_alone(batcher, call_at(batcher->calls.next));
    }
}
