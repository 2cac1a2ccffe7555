/* hello.c - credentials and the connection handshake. Loop only. */
#include "redis/conn/hello.h"
#include "base/alloc.h"
#include "base/clock.h"
#include "base/err.h"
#include "base/json.h"
#include "base/list.h"
#include "base/map.h"
#include "base/platform.h"
#include "base/secret.h"
#include "base/thread.h"
#include <evbus.h>
#include <stdio.h>
#include <string.h>

/* ---- user and password ---- */

enum { LOOK_MS = 1000 }; /* polling interval for a new password after a refusal */

void evb_password_init(struct evb_password *password)
{
    *password = (struct evb_password){0};
    pthread_mutex_init(&password->lock, NULL);
}

void evb_password_fini(struct evb_password *password)
{
    evb_wipe_free(password->text);
    pthread_mutex_destroy(&password->lock);
}

int evb_password_set(struct evb_password *password, const char *text)
{
    if (text && (!text[0] || strlen(text) > EVB_PASSWORD_MOST))
        return evb_fail(EVBUS_EINVAL, "evbus_set_password: a password has 1 byte to 64 KiB; "
                                      "NULL restores the one of the settings");
    char *copy = text ? evb_strdup(text) : NULL;
    if (text && !copy)
        return evb_fail_memory();
    pthread_mutex_lock(&password->lock);
    char *old = password->text;
    if (old && copy ? strcmp(old, copy) != 0 : old != copy)
        atomic_fetch_add(&password->version, 1);
    password->text = copy;
    pthread_mutex_unlock(&password->lock);
    evb_wipe_free(old);
    return 0;
}

static bool has_new_given(const struct evb_login *login)
{
    return login->shared && atomic_load(&login->shared->version) != login->version;
}

static int take_given(struct evb_login *login)
{
    struct evb_password *shared = login->shared;
    pthread_mutex_lock(&shared->lock);
    char *copy = shared->text ? evb_strdup(shared->text) : NULL;
    bool failed = shared->text && !copy;
    unsigned version = atomic_load(&shared->version);
    pthread_mutex_unlock(&shared->lock);
    if (failed)
        return evb_fail_memory();
    evb_wipe_free(login->given);
    login->given = copy;
    login->version = version;
    login->generation++;
    return 0;
}

static bool uses_file(const struct evb_login *login)
{
    return !login->given && !login->fn && login->password_file[0];
}

int evb_login_load(struct evb_login *login)
{
    int rc = has_new_given(login) ? take_given(login) : 0;
    if (rc != 0 || !uses_file(login))
        return rc;
    rc = evb_password_file_read(&login->file, login->password_file);
    login->generation += rc == 1;
    return rc < 0 ? rc : 0;
}

int evb_login_refresh(struct evb_login *login, struct evb_log *log)
{
    int rc = evb_login_load(login);
    bool stale = rc == EVBUS_ESYS && login->file.trimmed;
    if (stale && !login->stale)
        evb_log(log, EVBUS_LOG_WARNING, "redis: %s: the previous password stays in use",
                evbus_last_error());
    login->stale = stale;
    return stale ? 0 : rc;
}

void evb_login_refused(struct evb_login *login)
{
    if (uses_file(login))
        login->generation += evb_password_file_refused(&login->file, EVB_LOGIN_PAUSE_MS);
}

static int check_given(const char *password, int result)
{
    if (result < 0)
        return evb_fail(EVBUS_ENOENT,
                        "the program's password function has none now (it returned %d)", result);
    if (result > EVB_PASSWORD_MOST || password[EVB_PASSWORD_MOST])
        return evb_fail(EVBUS_ETOOBIG,
                        "the program's password function gave one that is larger than 64 KiB");
    if (!password[0])
        return evb_fail(EVBUS_ENOENT, "the program's password function gave an empty one");
    return 0;
}

