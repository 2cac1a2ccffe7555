/* server.c - see server.h. The server thread holds the lock except while it polls. */
#include "testing/server.h"
#include "base/minmax.h"
#include "base/platform_fd.h"
#include "testing/store.h"
#include <errno.h>
#include <evbus_test.h>
#include <limits.h>
#include <locale.h>
#include <poll.h>
#include <pthread.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

enum {
    CONNS = 512,          /* further connections are closed immediately */
    WORDS = 8000,         /* arguments per request; Lua's limit */
    WORD_MAX = 512 << 20, /* bytes per argument; more is a protocol error */
    CHUNK = 65536,        /* minimum free buffer space for a read */
    MAX_UNREAD = 32 << 20 /* bytes for a subscriber, as Redis's client-output-buffer-limit */
};

struct late { /* a delayed reply or message */
    struct late *next;
    int64_t at_us;
    size_t length;
};

struct buffer {
    char *bytes;                /* owned */
    size_t start, length, room; /* bytes from `start` to `length` are unprocessed */
    size_t lacks;               /* input: the next request is known to be longer than this */
};

struct conn {
    unsigned client; /* 0: no connection */
    int fd;
    struct buffer in;
    int64_t until_us;  /* when the blocked request times out; 0: not blocked */
    unsigned turn;     /* lower for a connection that blocked earlier */
    struct buffer out; /* `ready` bytes to send now, then the delayed bytes */
    size_t ready;
    bool failed; /* output was lost */
    struct late *late, **late_end;
};

struct evb_store_server {
    /* fixed after start */
    const struct evb_memory_host *host;
    int listener, wake, wake_write;
    pthread_t thread;
    locale_t locale;
    /* server thread only */
    struct evb_store *store;
    /* under lock */
    pthread_mutex_t lock;
    struct conn conns[CONNS];
    int used; /* number of slots in `conns` that have ever been used */
    unsigned clients, turns;
    bool stored; /* an event was stored since blocked requests were last retried */
    int state_now;
    pthread_cond_t settled_more;
    unsigned asked, settled; /* idle checks requested, and completed */
    unsigned moved;          /* counts accepts, reads, writes and closes */
    int state, lose;
    int64_t delay_us;
    bool stopping;
};

static int64_t now_us(void *user)
{
    const struct evb_store_server *server = user;
    return server->host->now_us();
}

/* Makes room for `size` more bytes. Moves no more bytes than have been processed. */
static bool reserve(struct buffer *buffer, size_t size)
{
    if (buffer->start > 0 && buffer->start >= buffer->length - buffer->start) {
        buffer->length -= buffer->start;
        memmove(buffer->bytes, buffer->bytes + buffer->start, buffer->length);
        buffer->start = 0;
    }
    if (buffer->room - buffer->length >= size)
        return true;
    char *bytes = realloc(buffer->bytes, 2 * buffer->room + size);
    if (!bytes)
        return false;
    buffer->bytes = bytes;
    buffer->room = 2 * buffer->room + size;
    return true;
}

/* ---- connections: under lock ---- */

static void close_on_fork(const struct evb_store_server *server, int fd, bool closes)
{
    if (!server->host->own)
        return;
    if (closes)
        server->host->own(fd, false);
    else
        server->host->disown(fd);
}

static void hang_up(struct evb_store_server *server, struct conn *conn)
{
    if (!conn->client)
        return;
    evb_store_gone(server->store, conn->client);
    close_on_fork(server, conn->fd, false);
    close(conn->fd);
    free(conn->in.bytes);
    free(conn->out.bytes);
    while (conn->late) {
        struct late *next = conn->late->next;
        free(conn->late);
        conn->late = next;
    }
    *conn = (struct conn){0};
    server->moved++;
}

