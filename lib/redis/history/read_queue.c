/* read_queue.c - see read_queue.h. */
#include "redis/history/read_queue.h"
#include "base/clock.h"
#include "base/minmax.h"
#include "event/event.h"
#include <string.h>

/* Commands in flight, plus one for each millisecond of the round trip. They keep Redis busy, and
 * delay its other clients by only those pages. */
enum { READS_MIN = 4 };
/* A command serves up to SHARERS_MAX of the first CANDIDATES_MAX waiting reads, because the bus
 * compares every row of the page with each of them. */
enum { SHARERS_MAX = 1024, CANDIDATES_MAX = 4096 };
/* The first budget of a shared page. A lost page may have exceeded client-output-buffer-limit, so
 * the budget then returns to this, and stays there for CUT_MS after a second loss. */
enum { FIRST_BYTES = 32 << 10, CUT_MS = 60000 };
/* Readers share only if they have received similar amounts: under FIRST_BYTES, under this many
 * times as much, and so on. Otherwise a large backlog would fill every page. */
enum { VOLUME_FACTOR = 8 };
/* The link is full if a page takes longer to arrive than these round trips plus this time. */
enum { FULL_LINK_ROUND_TRIPS = 4, FULL_LINK_US = 20000 };
/* On a full link, the turns that a reader leaves to one with the same pattern that can reach it in
 * that time. Otherwise they would keep their distance, and never share. */
enum { DEFERRALS_MAX = 32 };
/* A read with over OVERTAKE_FACTOR times the room of the first one may overtake, once in
 * OVERTAKE_INTERVAL commands. From a distant server it then gets a page in each round trip, while
 * the others lose at most one turn in each interval. */
enum { OVERTAKE_FACTOR = 8, OVERTAKE_INTERVAL = 16 };
enum { WILDCARDS_MAX = 8 }; /* with one literal prefix; filter.lua does not apply more */

struct plan { /* a command that is being formed */
    struct evb_read_command *command;
    const struct evb_read *head;
    int count;
    uint64_t earliest;       /* the lowest entry number that is within the reach of all its reads */
    struct evb_buf lines;    /* patterns and positions, for read.lua */
    struct evb_map patterns; /* a set */
    uint8_t wildcards
        [SHARERS_MAX]; /* the number of such patterns, by the hash of their literal prefix */
    struct evb_filter filter;
    int64_t most, bytes;
};

static void on_reply(const struct evb_reply *reply, void *user);

static struct evb_read *read_of(struct evb_node *node)
{
    return evb_container(node, struct evb_read, node);
}

/* On a full link, parallel reads would only carry the same events several times. */
static int limit_of(const struct evb_read_queue *queue)
{
    if (queue->is_link_full)
        return 1;
    if (queue->is_urgent)
        return EVB_READS_MAX;
    return (int)evb_min(READS_MIN + queue->asks->round_trip_us / 1000, EVB_READS_MAX);
}

/* ---- forming a command ---- */

/* All positions that the history has lost lead to its first entry. */
static uint64_t number_at(const struct plan *plan, struct evb_position at)
{
    struct evb_position first = plan->command->queue->stream->facts.first;
    return evb_position_compare(at, first) < 0 ? first.n : at.n;
}

static uint64_t earliest_for(const struct plan *plan, const struct evb_read *read)
{
    uint64_t number = number_at(plan, read->request.start);
    return number > read->reach ? number - read->reach : 0;
}

/* A start that is only a time has no known distance from others. */
static bool needs_own_start(const struct evb_read *read)
{
    return read->reach == 0 || read->request.start.n == 0;
}

static bool begins_with(const struct evb_read_command *command, const struct evb_read *read)
{
    return evb_position_compare(command->start, read->request.start) == 0 &&
           command->seeks == read->request.seeks;
}

/* A reader with a much larger backlog would fill every page, so the others would wait for it. */
static int volume_class(const struct evb_read *read)
{
    int volume = 0;
    for (int64_t left = read->received / FIRST_BYTES; left > 0; left /= VOLUME_FACTOR)
        volume++;
    return volume;
}

static bool may_share(const struct plan *plan, const struct evb_read *read)
{
    if (read->shrinks != plan->head->shrinks || volume_class(read) != volume_class(plan->head))
        return false;
    if (needs_own_start(plan->head))
        return begins_with(plan->command, read);
    return !needs_own_start(read) && number_at(plan, read->request.start) >= plan->earliest &&
           number_at(plan, plan->command->start) >= earliest_for(plan, read);
}