int evb_login_ask(struct evb_login *login)
{
    if (!login->fn || login->given)
        return 0;
    struct evb_thread *thread = evb_thread_self();
    char *text = thread ? evb_calloc(1, EVB_PASSWORD_MOST + 1) : NULL;
    if (!text)
        return evb_fail_memory();
    thread->callbacks++;
    int result = login->fn(text, EVB_PASSWORD_MOST + 1, login->user);
    evb_callback_leave(thread);
    int rc = check_given(text, result);
    evb_login_forget(login);
    login->stray = rc == 0 ? evb_secret_stray_end(text) : NULL;
    if (rc == 0 && !(login->loaded = evb_strdup(text)))
        rc = evb_fail_memory();
    evb_wipe(text, EVB_PASSWORD_MOST + 1);
    evb_free(text);
    return rc;
}

void evb_login_forget(struct evb_login *login)
{
    evb_wipe_free(login->loaded);
    login->loaded = NULL;
}

void evb_login_fini(struct evb_login *login)
{
    evb_wipe_free(login->loaded);
    evb_wipe_free(login->given);
    login->loaded = login->given = NULL;
    login->version = 0;
    evb_password_file_fini(&login->file);
}

const char *evb_login_password(const struct evb_login *login)
{
    if (login->given)
        return login->given;
    if (login->fn)
        return login->loaded ? login->loaded : "";
    return uses_file(login) ? evb_password_file_text(&login->file) : login->password;
}

/* A function's password may be wiped by now. A file's is also tried without its blank lines. */
static const char *find_stray(const struct evb_login *login)
{
    if (login->fn && !login->given)
        return login->stray;
    bool has_file = uses_file(login) && login->file.trimmed;
    return evb_secret_stray_end(has_file ? login->file.trimmed : evb_login_password(login));
}

void evb_login_describe_stray(const struct evb_login *login, char out[EVB_STRAY_TEXT])
{
    const char *of_password = find_stray(login);
    const char *stray = of_password ? of_password : evb_secret_stray_end(login->username);

    out[0] = '\0';
    if (stray)
        snprintf(out, EVB_STRAY_TEXT, "the %s begins or ends with %s; ",
                 of_password ? "password" : "user name", stray);
}

/* True for a Unix socket or a loopback address: the traffic does not leave this host. */
static bool is_here(const struct evb_address *address)
{
    return address->path || !strncmp(address->host, "127.", 4) || !strcmp(address->host, "::1") ||
           !strncmp(address->host, "::ffff:127.", 11);
}

int evb_login_check(struct evb_login *login, const struct evb_address *address, bool tls,
                    struct evb_log *log)
{
    if (tls || is_here(address) || !evb_login_password(login)[0])
        return 0;
    if (!login->plaintext)
        return evb_fail(EVBUS_EAUTH,
                        "auth.plaintext=no: the password is not sent to %s without TLS (rediss://)",
                        address->host);
    if (!login->warned)
        evb_log(log, EVB_LOG_ROUTINE,
                "redis: the password goes to %s unencrypted: use rediss://, or forbid it by "
                "auth.plaintext=no",
                address->host);
    login->warned = true;
    return 0;
}

void evb_retry_plan(struct evb_retry *retry, const struct evb_login *login, int error,
                    int64_t wait_ms)
{
    retry->refused = error == EVBUS_EAUTH;
    retry->at_ms = evb_clock_mono_ms() + (retry->refused ? EVB_LOGIN_PAUSE_MS : wait_ms);
    retry->generation = login->generation;
}

int64_t evb_retry_wait_ms(const struct evb_retry *retry, struct evb_login *login)
{
    int64_t left_ms = retry->at_ms - evb_clock_mono_ms();
    if (left_ms <= 0)
        return 0;
    if (!retry->refused || !(login->shared || login->password_file[0]))
        return left_ms;
    struct evb_failure kept = evb_failure_keep();
    evb_login_load(login); /* a file that cannot be read holds no new password */
    evb_failure_restore(&kept);
    if (login->generation != retry->generation)
        return 0;
    return left_ms < LOOK_MS ? left_ms : LOOK_MS;
}

/* ---- the ids of an installation ---- */

static size_t count_ids(const struct evb_ids *ids)
{
    return ids->added < EVB_COUNT(ids->hash) ? ids->added : EVB_COUNT(ids->hash);
}