/* Takes the descriptor. Returns 0 or an errno value. */
static int add_connection(struct evb_store_server *server, int fd)
{
    struct conn *conn = server->conns;
    while (conn < server->conns + server->used && conn->client)
        conn++;
    server->moved++;
    if (conn == server->conns + CONNS || server->state_now == EVBUS_TEST_AWAY) {
        close(fd);
        return conn == server->conns + CONNS ? EMFILE : ECONNREFUSED;
    }
    if (conn == server->conns + server->used)
        server->used++;
    *conn = (struct conn){.client = ++server->clients, .fd = fd, .late_end = &conn->late};
    close_on_fork(server, fd, true);
    return 0;
}

/* The store may be running a command, so a failed connection is closed later. */
static void say(struct evb_store_server *server, struct conn *conn, const char *bytes,
                size_t length)
{
    bool goes_now = !server->delay_us && !conn->late;
    struct late *late = goes_now ? NULL : malloc(sizeof *late);
    if (conn->failed || (!goes_now && !late) || !reserve(&conn->out, length)) {
        free(late);
        conn->failed = true;
        return;
    }
    memcpy(conn->out.bytes + conn->out.length, bytes, length);
    conn->out.length += length;
    if (goes_now) {
        conn->ready += length;
    } else {
        *late = (struct late){.at_us = server->host->now_us() + server->delay_us, .length = length};
        *conn->late_end = late;
        conn->late_end = &late->next;
    }
}

static void send_to(unsigned client, const char *bytes, size_t length, void *user)
{
    struct evb_store_server *server = user;
    for (struct conn *conn = server->conns; conn < server->conns + server->used; conn++)
        if (conn->client == client) {
            conn->failed = conn->failed || conn->ready > MAX_UNREAD;
            say(server, conn, bytes, length);
        }
}

static void write_some(struct evb_store_server *server, struct conn *conn)
{
    int64_t time_us = conn->late ? server->host->now_us() : 0;
    while (conn->late && conn->late->at_us <= time_us) {
        struct late *late = conn->late;
        conn->ready += late->length;
        conn->late = late->next;
        if (!conn->late)
            conn->late_end = &conn->late;
        free(late);
    }
    while (conn->ready > 0) {
        ssize_t n = send(conn->fd, conn->out.bytes + conn->out.start, conn->ready, MSG_NOSIGNAL);
        if (n < 0 && errno != EAGAIN && errno != EINTR)
            hang_up(server, conn);
        if (n <= 0)
            break;
        conn->out.start += (size_t)n;
        conn->ready -= (size_t)n;
        server->moved++;
    }
}

static void read_some(struct evb_store_server *server, struct conn *conn)
{
    struct buffer *in = &conn->in;
    if (!reserve(in, CHUNK)) {
        hang_up(server, conn);
        return;
    }
    ssize_t n = recv(conn->fd, in->bytes + in->length, in->room - in->length, 0);
    if (n < 0 && (errno == EAGAIN || errno == EINTR))
        return;
    server->moved++;
    if (n <= 0)
        hang_up(server, conn);
    else
        in->length += (size_t)n;
}

/* ---- requests ---- */

struct request {
    const char *words[WORDS];
    size_t lengths[WORDS], count, bytes;
};

enum found { NONE, INCOMPLETE, WHOLE };

/* "*3" or "$12" and the end of the line. */
static enum found take_number(const char **at, const char *end, char mark, size_t *number)
{
    const char *digits = *at + 1, *p = digits;
    if (*at == end)
        return INCOMPLETE;
    for (*number = 0; p < end && *p >= '0' && *p <= '9' && *number < WORD_MAX; p++)
        *number = 10 * *number + (size_t)(*p - '0');
    if (**at != mark || (p < end && (p == digits || *p != '\r')))
        return NONE;
    if (end - p < 2)
        return INCOMPLETE;
    *at = p + 2;
    return p[1] == '\n' ? WHOLE : NONE;
}

/* Parses a RESP array of bulk strings, which stays in `in`. An incomplete request is parsed again
 * once enough bytes have arrived. */
