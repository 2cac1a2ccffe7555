/* search.c - waits for a history query, and pages through jobs. */
#include "search.h"
#include "fields.h"
#include "output.h"
#include "progress.h"
#include <poll.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

enum { POLL_MS = 2, PAGE = 1000 };

struct answer {
    atomic_bool is_left; /* by the callback or the waiting thread; the second to leave frees it */
    evbus_list *list;
    int error;
    char message[512];
};

/* On the bus's loop. */
static void on_list(evbus_list *list, int error, void *user)
{
    struct answer *answer = user;
    answer->list = list;
    answer->error = error;
    snprintf(answer->message, sizeof answer->message, "%s", error ? evbus_last_error() : "");
    if (atomic_exchange(&answer->is_left, true)) {
        evbus_list_free(list);
        free(answer);
    }
}

static void wait_while_redis_answers(const struct search *search, struct answer *answer)
{
    int64_t first = evbus_stat(search->bus, "query_pages"), seen = first, heard_ms = cli_now_ms();
    while (!atomic_load(&answer->is_left) && cli_now_ms() - heard_ms < search->wait_ms) {
        poll(NULL, 0, POLL_MS);
        int64_t pages = evbus_stat(search->bus, "query_pages");
        if (pages != seen)
            heard_ms = cli_now_ms();
        seen = pages;
        progress_set(pages - first);
    }
}

static enum progress_kind kind_of(const struct search *search)
{
    return search->cli->inspects ? PROGRESS_QUERY : PROGRESS_CHANGE;
}

static json_t *read_page(const struct search *search, const char *start, const char *cursor,
                         int64_t most)
{
    char limit[16];
    snprintf(limit, sizeof limit, "%d", most < PAGE ? (int)most : PAGE);
    char *query =
        search_query(start, (const char *const[]){"limit", limit, "cursor", cursor, NULL});
    char *text = query ? evbus_jobs_json(search->bus, query, search->wait_ms) : NULL;
    json_t *page = text ? json_loads(text, JSON_ALLOW_NUL, NULL) : NULL;
    if (text && !page)
        evbus_set_error(EVBUS_ENOMEM, "out of memory");
    evbus_string_free(text);
    free(query);
    return page;
}

char *search_query(const char *start, const char *const *options)
{
    char *query = NULL;
    size_t length;
    FILE *out = open_memstream(&query, &length);
    bool is_whole = out && fputs(start, out) >= 0;
    for (; is_whole && *options; options += 2) {
        char *quoted = options[1] ? evbus_quote(options[1]) : NULL;
        is_whole = !options[1] || (quoted && fprintf(out, " %s=%s", options[0], quoted) > 0);
        evbus_string_free(quoted);
    }
    if (out && fclose(out) == 0 && is_whole)
        return query;
    free(query);
    evbus_set_error(EVBUS_ENOMEM, "out of memory");
    return NULL;
}

evbus_list *search_history(const struct search *search, const char *query, const char *what)
{
    struct answer *answer = query ? calloc(1, sizeof *answer) : NULL;
    if (!answer)
        evbus_set_error(EVBUS_ENOMEM, "out of memory");
    if (!answer || evbus_history_async(search->bus, query, on_list, answer) != 0) {
        free(answer);
        return NULL;
    }
    progress_begin(search->cli, kind_of(search), what, 0);
    wait_while_redis_answers(search, answer);
    progress_end();
    if (!atomic_exchange(&answer->is_left, true)) {
        char message[128];
        snprintf(message, sizeof message,
                 "no answer to the query within %d ms: check Redis, or raise --timeout",
                 search->wait_ms);
        evbus_set_error(EVBUS_ETIMEDOUT, message);
        return NULL;
    }
    evbus_list *list = answer->list;
    if (!list)
        evbus_set_error(answer->error, answer->message);
    free(answer);
    return list;
}

void search_report_omitted(int64_t count)
{
    if (count <= 0)
        return;
    output_flush();
    cli_error(
        "%lld event%s left out, because the data exceeds event.max.bytes: " SEARCH_SIZE_ADVICE,
        (long long)count, count == 1 ? " was" : "s were");
}

int64_t search_jobs(const struct search *search, const char *query, int64_t limit, search_job_fn fn,
                    void *user)
{
    json_t *page = query ? read_page(search, query, NULL, limit + 1) : NULL;
    int64_t count = 0;
    progress_begin(search->cli, kind_of(search), "searching", field_number(page, "total"));
    while (page) {
        const json_t *jobs = json_object_get(page, "jobs");
        const char *cursor = field_text(page, "cursor", NULL);
        bool continues = true;
        progress_set(field_number(page, "scanned"));
        flockfile(stderr); /* `fn` may print to the same terminal */
        if (json_array_size(jobs) && search->cli->json && isatty(STDOUT_FILENO))
            progress_erase();
        for (size_t i = 0; continues && i < json_array_size(jobs); i++)
            continues = ++count <= limit && fn(json_array_get(jobs, i), user);
        funlockfile(stderr);
        if (!continues || !cursor)
            break;
        json_t *next = read_page(search, query, cursor, limit + 1 - count);
        json_decref(page);
        page = next;
    }
    progress_end();
    if (!page)
        return -1;
    json_decref(page);
    return count;
}
