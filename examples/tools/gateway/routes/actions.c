/* actions.c - an operator's changes to the fleet. Each is limited to the types of its token. */
#include "actions.h"
#include "fleet.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum {
    BATCH_MS = 3000, /* so that the request ends before its timeout */
    LETTERS_IN_FLIGHT = 16
};

/* ---- the body ---- */

static const char *text_at(const json_t *body, const char *key)
{
    return json_string_value(
        json_object_get(body, strcmp(key, "type") == 0 ? body_type_key(body) : key));
}

/* An object with only the keys of the NULL-terminated list, all strings, of which the first
 * `required` must be present. An ignored key could select too much. NULL: refused. */
static json_t *read_body(struct request *request, const char *const *keys, int required)
{
    json_t *body =
        json_loadb(request->body.bytes, request->body.length, JSON_REJECT_DUPLICATES, NULL);
    char names[64] = "";
    size_t found = 0;
    bool is_valid = json_is_object(body);
    for (int i = 0; keys[i]; i++) {
        size_t used = strlen(names);
        const char *text = text_at(body, keys[i]);
        bool is_present = text && *text;
        found += is_present;
        is_valid &= is_present || i >= required;
        snprintf(names + used, sizeof names - used, "%s%s", i ? ", " : "", keys[i]);
    }
    if (!is_valid || found != json_object_size(body))
        request_refuse(request, 400, "the body must be a JSON object with these strings: %s",
                       names);
    else if (gateway_is_busy(request->gateway))
        request_refuse(request, 429, "too many queries are pending: try again");
    else
        return body;
    json_decref(body);
    return NULL;
}

/* False: refused. */
static bool require_type(struct request *request, const char *type)
{
    if (access_covers(&request->pass.access, type))
        return true;
    request_log_refusal(request, "the token does not cover the type of the fleet action");
    request_refuse(request, 403,
                   "the token does not cover %.255s: add a pattern to its line in the file given "
                   "with --tokens",
                   type);
    return false;
}

static void refuse(struct request *request, int error, const char *message)
{
    if (error == EVBUS_ENOENT)
        request_refuse(request, 404, "%s", message);
    else
        request_refuse_error(request, error, message);
}

/* ---- actions with one command ---- */

static void on_done(struct job *job)
{
    struct request *request = job->owner;
    fleet_invalidate();
    if (request)
        request->job = NULL;
    if (request && job->error)
        refuse(request, job->error, job->reason);
    else if (request)
        request_answer_json_take(request, 200, json_pack("{s:i}", "count", job->result));
    job_free(job);
}

/* NULL: refused. */
static struct job *prepare(struct request *request, const char *type)
{
    if (!require_type(request, type))
        return NULL;
    struct job *job = job_new(request->gateway, request, on_done);
    if (!job)
        request_refuse(request, 503, "out of memory");
    return job;
}

static void wait_for(struct request *request, struct job *job, int rc)
{
    if (job_started(job, rc))
        request_wait(request, job);
    else
        refuse(request, rc, evbus_last_error());
}

typedef int (*typed_action)(evbus *bus, const char *type, const char *name, evbus_done_fn fn,
                            void *user);

static void run(struct request *request, const char *key, typed_action action)
{
    json_t *body = read_body(request, (const char *const[]){"type", key, NULL}, 2);
    const char *type = text_at(body, "type");
    struct job *job = body ? prepare(request, type) : NULL;
    if (job)
        wait_for(request, job,
                 action(request->gateway->bus, type, text_at(body, key), job_on_result, job));
    json_decref(body);
}

void action_pause(struct request *request)
{
    run(request, "group", evbus_group_pause_async);
}

void action_resume(struct request *request)
{
    run(request, "group", evbus_group_resume_async);
}

void action_purge(struct request *request)
{
    run(request, "group", evbus_group_purge_async);
}

void action_cancel(struct request *request)
{
    run(request, "id", evbus_cancel_async);
}

/* A name does not say which types it covers, so this needs a token for all. */
void action_delete(struct request *request)
{
    json_t *body = read_body(request, (const char *const[]){"name", NULL}, 1);
    struct job *job = body ? prepare(request, ">") : NULL;
    if (job)
        wait_for(request, job,
                 evbus_durable_delete_async(request->gateway->bus, text_at(body, "name"),
                                            job_on_result, job));
    json_decref(body);
}

/* ---- one job ---- */