static enum found find_request(struct buffer *in, struct request *request)
{
    const char *first = in->bytes + in->start, *end = in->bytes + in->length, *at = first;
    if ((size_t)(end - first) <= in->lacks)
        return INCOMPLETE;
    enum found found = take_number(&at, end, '*', &request->count);
    if (found == WHOLE && (request->count == 0 || request->count > WORDS))
        return NONE;
    for (size_t i = 0; found == WHOLE && i < request->count; i++) {
        found = take_number(&at, end, '$', &request->lengths[i]);
        if (found == WHOLE && (size_t)(end - at) < request->lengths[i] + 2) {
            in->lacks = (size_t)(at - first) + request->lengths[i] + 1;
            return INCOMPLETE;
        }
        request->words[i] = at;
        at += found == WHOLE ? request->lengths[i] + 2 : 0;
    }
    request->bytes = (size_t)(at - first);
    return found;
}

/* Runs the next request. False: the request is incomplete or blocked, or the connection is
 * closed. */
static bool answer(struct evb_store_server *server, struct conn *conn)
{
    static const char nothing[] = "*-1\r\n";
    struct request request;
    struct evb_said got;
    enum found found = find_request(&conn->in, &request);
    if (found == INCOMPLETE)
        return false;
    if (found == NONE || !evb_store_ask(server->store, conn->client, request.words, request.lengths,
                                        request.count, &got)) {
        hang_up(server, conn);
        return false;
    }
    if (!got.bytes && !conn->until_us) {
        conn->until_us = got.wait_ms ? server->host->now_us() + got.wait_ms * 1000 : INT64_MAX;
        conn->turn = ++server->turns;
    }
    if (!got.bytes && conn->until_us > server->host->now_us())
        return false;
    if (got.stored && server->lose > 0) {
        server->lose--;
        hang_up(server, conn);
        return false;
    }
    server->stored = server->stored || got.stored;
    conn->in.start += request.bytes;
    conn->in.lacks = 0;
    conn->until_us = 0;
    say(server, conn, got.bytes ? got.bytes : nothing, got.bytes ? got.length : sizeof nothing - 1);
    return conn->client != 0;
}

/* The connection that blocked next after `turn`; NULL: none. */
static struct conn *waiting_after(struct evb_store_server *server, unsigned turn)
{
    struct conn *first = NULL;
    for (struct conn *conn = server->conns; conn < server->conns + server->used; conn++)
        if (conn->until_us && conn->turn > turn && (!first || conn->turn < first->turn))
            first = conn;
    return first;
}

/* Retries blocked requests, oldest first. True: at least one was answered. */
static bool answer_waiting(struct evb_store_server *server)
{
    bool any = false;
    unsigned turn = 0;
    for (struct conn *conn; (conn = waiting_after(server, turn));) {
        turn = conn->turn;
        any = answer(server, conn) || any;
    }
    server->stored = false;
    return any;
}

/* After a request stores an event, blocked requests are retried before the next request runs. */
static void answer_all(struct evb_store_server *server)
{
    bool more;
    do {
        more = false;
        for (struct conn *conn = server->conns; conn < server->conns + server->used; conn++)
            while (conn->client && !conn->until_us && answer(server, conn)) {
                more = true;
                if (server->stored)
                    answer_waiting(server);
            }
        more = answer_waiting(server) || more;
    } while (more);
}

/* ---- the thread ---- */

/* Under lock: milliseconds until the next delayed reply or timeout of a blocked request. */
static int due_ms(const struct evb_store_server *server)
{
    int64_t first_us = INT64_MAX, time_us = server->host->now_us();
    if (server->state_now == EVBUS_TEST_SILENT)
        return INT_MAX;
    for (const struct conn *conn = server->conns; conn < server->conns + server->used; conn++) {
        if (conn->late && conn->late->at_us < first_us)
            first_us = conn->late->at_us;
        if (conn->until_us && conn->until_us < first_us)
            first_us = conn->until_us;
    }
    int64_t ms = (first_us - time_us) / 1000 + 1;
    return (int)evb_min(evb_max(ms, 0), INT_MAX);
}