/* False: with this pattern, Redis would return events that nobody wants. */
static bool add_pattern(struct plan *plan, const struct evb_page_request *request)
{
    const char *pattern = request->pattern;
    if (evb_map_get(&plan->patterns, pattern, strlen(pattern))) {
        plan->most = evb_max(plan->most, request->most);
        return true;
    }

    size_t literal = evb_page_literal_length(request);
    if (pattern[literal]) {
        uint8_t *count = &plan->wildcards[evb_hash(pattern, literal) % sizeof plan->wildcards];
        if (*count == WILDCARDS_MAX)
            return false;
        ++*count;
    }
    evb_map_put(&plan->patterns, pattern, strlen(pattern), plan); /* a duplicate line is harmless */
    evb_buf_printf(&plan->lines, "%s\n", pattern);
    plan->most += request->most;
    return true;
}

static void add_read(struct plan *plan, struct evb_read *read)
{
    struct evb_read_command *command = plan->command;
    const struct evb_page_request *request = &read->request;
    int order = evb_position_compare(request->start, command->start);
    if (order < 0 || (order == 0 && request->seeks)) {
        command->start = request->start;
        command->seeks = request->seeks;
    }
    if (earliest_for(plan, read) > plan->earliest)
        plan->earliest = earliest_for(plan, read);

    evb_list_move(&command->reads, &read->node);
    plan->count++;
    read->deferrals = 0;
    plan->bytes = read->hooks->sending(read, &plan->filter);
}

/* Redis must not leave out an entry that a reader seeks. */
static void add_sought_positions(struct plan *plan)
{
    EVB_LIST_EACH(&plan->command->reads, node) {
        const struct evb_read *read = read_of(node);
        char text[EVB_POSITION_TEXT];
        if (!read->request.seeks || begins_with(plan->command, read))
            continue;
        evb_position_write(read->request.start, text);
        evb_buf_printf(&plan->lines, "%s\n", text);
        plan->most++;
    }
}

static bool send_plan(struct plan *plan)
{
    struct evb_read_command *command = plan->command;
    struct evb_read_queue *queue = command->queue;
    char from[EVB_POSITION_TEXT + 1] = "(";
    evb_position_write(command->start, from + 1);
    command->is_shared = plan->count > 1;
    queue->shared += command->is_shared;
    command->sent = evb_page_sent_now(queue->asks);
    plan->filter.prefix = plan->head->request.prefix;
    plan->filter.patterns = plan->lines.failed ? NULL : plan->lines.data;
    if (command->is_shared)
        plan->filter.reply_bytes = queue->budget;
    return evb_stream_read_page(queue->stream, queue->asks, from + command->seeks, plan->most,
                                plan->bytes, &plan->filter, on_reply, command);
}

/* The next connection or heartbeat makes readers without an answer request their pages again. */
static void end_command(struct evb_read_command *command)
{
    EVB_LIST_EACH(&command->reads, node) {
        evb_list_remove(node);
        read_of(node)->hooks->unanswered(read_of(node));
    }
    command->queue->in_flight--;
    command->queue->shared -= command->is_shared;
    command->queue = NULL;
}

/* Readers with tiny backlogs need a turn for every few events, so they keep the queue long. */
static void let_large_read_overtake(struct evb_read_queue *queue)
{
    if (queue->overtake_wait > 0) {
        queue->overtake_wait--;
        return;
    }

    struct evb_node *first = queue->waiting.next;
    int candidates = 0;
    EVB_LIST_EACH(&queue->waiting, node) {
        if (read_of(node)->request.most > OVERTAKE_FACTOR * read_of(first)->request.most) {
            evb_list_remove(node);
            evb_list_insert(first, node);
            queue->overtake_wait = OVERTAKE_INTERVAL - 1;
            return;
        }
        if (++candidates == CANDIDATES_MAX)
            return;
    }
}

/* Whether `read` will soon need the pages of `head`, but is too far behind to share them yet. A
 * page advances a reader by about twice its reach. */
static bool is_closing_up(const struct evb_read *read, const struct evb_read *head)
{
    uint64_t at = read->request.start.n, ahead = head->request.start.n;
    uint64_t turns = (uint64_t)(DEFERRALS_MAX - head->deferrals);
    return !needs_own_start(read) && at + head->reach < ahead &&
           ahead - at <= 2 * head->reach * turns &&
           strcmp(read->request.pattern, head->request.pattern) == 0;
}