static void on_job_changed(struct job *job)
{
    struct request *request = job->owner;
    if (request && job->error == EVBUS_EREMOTE) { /* its state does not allow the change */
        request->job = job->owner = NULL;
        request_refuse(request, 409, "%s", job->reason);
    }
    on_done(job);
}

/* A reference begins with the job's type, and the library acts on no other. */
static void change_job(struct request *request,
                       int (*action)(evbus *bus, const char *ref, evbus_done_fn fn, void *user))
{
    json_t *body = read_body(request, (const char *const[]){"ref", NULL}, 1);
    const char *ref = body ? text_at(body, "ref") : "";
    char type[512];
    snprintf(type, sizeof type, "%.*s", (int)strcspn(ref, " "), ref);
    struct job *job = body ? prepare(request, type) : NULL;
    if (job) {
        job->done = on_job_changed;
        wait_for(request, job, action(request->gateway->bus, ref, job_on_result, job));
    }
    json_decref(body);
}

void action_run_job(struct request *request)
{
    change_job(request, evbus_job_run_async);
}

void action_remove_job(struct request *request)
{
    change_job(request, evbus_job_remove_async);
}

/* ---- dead letters: a query for each slice, and a command for each letter, oldest first ---- */

typedef int (*letter_action)(evbus *bus, const evbus_event *letter, evbus_done_fn fn, void *user);

struct batch {
    struct job link; /* its owner is the request, or NULL once that has ended */
    letter_action action;
    json_t *body;               /* owned */
    struct selection selection; /* points into the body and `newest` */
    evbus_event *newest; /* ref: the last letter to settle, because retried events can fail again */
    evbus_list *letters; /* owned: the current slice */
    int left;            /* its letters that have not been examined */
    bool has_next_slice;
    int64_t end_ms;
    int in_flight, done, failed;
    int omitted; /* letters that are too large to be read */
    int error;   /* the first one */
    char reason[sizeof((struct job *)0)->reason];
};

static void batch_fail(struct batch *batch, int error, const char *reason)
{
    if (batch->failed++ > 0)
        return;
    batch->error = error;
    snprintf(batch->reason, sizeof batch->reason, "%s", reason);
}

static json_t *batch_result(const struct batch *batch)
{
    bool has_more = batch->left > 0 || batch->has_next_slice;
    json_t *result =
        json_pack("{s:i, s:i, s:b, s:o*}", "count", batch->done, "failed", batch->failed, "more",
                  has_more, "error", batch->failed ? json_string(batch->reason) : NULL);
    gateway_add_omitted(result, batch->omitted);
    return result;
}

static void batch_end(struct batch *batch)
{
    struct request *request = batch->link.owner;
    fleet_invalidate();
    if (request)
        request->job = NULL;
    if (request && batch->failed && !batch->done)
        refuse(request, batch->error, batch->reason);
    else if (request)
        request_answer_json_take(request, 200, batch_result(batch));
    evbus_list_free(batch->letters);
    evbus_event_unref(batch->newest);
    json_decref(batch->body);
    free(batch);
}

static void on_letter(struct job *job);
static void on_slice(struct job *job);

/* Nothing more starts once the request has ended. */
static bool is_wanted(const struct batch *batch)
{
    const struct request *request = batch->link.owner;
    return request && !request->gateway->ending;
}

/* Ends the batch if the query cannot start. */
static void batch_query(struct batch *batch, const char *start, void (*done)(struct job *job))
{
    struct request *request = batch->link.owner;
    char *query = selection_query(&batch->selection, start);
    request_wait_for_search(request, &batch->link);
    if (!query)
        evbus_set_error(EVBUS_ENOMEM, "out of memory");
    if (!query || !gateway_ask_history(request->gateway, query, batch, done)) {
        batch_fail(batch, evbus_last_code(), evbus_last_error());
        batch_end(batch);
    }
    free(query);
}

static void query_next_slice(struct batch *batch)
{
    char start[100];
    snprintf(start, sizeof start, "dead=yes limit=100000 after=%s",
             evbus_event_timestamp(evbus_list_at(batch->letters, 0)));
    evbus_list_free(batch->letters);
    batch->letters = NULL;
    batch->selection.until = evbus_event_timestamp(batch->newest);
    batch_query(batch, start, on_slice);
}

/* A query by id also finds the letters of the event with that id, in every group. */
static bool is_selected(const struct batch *batch, const struct request *request,
                        const evbus_event *letter)
{
    const char *id = batch->selection.id;
    return (!id || strcmp(id, evbus_event_id(letter)) == 0) &&
           selection_has_letter(&batch->selection, &request->pass.access, letter);
}

