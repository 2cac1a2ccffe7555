/* link.c - one connection. Loop only. */
#include "redis/conn/link.h"
#include "base/clock.h"
#include "base/err.h"
#include "base/platform_fd.h"
#include "redis/conn/intake.h"
#include <errno.h>
#include <evbus.h>
#include <event2/event.h>
#include <stdbool.h>
#include <stdio.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#define TLS_PORT   " (does this port speak TLS? Then use rediss:// or tls.enabled)"
#define NO_BACKEND " (no reply: " EVB_PROXY_HINT ")"
#define NO_BACKEND_OR_TLS                                                                          \
    " (no reply: " EVB_PROXY_HINT                                                                  \
    "; else use rediss:// if the port requires it; 'evbus doctor' finds out which)"

enum {
    READS_A_TURN = 16, /* then others have their turn */
    SLOW_MS = 10,      /* or after a read whose handlers took so long */
    SECRET_ROOM = 1024 /* for what follows a password in the same write */
};

void evb_link_init(struct evb_link *link, struct evb_loop *loop, struct evb_metrics *metrics,
                   const char *name, size_t max_frame, const struct evb_link_hooks *hooks,
                   void *user)
{
    *link = (struct evb_link){.loop = loop,
                              .metrics = metrics,
                              .name = name,
                              .max_frame = max_frame,
                              .hooks = hooks,
                              .user = user};
}

/* ---- the socket ---- */

/* Maps the result of send() or recv() to that of evb_tls_write() and evb_tls_read(). */
static ssize_t plain_result(struct evb_io *io, ssize_t n)
{
    if (n > 0)
        return n;
    if (n < 0 && (errno == EAGAIN || errno == EINTR))
        return 0;
    io->error = n == 0 ? EVB_IO_CLOSED : EVB_IO_SYSTEM;
    snprintf(io->why, sizeof io->why, "%s", n == 0 ? "" : evb_errno_text(errno));
    return -1;
}

static void forget(struct evb_link *link)
{
    if (link->secret && link->out.data)
        evb_wipe(link->out.data, link->out.room);
    link->secret = false;
    link->taken = 0;
    evb_buf_fini(&link->out);
}

/* What is left moves to the front, and leaves nothing behind it. */
static void drop_written(struct evb_link *link, size_t n)
{
    struct evb_buf *out = &link->out;
    if (link->secret)
        evb_wipe(out->data + link->taken, n);
    link->written += n;
    link->taken += n;
    if (2 * link->taken < out->length) /* else each byte of a large command would be moved often */
        return;
    out->length -= link->taken;
    memmove(out->data, out->data + link->taken, out->length);
    if (link->secret)
        evb_wipe(out->data + out->length, link->taken);
    link->taken = 0;
    link->secret = link->secret && out->length > 0;
    if (out->length == 0 && out->room > 2 * EVB_LINK_FULL)
        evb_buf_fini(out);
}

/* ---- the end ---- */

/* A child that was forked just when this began may hold a copy of the socket: the connection ends
 * all the same. */
static void hang_up(int fd)
{
    shutdown(fd, SHUT_RDWR);
    evb_fork_disown(fd);
    close(fd);
}

void evb_link_close(struct evb_link *link)
{
    link->epoch++;
    link->has_worked = link->has_worked || (link->heard && !link->gate.error);
    if (link->door) {
        link->door->leave(link);
        link->door = NULL;
        link->stage = EVB_LINK_CLOSED;
    }
    if (link->io.ssl)
        evb_tls_detach(&link->io, link->stage == EVB_LINK_UP);
    link->stage = EVB_LINK_CLOSED;
    link->writable_added = link->held = link->heard = link->handing_out = false;
    if (link->readable)
        event_free(link->readable);
    if (link->writable)
        event_free(link->writable);
    link->readable = link->writable = NULL;
    forget(link);
    if (!link->reader)
        return;
    hang_up(link->io.fd);
    evb_gate_reader_free(link->reader);
    link->reader = NULL;
    evb_intake_end(&link->gate);
    evb_gate_fini(&link->gate);
}

void evb_link_fail(struct evb_link *link, int error, const char *why)
{
    char text[320];
    snprintf(text, sizeof text, "%s connection: %s", link->name, why);
    evb_link_close(link);
    link->hooks->down(link, error, text, link->user);
}

/* To a plaintext Redis a ClientHello is a line whose end it waits for. */
const char *evb_link_silence(const struct evb_link *link)
{
    if (link->stage != EVB_LINK_SECURING)
        return "";
    return link->has_worked ? NO_BACKEND
                            : ": no answer to TLS (" EVB_PROXY_HINT
                              "; if the port does not speak TLS, " EVB_PLAIN_PORT_HINT ")";
}