/* Readers that take turns keep their distance, so each would need its own copy of every event. */
static void let_readers_close_up(struct evb_read_queue *queue)
{
    struct evb_read *head = read_of(queue->waiting.next), *last = NULL;
    int candidates = 0;
    EVB_LIST_EACH(&queue->waiting, node) {
        struct evb_read *read = read_of(node);
        if (is_closing_up(read, head) && (!last || read->request.start.n < last->request.start.n))
            last = read;
        if (++candidates == CANDIDATES_MAX)
            break;
    }
    if (!last)
        return;

    head->deferrals++;
    evb_list_remove(&last->node);
    evb_list_insert(&head->node, &last->node);
}

static void send_next(struct evb_read_queue *queue)
{
    struct plan plan = {.command = queue->commands, .head = read_of(queue->waiting.next)};
    while (plan.command->queue)
        plan.command++;
    *plan.command = (struct evb_read_command){
        .queue = queue, .start = plan.head->request.start, .seeks = plan.head->request.seeks};
    evb_list_init(&plan.command->reads);
    queue->in_flight++;

    int candidates = 0;
    EVB_LIST_EACH(&queue->waiting, node) {
        if (may_share(&plan, read_of(node)) && add_pattern(&plan, &read_of(node)->request))
            add_read(&plan, read_of(node));
        if (plan.count == SHARERS_MAX || ++candidates == CANDIDATES_MAX)
            break;
    }
    add_sought_positions(&plan);

    if (!send_plan(&plan))
        end_command(plan.command);
    evb_buf_fini(&plan.lines);
    evb_map_fini(&plan.patterns, NULL);
}

static void send_waiting(struct evb_read_queue *queue)
{
    while (!queue->holds && queue->in_flight < limit_of(queue) &&
           !evb_list_empty(&queue->waiting)) {
        let_large_read_overtake(queue);
        if (queue->is_link_full)
            let_readers_close_up(queue);
        send_next(queue);
    }
}

/* ---- replies ---- */

/* Half of the page's entries, so that a reader advances by at least the other half of the next. */
static uint64_t reach_after(const struct evb_reply *page)
{
    size_t rows = evb_page_row_count(page);
    if (rows == 0 || evb_page_has_status(page, "end"))
        return EVB_READ_REACH;

    const struct evb_reply *first = evb_page_row(page, 0).first;
    const struct evb_reply *last = evb_page_row(page, rows - 1).last;
    struct evb_position from = {0}, to = {0};
    evb_position_read(first->text, first->length, &from);
    evb_position_read(last->text, last->length, &to);
    return to.n > from.n ? (to.n - from.n) / 2 : 0;
}

static void unref_event(void *event)
{
    evbus_event_unref(event);
}

/* A read that the page does not cover goes first again. Its reach is halved, so it ends
 * up with a page that begins at its own start. */
static void deliver_page(struct evb_read_command *command, const struct evb_reply *page)
{
    struct evb_page_split *split = command->is_shared ? evb_page_split_new(page) : NULL;
    if (command->is_shared && !split)
        return;

    struct evb_map decoded;
    evb_map_init(&decoded);
    command->queue->decoded = split ? &decoded : NULL;

    uint64_t reach = reach_after(page);
    struct evb_node uncovered;
    evb_list_init(&uncovered);
    while (!evb_list_empty(&command->reads)) {
        struct evb_read *read = read_of(command->reads.next);
        const struct evb_reply *own =
            split ? evb_page_split_for(split, &read->request, begins_with(command, read)) : page;
        read->reach = own ? reach : read->reach / 2;
        evb_list_remove(&read->node);
        if (own) {
            read->received += evb_page_size_of(own).bytes;
            read->hooks->answered(read, own);
        } else {
            evb_list_push(&uncovered, &read->node);
            read->hooks->unanswered(read);
        }
    }
    evb_list_prepend(&command->queue->waiting, &uncovered);

    command->queue->decoded = NULL;
    evb_map_fini(&decoded, unref_event);
    evb_page_split_free(split);
}

static void deliver_failure(struct evb_read_command *command, const struct evb_reply *reply)
{
    while (!evb_list_empty(&command->reads)) {
        struct evb_read *read = read_of(command->reads.next);
        evb_list_remove(&read->node);
        read->hooks->answered(read, reply);
    }
}

/* A lost page may have exceeded client-output-buffer-limit, so the budget starts again. If it
 * has grown and another page is lost, it stays small. */