/* A request that has settled nothing goes on, or each repetition would end at the same letter. */
static bool has_time(const struct batch *batch)
{
    return is_wanted(batch) && (now_ms() < batch->end_ms || batch->done + batch->failed == 0);
}

static void batch_continue(struct batch *batch)
{
    struct request *request = batch->link.owner;
    while (batch->left > 0 && has_time(batch) && batch->in_flight < LETTERS_IN_FLIGHT) {
        const evbus_event *letter = evbus_list_at(batch->letters, --batch->left);
        if (!is_selected(batch, request, letter))
            continue;
        struct job *job = job_new(request->gateway, batch, on_letter);
        if (!job)
            batch_fail(batch, EVBUS_ENOMEM, "out of memory");
        else if (job_started(job, batch->action(request->gateway->bus, letter, job_on_result, job)))
            batch->in_flight++;
        else
            batch_fail(batch, evbus_last_code(), evbus_last_error());
    }
    if (batch->in_flight > 0)
        return;
    if (batch->has_next_slice && has_time(batch))
        query_next_slice(batch);
    else
        batch_end(batch);
}

static void on_letter(struct job *job)
{
    struct batch *batch = job->owner;
    batch->in_flight--;
    if (job->error)
        batch_fail(batch, job->error, job->reason);
    else
        batch->done += job->result;
    job_free(job);
    batch_continue(batch);
}

/* Frees the query's job, and returns its letters. NULL: the batch has ended. */
static evbus_list *take_letters(struct batch *batch, struct job *job)
{
    evbus_list *letters = NULL;
    const struct request *request = batch->link.owner;
    if (request && !job->error) {
        int count = gateway_count_omitted(job->list, &request->pass.access, batch->selection.type);
        if (count > batch->omitted) /* the queries overlap */
            batch->omitted = count;
    }
    if (job->error) {
        batch_fail(batch, job->error, job->reason);
    } else if (evbus_list_count(job->list) == 0) {
        batch->has_next_slice = false;
    } else if (is_wanted(batch)) {
        letters = job->list;
        job->list = NULL;
    }
    job_free(job);
    if (!letters)
        batch_end(batch);
    return letters;
}

static void on_slice(struct job *job)
{
    struct batch *batch = job->owner;
    evbus_list *letters = take_letters(batch, job);
    if (!letters)
        return;
    batch->letters = letters;
    batch->left = evbus_list_count(letters);
    batch->has_next_slice =
        evbus_event_time_us(evbus_list_at(letters, 0)) < evbus_event_time_us(batch->newest);
    if (batch->done == 0)
        batch->end_ms = now_ms() + BATCH_MS;
    request_wait(batch->link.owner, &batch->link);
    batch_continue(batch);
}

static void on_newest(struct job *job)
{
    struct batch *batch = job->owner;
    evbus_list *letters = take_letters(batch, job);
    if (!letters)
        return;
    batch->newest = evbus_event_ref(evbus_list_at(letters, 0));
    evbus_list_free(letters);
    batch_query(batch, "dead=yes limit=100000 after=all", on_slice);
}

/* False: refused. */
static bool read_selection(struct request *request, const json_t *body, struct selection *selection)
{
    *selection = (struct selection){text_at(body, "type"), text_at(body, "group"),
                                    text_at(body, "id"), text_at(body, "until"), NULL};
    if (selection->id || (selection->type && selection->group))
        return !selection->type || require_type(request, selection->type);
    request_refuse(request, 400, "the body needs \"id\", or \"type\" and \"group\"");
    return false;
}

static void run_on_letters(struct request *request, letter_action action)
{
    struct selection selection;
    json_t *body =
        read_body(request, (const char *const[]){"id", "type", "group", "until", NULL}, 0);
    if (!body || !read_selection(request, body, &selection)) {
        json_decref(body);
        return;
    }
    struct batch *batch = malloc(sizeof *batch);
    if (!batch) {
        request_refuse(request, 503, "out of memory");
        json_decref(body);
        return;
    }
    *batch = (struct batch){.link.owner = request,
                            .action = action,
                            .body = body,
                            .selection = selection,
                            .has_next_slice = true};
    batch_query(batch, "dead=yes limit=1", on_newest);
}

void action_retry(struct request *request)
{
    run_on_letters(request, evbus_dead_retry_async);
}

void action_drop(struct request *request)
{
    run_on_letters(request, evbus_dead_drop_async);
}