/* A proxy without a server closes the connection without a byte, and so does a TLS port that gets
 * plaintext. */
static const char *likely_cause(const struct evb_link *link)
{
    if (link->gate.error)
        return !link->io.ssl && evb_gate_saw_tls(&link->gate) ? TLS_PORT : "";
    if (link->heard || link->io.error == EVB_IO_TLS)
        return "";
    return link->io.ssl || link->has_worked || link->address.path ? NO_BACKEND : NO_BACKEND_OR_TLS;
}

static void fail_from_io(struct evb_link *link)
{
    char why[280];
    bool memory = link->gate.error == evb_gate_no_memory;
    bool protocol = !memory && link->gate.error;
    bool tls = link->io.error == EVB_IO_TLS;
    snprintf(why, sizeof why, "%s%s%s", protocol ? "protocol error: " : "",
             link->gate.error                  ? link->gate.error
             : link->io.error == EVB_IO_CLOSED ? "closed by the server"
                                               : link->io.why,
             likely_cause(link));
    evb_link_fail(link,
                  memory     ? EVBUS_ENOMEM
                  : protocol ? EVBUS_EPARSE
                  : tls      ? EVBUS_ETLS
                             : EVBUS_ESYS,
                  why);
}

/* Where the kernel has no memory for the change, this is the end, and false: a new connection is
 * tried later. One that went on telling of room to write would keep the loop from sleeping. */
static bool want_write(struct evb_link *link, bool on)
{
    if (on == link->writable_added)
        return true;
    link->writable_added = on;
    if ((on ? event_add(link->writable, NULL) : event_del(link->writable)) == 0)
        return true;
    evb_link_fail(link, EVBUS_ENOMEM, evb_gate_no_memory);
    return false;
}

bool evb_link_is_dialing(const struct evb_link *link)
{
    return link->door ? link->door->is_dialing(link) : link->stage == EVB_LINK_CONNECTING;
}

size_t evb_link_backlog(const struct evb_link *link)
{
    if (link->door)
        return link->door->backlog(link);
    return link->out.length - link->taken;
}

void evb_link_send(struct evb_link *link, const char *bytes, size_t length)
{
    if (link->door) {
        link->door->send(link, bytes, length);
        return;
    }
    if (!link->reader)
        return;
    evb_buf_add(&link->out, bytes, length);
    if (link->out.failed)
        link->gate.error = evb_gate_no_memory; /* told at the next read or write */
}

void evb_link_send_buf(struct evb_link *link, const struct evb_buf *commands)
{
    if (commands->failed)
        link->gate.error = evb_gate_no_memory;
    else
        evb_link_send(link, commands->data, commands->length);
}

void evb_link_command(struct evb_link *link, const char *const *words)
{
    struct evb_buf buf;
    int count = 0;
    while (words[count])
        count++;
    evb_buf_init(&buf);
    evb_buf_printf(&buf, "*%d\r\n", count);
    for (int i = 0; i < count; i++)
        evb_buf_printf(&buf, "$%zu\r\n%s\r\n", strlen(words[i]), words[i]);
    if (link->door && !buf.failed) {
        evb_link_send(link, buf.data, buf.length);
    } else if (link->reader && !buf.failed) {
        if (!link->secret) /* so much that it does not move, and leave a copy behind */
            evb_buf_reserve(&link->out, buf.length + SECRET_ROOM);
        link->secret = true;
        evb_link_send(link, buf.data, buf.length);
    }
    if (buf.failed)
        link->gate.error = evb_gate_no_memory;
    if (buf.data)
        evb_wipe(buf.data, buf.length); /* AUTH goes this way */
    evb_buf_fini(&buf);
}

/* False: the hook closed or reopened the link. */
static bool on_reply(const struct evb_reply *reply, void *user)
{
    struct evb_link *link = user;
    unsigned epoch = link->epoch;
    link->handing_out = true;
    link->hooks->reply(link, reply, link->user);
    if (link->epoch != epoch)
        return false;
    link->handing_out = false;
    return true;
}

/* False: the link is not what it was, or has failed. */
static bool take_in(struct evb_link *link, size_t length)
{
    unsigned epoch = link->epoch;
    if (evb_intake(&link->gate, link->reader, length, on_reply, link))
        return true;
    if (link->epoch == epoch)
        fail_from_io(link);
    return false;
}

