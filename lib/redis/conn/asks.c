/* asks.c - questions to Redis among the events. Loop only. */
#include "redis/conn/asks.h"
#include "base/alloc.h"
#include "base/clock.h"
#include "redis/conn/denial.h"
#include <string.h>

struct ask {
    struct evb_node node;
    uint64_t after; /* commands for events before it */
    evb_ask_fn fn;  /* NULL: nobody wants to know any more */
    void *user;
    int64_t sent_us; /* monotonic */
    int *pending;    /* borrowed: see evb_asks_tally(); or NULL */

    /* of a script that may have to be called again */
    struct evb_buf command; /* as it was first sent; data NULL: there is none */
    size_t head, count;     /* bytes before its words, and how many these are */
    enum evb_script script;
    bool follows;  /* one before it was called again, and so is this one */
    bool repeated; /* it has been called again */
    bool gave_up;  /* it was repeated with the text, so a further NOSCRIPT is final */
    bool loaded;   /* the script's text has been sent since this call */
};

/* No later command relies on the effect of these scripts before their reply has arrived. The others
 * acknowledge jobs, pass on leases, or fix a position or a group for the following events. */
static const bool may_run_late[EVB_SCRIPTS] = {
    [EVB_SCRIPT_FENCE] = true,   [EVB_SCRIPT_LATEST] = true,   [EVB_SCRIPT_HOLDER] = true,
    [EVB_SCRIPT_PROMOTE] = true, [EVB_SCRIPT_TAKEOVER] = true, [EVB_SCRIPT_PEERS] = true,
    [EVB_SCRIPT_FORGET] = true,  [EVB_SCRIPT_MISSING] = true,  [EVB_SCRIPT_LETTERS] = true,
    [EVB_SCRIPT_UPKEEP] = true,  [EVB_SCRIPT_TALLY] = true,    [EVB_SCRIPT_GROUP] = true,
    [EVB_SCRIPT_DUE] = true,     [EVB_SCRIPT_WAITING] = true,  [EVB_SCRIPT_BATCH] = true,
    [EVB_SCRIPT_JOBS] = true,    [EVB_SCRIPT_SIZES] = true};

static bool needs_text(const struct evb_asks *asks, enum evb_script script)
{
    return asks->text[script] == EVB_TEXT_NEEDED ||
           (asks->text[script] == EVB_TEXT_UNKNOWN && !may_run_late[script]);
}

void evb_asks_init(struct evb_asks *asks, struct evb_link *link, const uint64_t *written,
                   struct evb_scripts *scripts)
{
    *asks = (struct evb_asks){.link = link, .written = written, .scripts = scripts};
    evb_list_init(&asks->list);
}

/* Its reply comes behind those to all that is written. */
static void push(struct evb_asks *asks, struct ask *ask)
{
    ask->after = *asks->written;
    ask->sent_us = evb_clock_mono_us();
    evb_list_push(&asks->list, &ask->node);
    asks->count++;
}

static struct ask *expect(struct evb_asks *asks, evb_ask_fn fn, void *user)
{
    if (asks->link->stage != EVB_LINK_UP)
        return NULL;
    struct ask *ask = evb_calloc(1, sizeof *ask);
    if (!ask) {
        asks->link->gate.error = evb_gate_no_memory;
        return NULL;
    }
    ask->fn = fn;
    ask->user = user;
    push(asks, ask);
    return ask;
}

bool evb_asks_expect(struct evb_asks *asks, evb_ask_fn fn, void *user)
{
    return expect(asks, fn, user) != NULL;
}

bool evb_asks_send(struct evb_asks *asks, const char *const *words, evb_ask_fn fn, void *user)
{
    if (!evb_asks_expect(asks, fn, user))
        return false;
    evb_link_command(asks->link, words);
    return true;
}

/* The server answers in the script's place, so that replies stay in order. */
static bool refuse(struct evb_asks *asks, evb_ask_fn fn, void *user)
{
    const char *words[] = {"EVAL", "return redis.error_reply(ARGV[1])", "0", asks->barred, NULL};
    return evb_asks_send(asks, words, fn, user);
}

static bool call(struct evb_asks *asks, enum evb_script script, const struct evb_args *args,
                 evb_ask_fn fn, void *user)
{
    struct evb_buf out = {0};
    size_t count = evb_args_count(args);
    if (asks->barred[0])
        return refuse(asks, fn, user);
    if (asks->link->stage != EVB_LINK_UP)
        return false;
    evb_buf_reserve(&out, 255); /* most commands fit */
    evb_script_begin(asks->scripts, &out, script, needs_text(asks, script), count);
    size_t head = out.length;
    evb_args_write(args, &out);
    struct ask *ask = out.failed ? NULL : expect(asks, fn, user);
    if (!ask) {
        asks->link->gate.error = evb_gate_no_memory;
        evb_buf_fini(&out);
        return false;
    }
    evb_link_send(asks->link, out.data, out.length);
    ask->command = out;
    ask->head = head;
    ask->count = count;
    ask->script = script;
    asks->text[script] = EVB_TEXT_CACHED;
    return true;
}