static void adapt_budget(const struct evb_read_command *command, const struct evb_reply *reply)
{
    struct evb_read_queue *queue = command->queue;
    int64_t now_ms = evb_clock_mono_ms();
    if (!reply && queue->budget > FIRST_BYTES) {
        if (queue->cut_ms && now_ms - queue->cut_ms < CUT_MS)
            queue->capped_until_ms = now_ms + CUT_MS;
        queue->cut_ms = now_ms;
    } else if (evb_stream_is_page(reply)) {
        struct evb_transfer transfer =
            evb_page_transfer(queue->asks, evb_page_size_of(reply).bytes, command->sent);
        queue->budget =
            evb_pacing_next_budget(queue->budget, &transfer, queue->stream->set.lease_ms);
    }
    if (!reply || now_ms < queue->capped_until_ms)
        queue->budget = evb_min(queue->budget, FIRST_BYTES);
}

static bool has_filled_link(const struct evb_read_command *command)
{
    struct evb_transfer transfer = evb_page_transfer(command->queue->asks, 0, command->sent);
    return transfer.receiving_us > FULL_LINK_ROUND_TRIPS * transfer.round_trip_us + FULL_LINK_US;
}

static void on_reply(const struct evb_reply *reply, void *user)
{
    struct evb_read_command *command = user;
    struct evb_read_queue *queue = command->queue;
    if (command->is_shared)
        adapt_budget(command, reply);
    if (evb_stream_is_page(reply))
        queue->is_link_full = has_filled_link(command);

    queue->holds++;
    if (evb_stream_is_page(reply))
        deliver_page(command, reply);
    else
        deliver_failure(command, reply);
    queue->holds--;

    end_command(command);
    if (reply)
        send_waiting(queue);
}

void evb_read_queue_init(struct evb_read_queue *queue, struct evb_stream *stream,
                         struct evb_asks *asks)
{
    *queue = (struct evb_read_queue){.stream = stream, .asks = asks, .budget = FIRST_BYTES};
    evb_list_init(&queue->waiting);
}

/* A shared command shows that many are arriving. They wait for the next reply, because each would
 * otherwise take a free command for itself. */
void evb_read_queue_add(struct evb_read_queue *queue, struct evb_read *read)
{
    if (evb_list_empty(&read->node))
        evb_list_push(&queue->waiting, &read->node);
    if (queue->shared == 0)
        send_waiting(queue);
}

void evb_read_queue_hold(struct evb_read_queue *queue)
{
    queue->holds++;
}

void evb_read_queue_release(struct evb_read_queue *queue)
{
    queue->holds--;
    if (queue->shared == 0)
        send_waiting(queue);
}

/* A reader of a shared page stays with the others. */
bool evb_read_queue_allows_pipelining(const struct evb_read_queue *queue)
{
    return evb_list_empty(&queue->waiting) && !queue->decoded &&
           queue->pipelined < limit_of(queue) * EVB_PIPELINE_DEPTH;
}

/* ---- sharing events ---- */

evbus_event *evb_read_queue_find_event(const struct evb_read_queue *queue, struct evb_position at)
{
    if (!queue->decoded)
        return NULL;
    return evbus_event_ref(evb_map_get(queue->decoded, (const char *)&at, sizeof at));
}

/* Without memory for the map, the next reader decodes the event again. */
void evb_read_queue_share_event(struct evb_read_queue *queue, evbus_event *event)
{
    if (!queue->decoded)
        return;

    const struct evb_position *at = &event->position;
    if (evb_map_put(queue->decoded, (const char *)at, sizeof *at, event) == 0)
        evbus_event_ref(event);
}

/* ---- measuring ---- */

struct evb_sent evb_page_sent_now(const struct evb_asks *asks)
{
    const struct evb_loop *loop = asks->link->loop;
    return (struct evb_sent){evb_clock_mono_us(), evb_link_receiving_us(asks->link),
                             loop->busy_ms + evb_loop_lag_ms(loop)};
}

struct evb_transfer evb_page_transfer(const struct evb_asks *asks, int64_t bytes,
                                      struct evb_sent sent)
{
    struct evb_sent now = evb_page_sent_now(asks);
    int64_t blocked_ms = evb_min(evb_loop_longest_ms(asks->link->loop), now.busy_ms - sent.busy_ms);
    return (struct evb_transfer){.bytes = bytes,
                                 .took_us = now.at_us - sent.at_us,
                                 .receiving_us = now.receiving_us - sent.receiving_us,
                                 .round_trip_us = asks->round_trip_us,
                                 .blocked_us = blocked_ms * 1000};
}