static bool has_hash(const struct evb_ids *ids, uint64_t hash)
{
    for (size_t i = 0; i < count_ids(ids); i++)
        if (ids->hash[i] == hash)
            return true;
    return false;
}

static void add_hash(struct evb_ids *ids, uint64_t hash)
{
    if (!has_hash(ids, hash))
        ids->hash[ids->added++ % EVB_COUNT(ids->hash)] = hash;
}

void evb_ids_add(struct evb_ids *ids, const char *id)
{
    if (id && id[0])
        add_hash(ids, evb_hash(id, strlen(id)));
}

void evb_ids_merge(struct evb_ids *ids, const struct evb_ids *more)
{
    for (size_t i = 0; i < count_ids(more); i++)
        add_hash(ids, more->hash[i]);
}

bool evb_ids_overlap(const struct evb_ids *a, const struct evb_ids *b)
{
    for (size_t i = 0; i < count_ids(a); i++)
        if (has_hash(b, a->hash[i]))
            return true;
    return false;
}

/* A range is {first, last, node...}, and a node {endpoint, port, id, ...}. NULL: it has no id. */
static const char *id_of(const struct evb_reply *node)
{
    return evb_reply_fits(node, "[..$*.]") && node->item[2]->text[0] ? node->item[2]->text : NULL;
}

bool evb_ids_has(const struct evb_ids *ids, const char *id)
{
    return has_hash(ids, evb_hash(id, strlen(id)));
}

void evb_ids_add_slots(struct evb_ids *ids, const struct evb_reply *slots, size_t digits)
{
    for (size_t i = 0; i < slots->count; i++)
        for (size_t k = 2; k < slots->item[i]->count; k++) {
            const char *id = id_of(slots->item[i]->item[k]);
            size_t length = id ? strlen(id) : 0;
            if (length > 0)
                add_hash(ids, evb_hash(id, length < digits ? length : digits));
        }
}

bool evb_ids_exclude(const struct evb_ids *ids, const struct evb_reply *slots)
{
    bool others = false;
    for (size_t i = 0; i < slots->count; i++)
        for (size_t k = 2; k < slots->item[i]->count; k++) {
            const char *id = id_of(slots->item[i]->item[k]);
            if (id && has_hash(ids, evb_hash(id, strlen(id))))
                return false;
            others = others || id;
        }
    return others && ids->added;
}

/* ---- the handshake ---- */

static void say(struct evb_hello *hello, struct evb_link *link, enum evb_hello_step step,
                const char *const words[])
{
    hello->said[hello->count++] = step;
    evb_link_command(link, words);
}

static void sign_in(struct evb_hello *hello, struct evb_link *link)
{
    const struct evb_login *login = hello->login;
    const char *user = login->username[0] ? login->username : "default";
    const char *password = evb_login_password(login);
    bool known = password[0] || login->username[0];
    const char *greet[] = {"HELLO", "2", known ? "AUTH" : NULL, user, password, NULL};
    const char *both[] = {"AUTH", user, password, NULL}, *one[] = {"AUTH", password, NULL};
    if (!login->no_hello) {
        say(hello, link, EVB_SAY_HELLO, greet);
        return;
    }
    if (known) /* servers without HELLO may have no users either */
        say(hello, link, EVB_SAY_AUTH, login->username[0] ? both : one);
    say(hello, link, EVB_SAY_ROLE, evb_role_words(login));
}

void evb_hello_send(struct evb_hello *hello, struct evb_link *link, struct evb_login *login,
                    bool checks_cluster)
{
    static const char *const slots[] = {"CLUSTER", "SLOTS", NULL};
    const char *name[] = {"CLIENT", "SETNAME", login->client_name, NULL};
    char database[16];
    const char *select[] = {"SELECT", database, NULL};
    *hello = (struct evb_hello){.login = login};
    snprintf(hello->secret, sizeof hello->secret, "%s", evb_login_password(login));
    sign_in(hello, link);
    say(hello, link, EVB_SAY_NAME, name);
    snprintf(database, sizeof database, "%d", login->database);
    if (login->database)
        say(hello, link, EVB_SAY_SELECT, select);
    if (checks_cluster && login->cluster && login->cluster->added)
        say(hello, link, EVB_SAY_SLOTS, slots);
    hello->left = hello->count;
}