bool evb_asks_run(struct evb_asks *asks, enum evb_script script, struct evb_args *args,
                  evb_ask_fn fn, void *user)
{
    bool sent = call(asks, script, args, fn, user);
    evb_args_fini(args);
    return sent;
}

void evb_asks_tally(struct evb_asks *asks, int *pending)
{
    evb_container(asks->list.prev, struct ask, node)->pending = pending;
    ++*pending;
}

static struct ask *first(const struct evb_asks *asks)
{
    return evb_container(asks->list.next, struct ask, node);
}

bool evb_asks_expects(const struct evb_asks *asks, uint64_t answered)
{
    return !evb_list_empty(&asks->list) && first(asks)->after == answered;
}

/* What follows for the same function and user is called again, too, so that it stays in order even
 * if another process has loaded the text in between. Scripts are idempotent, because a reply may be
 * lost with the connection. A pipeline of calls to one script sends its text only once. */
static void call_again(struct evb_asks *asks, struct ask *ask, bool whole)
{
    struct evb_buf out = {0};
    EVB_LIST_EACH(&asks->list, node) {
        struct ask *other = evb_container(node, struct ask, node);
        bool is_later = !(ask->follows && other->repeated);
        other->follows |= is_later && other->fn == ask->fn && other->user == ask->user;
        other->loaded |= whole && other->script == ask->script;
    }
    evb_script_begin(asks->scripts, &out, ask->script, whole, ask->count);
    evb_buf_add(&out, ask->command.data + ask->head, ask->command.length - ask->head);
    evb_link_send_buf(asks->link, &out);
    evb_buf_fini(&out);
    ask->follows = ask->loaded = false;
    ask->repeated = true;
    ask->gave_up = whole;
    push(asks, ask);
    asks->text[ask->script] = EVB_TEXT_CACHED;
    evb_link_flush(asks->link); /* no other code flushes during the handshake */
}

/* Every bus with a history calls send_barrier.lua first. A server that lacks it has probably just
 * started or been promoted, and lacks the others too: trying their digests would waste round
 * trips. */
static void expect_empty_cache(struct evb_asks *asks)
{
    for (int script = 0; script < EVB_SCRIPTS; script++)
        if (asks->text[script] == EVB_TEXT_UNKNOWN)
            asks->text[script] = EVB_TEXT_NEEDED;
}

void evb_asks_answer(struct evb_asks *asks, const struct evb_reply *reply)
{
    struct ask *ask = first(asks);
    bool error = reply && reply->kind == EVB_REPLY_ERROR;
    bool unknown = error && evb_error_wants_script(reply->text);
    evb_list_remove(&ask->node);
    asks->count--;
    int64_t took_us = evb_clock_mono_us() - ask->sent_us;
    if (reply && took_us > 0 && (!asks->round_trip_us || took_us < asks->round_trip_us))
        asks->round_trip_us = took_us;
    if (unknown && ask->command.data && ask->script == EVB_SCRIPT_FENCE)
        expect_empty_cache(asks);
    if (error && ask->command.data) /* BUSY, say: it may have been the call with the text */
        asks->text[ask->script] = EVB_TEXT_NEEDED;
    if (reply && ask->fn && ask->command.data && ((unknown && !ask->gave_up) || ask->follows)) {
        call_again(asks, ask, error && !ask->loaded);
        return;
    }
    char denial[EVB_DENIAL_TEXT];
    struct evb_reply named;
    if (error && ask->command.data) {
        named = *reply;
        named.text =
            evb_denial_of_call(reply->text, ask->script, ask->command.data + ask->head, denial);
        named.length = strlen(named.text);
        reply = &named;
    }
    evb_ask_fn fn = ask->fn;
    void *user = ask->user;
    if (fn && ask->pending)
        --*ask->pending;
    evb_buf_fini(&ask->command);
    evb_free(ask);
    if (fn)
        fn(reply, user);
}

void evb_asks_lost(struct evb_asks *asks)
{
    memset(asks->text, 0, sizeof asks->text);
    asks->barred[0] = '\0';
    asks->round_trip_us = 0;
    while (!evb_list_empty(&asks->list))
        evb_asks_answer(asks, NULL);
}

void evb_asks_forget(struct evb_asks *asks, const void *user)
{
    EVB_LIST_EACH(&asks->list, node) {
        struct ask *ask = evb_container(node, struct ask, node);
        if (ask->user == user)
            ask->fn = NULL;
    }
}

void evb_asks_drop(struct evb_asks *asks)
{
    EVB_LIST_EACH(&asks->list, node)
        evb_container(node, struct ask, node)->fn = NULL;
    evb_asks_lost(asks);
}