static void change_state(struct evb_store_server *server)
{
    if (server->state == server->state_now)
        return;
    server->state_now = server->state;
    for (int i = 0; i < server->used && server->state_now == EVBUS_TEST_AWAY; i++)
        hang_up(server, &server->conns[i]);
}

/* Fills in what to poll; returns how many. The first is the wake-up, the second the listener. */
static nfds_t watch(const struct evb_store_server *server, struct pollfd polls[CONNS + 2])
{
    nfds_t count = 1;
    polls[0] = (struct pollfd){.fd = server->wake, .events = POLLIN};
    if (server->state_now == EVBUS_TEST_SILENT)
        return count;
    polls[count++] = (struct pollfd){.fd = server->listener, .events = POLLIN};
    for (int i = 0; i < server->used; i++) {
        const struct conn *conn = &server->conns[i];
        short events = (short)(POLLIN | (conn->ready ? POLLOUT : 0));
        polls[count++] = (struct pollfd){.fd = conn->client ? conn->fd : -1, .events = events};
    }
    return count;
}

/* `known` connections were polled; more may have been added since. */
static void work(struct evb_store_server *server, const struct pollfd *polls, int known)
{
    int fd = polls[1].revents ? evb_fd_accept(server->listener) : -1;
    if (fd >= 0)
        add_connection(server, fd);
    for (int i = 0; i < known; i++)
        if (server->conns[i].client && polls[i + 2].revents & (POLLIN | POLLHUP | POLLERR))
            read_some(server, &server->conns[i]);
    answer_all(server);
    for (int i = 0; i < server->used; i++)
        if (server->conns[i].failed)
            hang_up(server, &server->conns[i]);
        else if (server->conns[i].client)
            write_some(server, &server->conns[i]);
}

enum { MAX_BUSY_ROUNDS = 1000 }; /* lets a waiting thread give up on clients that never rest */

static void *serve(void *arg)
{
    struct evb_store_server *server = arg;
    struct pollfd polls[CONNS + 2];
    int busy_rounds = 0; /* while a thread waits in wait_idle() */
    uselocale(server->locale);
    pthread_mutex_lock(&server->lock);
    while (!server->stopping) {
        change_state(server);
        nfds_t watched = watch(server, polls);
        unsigned asked = server->asked;
        int ms = asked != server->settled ? 0 : due_ms(server);
        pthread_mutex_unlock(&server->lock);
        int ready = poll(polls, watched, ms);
        pthread_mutex_lock(&server->lock);
        if (ready > 0 && polls[0].revents && evb_wake_drain(server->wake))
            ready--;
        unsigned moved = server->moved;
        if (watched > 1)
            work(server, polls, (int)watched - 2);
        busy_rounds += asked != server->settled && moved != server->moved;
        bool is_idle = ready <= 0 && moved == server->moved;
        if ((is_idle || busy_rounds >= MAX_BUSY_ROUNDS) && server->state == server->state_now) {
            busy_rounds = 0;
            server->settled = asked;
            pthread_cond_broadcast(&server->settled_more);
        }
    }
    pthread_mutex_unlock(&server->lock);
    return NULL;
}

/* ---- other threads ---- */

/* Under lock: waits until the server thread has applied all changes, and is idle or has
 * been busy for MAX_BUSY_ROUNDS. */
static void wait_idle(struct evb_store_server *server)
{
    unsigned asked = ++server->asked;
    evb_wake_send(server->wake_write);
    while ((int)(server->settled - asked) < 0)
        pthread_cond_wait(&server->settled_more, &server->lock);
}