/* True if the error may contain the password. Redis quotes the arguments of an unknown command, and
 * may truncate them. */
static bool may_repeat(const char *text, const char *secret)
{
    char name[32];
    return secret[0] && (strstr(text, secret) || evb_error_command(text, name));
}

static const struct {
    const char *name, *right;
} steps[EVB_HELLO_STEPS] = {
    [EVB_SAY_HELLO] = {"HELLO", "hello"},    [EVB_SAY_AUTH] = {"AUTH", "auth"},
    [EVB_SAY_ROLE] = {"ROLE", "role"},       [EVB_SAY_NAME] = {"CLIENT SETNAME", "client|setname"},
    [EVB_SAY_SELECT] = {"SELECT", "select"}, [EVB_SAY_SLOTS] = {"CLUSTER SLOTS", "cluster|slots"}};

enum { REMEDY_TEXT = 200, PATH_SHOWN = 100 };

/* Names the source of a refused login. NULL: it is redis.password. */
static const char *login_remedy(const struct evb_login *login, char out[REMEDY_TEXT])
{
    if (login->user_override) {
        snprintf(out, REMEDY_TEXT,
                 "the URL from %s replaced the settings file's user: put the right login in that "
                 "URL, or use redis.host and redis.port instead",
                 login->user_override);
        return out;
    }
    if (login->given)
        return "check redis.username and evbus_set_password()";
    if (login->fn)
        return "check redis.username and the program's password function";
    if (!uses_file(login))
        return NULL;
    const char *path = login->password_file;
    size_t length = strlen(path), cut = length > PATH_SHOWN ? length - PATH_SHOWN : 0;
    while ((path[cut] & 0xc0) == 0x80) /* inside a UTF-8 character */
        cut++;
    snprintf(out, REMEDY_TEXT, "check redis.username and redis.password.file, %s%s%s",
             cut ? "..." : "", path + cut, login->stale ? ", which cannot be reread" : "");
    evb_text_tame(out);
    return out;
}

/* `secret` is the start of the password in the command; "": it had none. */
static int refused(const struct evb_login *login, enum evb_hello_step step, const char *secret,
                   const struct evb_reply *reply, char *why, size_t room)
{
    int code = evb_error_code(reply->text);
    bool hide = code != EVBUS_EAUTH && may_repeat(reply->text, secret);
    char text[REMEDY_TEXT], stray[EVB_STRAY_TEXT] = "";
    if (code == EVBUS_EAUTH)
        evb_login_describe_stray(login, stray);
    const char *remedy = code == EVBUS_EAUTH ? login_remedy(login, text) : NULL;
    remedy = remedy ? remedy : EVB_REMEDY(reply->text, steps[step].right);
    snprintf(why, room, "%s refused (%s%s): %s", steps[step].name, stray, remedy,
             hide ? "the server's message is hidden, because it may contain the password"
                  : reply->text);
    if (hide)
        evb_wipe((char *)reply->text, reply->length);
    return code;
}

static void copy(char *out, size_t room, const struct evb_reply *value)
{
    if (evb_reply_fits(value, "+"))
        snprintf(out, room, "%s", value->text);
}

static int check_role(const struct evb_server *server, char *why, size_t room)
{
    if (!strcmp(server->mode, "sentinel")) {
        snprintf(why, room, "this is a Sentinel, not a Redis server: name it in sentinel.hosts");
        return EVBUS_ENOTSUP;
    }
    if (strcmp(server->role, "master") != 0) {
        snprintf(why, room, "the server is a %s, events go through the master",
                 server->role[0] ? server->role : "server without a role");
        return EVBUS_EAWAY;
    }
    return 0;
}