static ssize_t receive(struct evb_link *link, size_t size)
{
    char *room = evb_intake_room(&link->gate);
    if (evb_link_is_paused(link))
        return 0;
    return !room          ? -1
           : link->io.ssl ? evb_tls_read(&link->io, room, size)
                          : plain_result(&link->io, recv(link->io.fd, room, size, 0));
}

/* True: there may be more. */
static bool read_once(struct evb_link *link)
{
    size_t size = evb_intake_size(&link->gate);
    ssize_t got = receive(link, size);
    if (got < 0)
        fail_from_io(link);
    if (got <= 0)
        return false;
    link->heard = true;
    int64_t now_us = evb_clock_mono_us();
    if (link->gate.level > 1)
        link->receiving_us += now_us - link->last_read_us;
    link->last_read_us = now_us;
    evb_count(link->metrics, EVB_COUNT_bytes_in, (int64_t)got);
    return take_in(link, (size_t)got) &&
           (link->io.ssl || (size_t)got == size); /* TLS has records of any size */
}

/* What TLS holds decrypted, no socket tells; and what it has to write itself waits for room. */
static void read_on(struct evb_link *link)
{
    if (evb_link_is_paused(link))
        return;
    if (evb_tls_has_pending(&link->io))
        event_active(link->readable, EV_READ, 0);
    if (evb_tls_wants_write(&link->io))
        want_write(link, true);
}

/* Reading is quick, for handlers wait once the turn is over; but those called inline do not. */
void evb_link_read(struct evb_link *link)
{
    if (link->door) {
        link->door->read(link);
        return;
    }
    unsigned epoch = link->epoch;
    int64_t took_ms = 0;
    for (int i = 0; link->stage == EVB_LINK_UP && i < READS_A_TURN && took_ms < SLOW_MS; i++) {
        int64_t begun_ms = evb_clock_rough_ms();
        if (!read_once(link) || link->loop->crowded)
            break;
        took_ms = i == 0 ? 0 : evb_clock_rough_ms() - begun_ms;
    }
    if (link->epoch == epoch && link->reader && link->gate.error)
        fail_from_io(link);
    else if (link->epoch == epoch && link->stage == EVB_LINK_UP && link->io.ssl)
        read_on(link);
}

bool evb_link_is_paused(const struct evb_link *link)
{
    return link->gate.input && link->gate.input->paused;
}

void evb_link_pause(struct evb_link *link)
{
    link->gate.input->paused = true;
    if (event_del(link->readable) != 0)
        evb_link_fail(link, EVBUS_ENOMEM, evb_gate_no_memory);
}

void evb_link_resume(struct evb_link *link)
{
    if (!evb_link_is_paused(link))
        return;
    link->gate.input->paused = false;
    link->last_read_us = evb_clock_mono_us();
    if (event_add(link->readable, NULL) != 0)
        evb_link_fail(link, EVBUS_ENOMEM, evb_gate_no_memory);
    else if (take_in(link, link->gate.input->unread) && link->io.ssl)
        read_on(link);
}

/* The peer is gone. What it said before is still there, and counts. */
static void fail_to_write(struct evb_link *link)
{
    unsigned epoch = link->epoch;
    struct evb_io failed = link->io;
    for (int i = 0; !link->io.ssl && !link->handing_out && i < READS_A_TURN; i++) {
        ssize_t got = receive(link, EVB_INTAKE);
        if (got <= 0 || !take_in(link, (size_t)got))
            break;
    }
    if (link->epoch != epoch)
        return;
    link->io = failed;
    fail_from_io(link);
}

void evb_link_flush(struct evb_link *link)
{
    struct evb_buf *out = &link->out;
    if (link->door) {
        link->door->flush(link);
        return;
    }
    if (link->stage != EVB_LINK_UP || link->held || evb_loop_is_forked(link->loop))
        return;
    if (link->gate.error) { /* a command is missing: no later one may go */
        fail_from_io(link);
        return;
    }
    if (out->length == 0)
        return;
    const char *bytes = out->data + link->taken;
    size_t length = out->length - link->taken;
    ssize_t n = link->io.ssl
                    ? evb_tls_write(&link->io, bytes, length)
                    : plain_result(&link->io, send(link->io.fd, bytes, length, MSG_NOSIGNAL));
    if (n < 0) {
        fail_to_write(link);
        return;
    }
    if (link->gate.pushes && n > 0)
        evb_socket_listens(link->io.fd);
    drop_written(link, (size_t)n);
    evb_count(link->metrics, EVB_COUNT_bytes_out, n);
    want_write(link, out->length > 0 && !(link->io.ssl && evb_tls_wants_read(&link->io)));
}

