/*
 * request.h - one HTTP request and its response. Loop only.
 */
#ifndef GATEWAY_REQUEST_H
#define GATEWAY_REQUEST_H
#include "../base/message.h"
#include "../base/text.h"
#include "../core/gateway.h"
#include "../core/search_slot.h"
#include "../streams/client.h"
#include "guard.h"

enum { ANSWER_S = 8 }; /* for Redis to respond, before a request gets status 504 */

/* An address of the gateway. Files that are part of the program can have rows of the same table. */
struct route {
    const char *path;
    enum method method; /* GET, which includes HEAD, or POST */
    enum scope scope;
    void (*serve)(struct request *request); /* answers it, now or later */
};

struct request {
    struct gateway *gateway;
    struct connection *connection;
    const struct head *head;   /* NULL: it is invalid */
    const struct route *route; /* NULL: refused */
    void (*postpone)(struct request *request,
                     const char *reason); /* replaces 429 and 503; or NULL */
    struct pass pass;
    struct text body; /* only of a POST */
    size_t received;  /* bytes of the body, even if it is not kept */
    bool delays_shutdown;
    struct job *job; /* borrowed: what it waits for */
    void (*overdue)(struct request *request);
    int64_t query_pages;             /* that statistic at the last check of a search */
    struct search_slot *search_slot; /* a reference, or NULL */
    /* the answer */
    int status; /* 0: none yet */
    const char *type;
    const char *policy;     /* what a page may load (Content-Security-Policy); NULL: no page */
    const char *allow;      /* with status 405: the methods of the route */
    struct message *answer; /* owned; NULL: empty */
    bool ends;              /* the connection, too */
    bool is_stream;         /* it has no length */
};

struct request *request_new(struct connection *connection, void *gateway); /* NULL: no memory */
void request_free(struct request *request);
void request_delay_shutdown(struct request *request); /* until it is freed */
void request_make_response(struct request *request, struct response *response);

void request_answer_take(struct request *request, int status, struct message *answer);
void request_answer_json_take(struct request *request, int status, json_t *json);
/* {"error": "..."}: a sentence with the fault and its remedy. */
void request_refuse(struct request *request, int status, const char *format, ...)
    __attribute__((format(printf, 3, 4)));
/* The same for a failed call of the library, with its message. */
void request_refuse_error(struct request *request, int error, const char *message);
/* See refusal_log(): `reason` must not quote the request. */
void request_log_refusal(const struct request *request, const char *reason);
/* It waits for the bus: if there is no answer in time, it gets the status 504. */
void request_wait(struct request *request, struct job *job);
/* The same with a shorter time limit, after which `overdue` answers and detaches the job. */
void request_wait_until(struct request *request, struct job *job, int ms,
                        void (*overdue)(struct request *request));
/* It waits for a history query for as long as Redis keeps answering. */
void request_wait_for_search(struct request *request, struct job *job);
/* It waits without a time limit, until the job's holder answers it. Frees the body. */
void request_suspend(struct request *request, struct job *job);
/* A parameter of the URL; NULL: it is not there. "type" and "eventType" stand in for each other. */
const char *request_parameter(struct request *request, const char *name, char *value, size_t room);
bool request_has_bare_parameter(struct request *request, const char *name); /* without "=" */

/* The key of the event type in a JSON body: "type" or, without that, "eventType". */
const char *body_type_key(const json_t *body);

/* False: it is refused, because of --clients. */
bool request_has_room_for_client(struct request *request);
/* Responds with the head of its stream or WebSocket, and frees the request. */
void request_become_client(struct request *request, struct client *client);

#endif