static int read_hello(const struct evb_reply *reply, struct evb_server *server, char *why,
                      size_t room)
{
    if (!evb_reply_fits(reply, "[*..]")) {
        snprintf(why, room, "protocol error: the reply to HELLO is not a list of pairs");
        return EVBUS_EPARSE;
    }
    memset(server, 0, sizeof *server);
    for (size_t i = 0; i < reply->count; i += 2) {
        const char *key = reply->item[i]->text;
        if (!strcmp(key, "version"))
            copy(server->version, sizeof server->version, reply->item[i + 1]);
        else if (!strcmp(key, "role"))
            copy(server->role, sizeof server->role, reply->item[i + 1]);
        else if (!strcmp(key, "mode"))
            copy(server->mode, sizeof server->mode, reply->item[i + 1]);
        else if (!strcmp(key, "id") && evb_reply_fits(reply->item[i + 1], ":"))
            server->client_id = reply->item[i + 1]->integer;
    }
    return check_role(server, why, room);
}

/* {"master", ...}, {"slave", ...} or {"sentinel", ...} (redis.io/commands/role) */
static int read_role(const struct evb_reply *reply, struct evb_server *server, char *why,
                     size_t room)
{
    if (!evb_reply_fits(reply, "[.*.]")) {
        snprintf(why, room, "protocol error: the reply to ROLE is not a list");
        return EVBUS_EPARSE;
    }
    memset(server, 0, sizeof *server);
    copy(server->role, sizeof server->role, reply->item[0]);
    copy(server->mode, sizeof server->mode, reply->item[0]);
    return check_role(server, why, room);
}

const char *const *evb_role_words(const struct evb_login *login)
{
    static const char *const hello[] = {"HELLO", "2", NULL}, *const role[] = {"ROLE", NULL};
    return login->no_hello ? role : hello;
}

int evb_role_read(const struct evb_login *login, const struct evb_reply *reply,
                  struct evb_server *server, struct evb_lacks *lacks, char *why, size_t room)
{
    if (evb_reply_is_error(reply, EVB_ERROR_DENIED)) {
        if (lacks)
            evb_lacks_tell(lacks, EVB_LACK_ROLE, EVB_REMEDY(reply->text, "hello"));
        return 0;
    }
    if (reply->kind == EVB_REPLY_ERROR)
        return refused(login, login->no_hello ? EVB_SAY_ROLE : EVB_SAY_HELLO, "", reply, why, room);
    return login->no_hello ? read_role(reply, server, why, room)
                           : read_hello(reply, server, why, room);
}

bool evb_server_is(const struct evb_server *server, int major, int minor)
{
    int have_major, have_minor;
    if (sscanf(server->version, "%d.%d", &have_major, &have_minor) != 2)
        return true;
    return have_major > major || (have_major == major && have_minor >= minor);
}

/* A node that denies the command cannot be checked. */
static int check_cluster(const struct evb_login *login, const struct evb_reply *reply, char *why,
                         size_t room)
{
    if (reply->kind == EVB_REPLY_ERROR && !evb_error_is(reply->text, EVB_ERROR_DENIED))
        return refused(login, EVB_SAY_SLOTS, "", reply, why, room);
    if (!evb_ids_exclude(login->cluster, reply))
        return 0;
    snprintf(why, room, EVB_OTHER_CLUSTER);
    return EVBUS_EAWAY;
}

int evb_hello_reply(struct evb_hello *hello, const struct evb_reply *reply,
                    struct evb_server *server, struct evb_lacks *lacks, char *why, size_t room)
{
    struct evb_login *login = hello->login;
    enum evb_hello_step step = hello->said[hello->count - hello->left--];
    if (step == EVB_SAY_ROLE)
        return evb_role_read(login, reply, server, lacks, why, room);
    if (step == EVB_SAY_SLOTS)
        return check_cluster(login, reply, why, room);
    if (step == EVB_SAY_NAME) { /* the client name is optional */
        if (lacks && evb_reply_is_error(reply, EVB_ERROR_DENIED))
            evb_lacks_tell(lacks, EVB_LACK_NAME, EVB_REMEDY(reply->text, steps[step].right));
        return 0;
    }
    if (reply->kind != EVB_REPLY_ERROR)
        return step == EVB_SAY_HELLO ? read_hello(reply, server, why, room) : 0;
    int rc = refused(login, step, step == EVB_SAY_SELECT ? "" : hello->secret, reply, why, room);
    login->no_hello = login->no_hello || (step == EVB_SAY_HELLO && rc == EVBUS_ENOTSUP);
    return rc;
}