int64_t evb_link_receiving_us(const struct evb_link *link)
{
    return link->door ? link->door->receiving_us(link) : link->receiving_us;
}

uint64_t evb_link_delivered(const struct evb_link *link)
{
    if (link->door)
        return link->door->delivered(link);
    int waiting = link->stage == EVB_LINK_UP ? evb_fd_unacknowledged(link->io.fd) : -1;
    if (waiting < 0)
        return 0;
    return link->written > (uint64_t)waiting ? link->written - (uint64_t)waiting : 0;
}

static void become_up(struct evb_link *link)
{
    if (!want_write(link, false))
        return;
    link->stage = EVB_LINK_UP;
    link->written = 0;
    link->last_read_us = evb_clock_mono_us();
    link->hooks->up(link, link->user);
}

static void secure(struct evb_link *link)
{
    char why[280];
    int rc = evb_tls_handshake(&link->io, why, sizeof why);
    if (rc == 1)
        become_up(link);
    else if (rc == 0)
        want_write(link, evb_tls_wants_write(&link->io));
    else
        evb_link_fail(link, rc, why);
}

/* connect(2): a socket that becomes writable has SO_ERROR to tell. */
static void finish_connect(struct evb_link *link)
{
    int error = 0;
    socklen_t length = sizeof error;
    if (getsockopt(link->io.fd, SOL_SOCKET, SO_ERROR, &error, &length) != 0)
        error = errno;
    if (error != 0) {
        char text[240];
        evb_socket_why(&link->address, error, text, sizeof text);
        evb_link_fail(link, EVBUS_ESYS, text);
        return;
    }
    if (event_add(link->readable, NULL) != 0) {
        evb_link_fail(link, EVBUS_ENOMEM, evb_gate_no_memory);
    } else if (!link->tls) {
        become_up(link);
    } else if (evb_tls_attach(link->tls, &link->io) != 0) {
        evb_link_fail(link, EVBUS_ENOMEM, evbus_last_error());
    } else {
        link->stage = EVB_LINK_SECURING;
        secure(link);
    }
}

/* TLS had something of its own to write, which it does when it is asked for data. */
static void write_for_tls(struct evb_link *link)
{
    if (want_write(link, false))
        evb_link_read(link);
}

/* A handler has called exit() during a reply, so the parser cannot continue (base/nested.h). The
 * outbox needs its replies, and gets them on a new connection. */
static void abandon_reply(struct evb_link *link)
{
    if (!link->gate.pushes)
        evb_link_fail(link, EVBUS_ESYS, "a handler has ended the process");
}

static void on_socket(evutil_socket_t fd, short what, void *arg)
{
    struct evb_link *link = arg;
    struct evb_loop *loop = link->loop;
    (void)fd;
    if (evb_loop_is_forked(loop))
        return;
    evb_loop_begin(loop);
    if (link->stage == EVB_LINK_SECURING)
        secure(link);
    else if (what & EV_READ && link->handing_out)
        abandon_reply(link);
    else if (what & EV_READ)
        evb_link_read(link);
    else if (link->stage == EVB_LINK_CONNECTING)
        finish_connect(link);
    else if (link->io.ssl && (link->held || evb_link_backlog(link) == 0))
        write_for_tls(link);
    else
        evb_link_flush(link);
    evb_loop_end(loop);
}

int evb_link_open(struct evb_link *link, const struct evb_address *address,
                  const struct evb_tls *tls)
{
    char label[64];
    evb_link_close(link);
    snprintf(label, sizeof label, "%s connection", link->name);
    int fd = evb_socket_open(label, address);
    if (fd < 0)
        return fd;
    link->reader = evb_gate_reader_new(&link->gate);
    if (!link->reader) {
        close(fd);
        return evb_fail_memory();
    }
    link->io = (struct evb_io){.fd = fd, .names = address->names};
    evb_fork_own(fd, !link->loop->own);
    evb_gate_init(&link->gate, link->max_frame + link->max_frame / 4); /* a page has more */
    link->gate.longest = link->max_frame;
    link->readable = event_new(link->loop->base, fd, EV_READ | EV_PERSIST, on_socket, link);
    link->writable = event_new(link->loop->base, fd, EV_WRITE | EV_PERSIST, on_socket, link);
    if (!link->readable || !link->writable || event_add(link->writable, NULL) != 0) {
        evb_link_close(link);
        return evb_fail_memory();
    }
    link->writable_added = true;
    link->address = *address;
    link->tls = tls;
    link->stage = EVB_LINK_CONNECTING;
    return 0;
}