static void release(struct evb_store_server *server)
{
    int error = errno;
    for (int i = 0; i < server->used; i++)
        hang_up(server, &server->conns[i]);
    evb_store_free(server->store);
    close_on_fork(server, server->wake, false);
    close_on_fork(server, server->wake_write, false);
    evb_wake_close(server->wake, server->wake_write);
    if (server->locale)
        freelocale(server->locale);
    pthread_cond_destroy(&server->settled_more);
    pthread_mutex_destroy(&server->lock);
    free(server);
    errno = error;
}

/* The server thread blocks all signals, so that the program's own threads receive them. */
static int start_thread(struct evb_store_server *server)
{
    enum { STACK_BYTES = 8 << 20 }; /* as with glibc; musl's default is too small for a request */
    sigset_t all, before;
    pthread_attr_t attributes;
    pthread_attr_init(&attributes);
    pthread_attr_setstacksize(&attributes, STACK_BYTES);
    sigfillset(&all);
    pthread_sigmask(SIG_SETMASK, &all, &before);
    errno = pthread_create(&server->thread, &attributes, serve, server);
    pthread_sigmask(SIG_SETMASK, &before, NULL);
    pthread_attr_destroy(&attributes);
    return errno;
}

struct evb_store_server *evb_store_server_start(const struct evb_memory_host *host, int listener)
{
    struct evb_store_server *server = calloc(1, sizeof *server);
    if (!server)
        return NULL;
    pthread_mutex_init(&server->lock, NULL);
    pthread_cond_init(&server->settled_more, NULL);
    server->host = host;
    server->listener = listener;
    evb_wake_open(&server->wake, &server->wake_write);
    close_on_fork(server, server->wake, true);
    close_on_fork(server, server->wake_write, true);
    server->locale = newlocale(LC_ALL_MASK, "C", NULL); /* Lua uses the thread's locale */
    struct evb_store_hooks hooks = {.now_us = now_us, .send = send_to, .user = server};
    if (server->wake >= 0 && server->locale) {
        errno = ENOMEM;
        server->store = evb_store_new(&hooks);
        if (server->store && start_thread(server) == 0)
            return server;
    }
    release(server);
    return NULL;
}

void evb_store_server_stop(struct evb_store_server *server)
{
    pthread_mutex_lock(&server->lock);
    server->stopping = true;
    pthread_mutex_unlock(&server->lock);
    evb_wake_send(server->wake_write);
    pthread_join(server->thread, NULL);
    release(server);
}

int evb_store_server_connect(struct evb_store_server *server)
{
    int fds[2];
    if (evb_fd_socket_pair(fds) != 0)
        return -1;
    pthread_mutex_lock(&server->lock);
    int error = add_connection(server, fds[1]);
    pthread_mutex_unlock(&server->lock);
    if (error) {
        close(fds[0]);
        errno = error;
        return -1;
    }
    evb_wake_send(server->wake_write);
    return fds[0];
}

void evb_store_server_inject(struct evb_store_server *server, enum evb_memory_fault fault,
                             int64_t value)
{
    pthread_mutex_lock(&server->lock);
    if (fault == EVB_MEMORY_DELAY_MS) {
        server->delay_us = value * 1000;
    } else if (fault == EVB_MEMORY_LOST_ANSWERS) {
        server->lose = (int)value;
    } else {
        server->state = (int)value;
        wait_idle(server);
    }
    pthread_mutex_unlock(&server->lock);
}

bool evb_store_server_has_fault(struct evb_store_server *server, enum evb_memory_fault fault)
{
    pthread_mutex_lock(&server->lock);
    bool has = fault == EVB_MEMORY_DELAY_MS       ? server->delay_us > 0
               : fault == EVB_MEMORY_LOST_ANSWERS ? server->lose > 0
                                                  : server->state != EVBUS_TEST_SERVES;
    pthread_mutex_unlock(&server->lock);
    return has;
}

struct evb_activity evb_store_server_wait_idle(struct evb_store_server *server)
{
    pthread_mutex_lock(&server->lock);
    wait_idle(server);
    struct evb_activity activity = {server->moved, due_ms(server)};
    pthread_mutex_unlock(&server->lock);
    return activity;
}
