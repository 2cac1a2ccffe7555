/* doctor_net.c - the way to a server: its name, TCP, the login. Main thread. */
#include "../../../../lib/base/secret.h"
#include "doctor.h"
#include <arpa/inet.h>
#include <errno.h>
#include <netdb.h>
#include <netinet/in.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/un.h>

#define SILENT_REMEDY "The server may be stopped or overloaded: see its log"

/* ---- its name ---- */

static bool is_numeric(const char *host)
{
    struct in6_addr address;
    return inet_pton(AF_INET, host, &address) == 1 || inet_pton(AF_INET6, host, &address) == 1;
}

static void show_address(const struct addrinfo *info, char *out, size_t room)
{
    if (getnameinfo(info->ai_addr, info->ai_addrlen, out, (socklen_t)room, NULL, 0,
                    NI_NUMERICHOST) != 0)
        snprintf(out, room, "?");
}

/* The caller frees it with freeaddrinfo(). NULL after doctor_say(). */
static struct addrinfo *find_name(struct doctor *doctor, const struct doctor_place *place)
{
    struct addrinfo hints = {.ai_socktype = SOCK_STREAM}, *found = NULL;
    char port[16], first[80];
    int count = 0;
    snprintf(port, sizeof port, "%d", place->port);
    int rc = getaddrinfo(place->host, port, &hints, &found);
    if (rc != 0) {
        const char *why = rc == EAI_SYSTEM ? strerror(errno) : gai_strerror(rc);
        doctor_say(
            doctor, "name", DOCTOR_AWAY,
            "cannot resolve %s: %s\nCorrect the server's name in the settings ('evbus config dump' "
            "shows where it comes from); 'getent hosts %s' uses the same resolver",
            place->host, why, place->host);
        return NULL;
    }
    for (const struct addrinfo *i = found; i; i = i->ai_next)
        count++;
    show_address(found, first, sizeof first);
    if (is_numeric(place->host))
        doctor_say(doctor, "name", DOCTOR_OK, "%s is an IP address", place->host);
    else if (count > 1)
        doctor_say(doctor, "name", DOCTOR_OK, "%s resolves to %s and %d more", place->host, first,
                   count - 1);
    else
        doctor_say(doctor, "name", DOCTOR_OK, "%s resolves to %s", place->host, first);
    return found;
}

/* ---- TCP ---- */

static const struct {
    int error;
    const char *remedy;
} faults[] = {
    {ECONNREFUSED,
     "Nothing is listening on this address: start the server, or correct its address in the "
     "settings; redis.conf needs 'bind * -::*' if Redis runs on another machine"},
    {ETIMEDOUT, "A firewall may drop the packets, or the address is wrong: open the port, or "
                "correct redis.host and redis.port"},
    {EHOSTUNREACH, "There is no route to the server: check the network and redis.host"},
    {ENETUNREACH, "There is no route to the server: check the network and redis.host"},
    {ENOENT, "Start Redis, or set redis.path to the value of 'unixsocket' in redis.conf"},
    {EACCES, "Set 'unixsocketperm 770' in redis.conf, and add this user to the socket's group"},
};

/* With Sentinel or a Cluster, redis.host is unused, and no setting has a master's address. */
static const char *discovery_remedy(const struct doctor *doctor)
{
    if (!doctor->optional)
        return "If this master is down, restart it or wait for a failover. Otherwise check the "
               "network, the firewall and the address that it announces";
    if (doctor->signed_by == &doctor->sentinel_login)
        return "Start this Sentinel, check the network and the firewall, or correct sentinel.hosts";
    return "Start this node, check the network and the firewall, or correct cluster.nodes";
}

static void say_fault(struct doctor *doctor, int error)
{
    const char *remedy = "Check the network and the address";
    const char *check = doctor->place.host[0] ? "tcp" : "socket";
    for (size_t i = 0; i < sizeof faults / sizeof faults[0]; i++)
        if (faults[i].error == error)
            remedy = faults[i].remedy;
    if (doctor_discovers(doctor))
        remedy = discovery_remedy(doctor);
    if (error == ETIMEDOUT)
        doctor_say(doctor, check, DOCTOR_AWAY, "%s does not answer within %g s\n%s", doctor->at,
                   (double)doctor->wait_ms / 1000, remedy);
    else
        doctor_say(doctor, check, DOCTOR_AWAY, "%s: %s\n%s", doctor->at, strerror(error), remedy);
}

static bool connect_path(struct doctor *doctor, const char *path)
{
    struct sockaddr_un address = {.sun_family = AF_UNIX};
    snprintf(address.sun_path, sizeof address.sun_path, "%s", path);
    int error = wire_connect(&doctor->wire, (struct sockaddr *)&address, sizeof address);
    if (error)
        say_fault(doctor, error);
    else
        doctor_say(doctor, "socket", DOCTOR_OK, "%s accepts connections", path);
    return error == 0;
}

static void show_peer(const struct wire *wire, char *out, size_t room)
{
    struct addrinfo peer = {.ai_addr = (struct sockaddr *)&wire->peer,
                            .ai_addrlen = wire->peer_length};
    show_address(&peer, out, room);
}

/* Records in doctor->place which address has answered. */
static bool connect_host(struct doctor *doctor, const struct doctor_place *place)
{
    struct addrinfo *found = find_name(doctor, place), *selected = found;
    char address[sizeof place->address];
    if (!found)
        return false;
    for (; selected; selected = selected->ai_next) {
        show_address(selected, address, sizeof address);
        if (strcmp(address, place->address) == 0)
            break;
    }
    int error = selected ? wire_connect(&doctor->wire, selected->ai_addr, selected->ai_addrlen)
                         : wire_connect_any(&doctor->wire, found);
    freeaddrinfo(found);
    if (error) {
        say_fault(doctor, error);
        return false;
    }
    show_peer(&doctor->wire, doctor->place.address, sizeof doctor->place.address);
    doctor_say(doctor, "tcp", DOCTOR_OK, "port %d of %s accepts connections", place->port,
               doctor->place.address);
    return true;
}

void doctor_say_no_backend(struct doctor *doctor)
{
    doctor_say(doctor, "login", DOCTOR_AWAY,
               "%s accepts connections, but sends no reply\n" SILENT_REMEDY "%s", doctor->at,
               doctor_discovers(doctor)
                   ? ""
                   : ". If it is a proxy, its Redis may be down: check the proxy's backends");
}

/* ---- a server that is not ready ---- */

static const struct {
    const char *prefix, *fault, *remedy;
} delays[] = {
    {"LOADING", "Redis is still loading its data",
     "Wait: 'redis-cli info persistence' shows loading_eta_seconds"},
    {"MASTERDOWN", "this replica is syncing, or has lost its master", DOCTOR_AWAIT_SYNC},
    {"BUSY ", "Redis is busy with a script", "Wait, or run in redis-cli: SCRIPT KILL"},
};

bool doctor_say_unready(struct doctor *doctor, const char *check, const redisReply *reply)
{
    if (!reply) {
        doctor_say(doctor, check, DOCTOR_AWAY, "%s\n" SILENT_REMEDY, doctor->wire.why);
        return true;
    }
    for (size_t i = 0; i < sizeof delays / sizeof delays[0]; i++)
        if (reply_is_error(reply, delays[i].prefix)) {
            doctor_say(doctor, check, DOCTOR_AWAY, "%s\n%s", delays[i].fault, delays[i].remedy);
            return true;
        }
    return false;
}

/* ---- login ---- */

/* Redis may quote the words of a command that it does not know: its own text is never shown here.
 */
static const struct {
    const char *prefix;
    enum doctor_state state;
    const char *fault, *remedy, *of_sentinel; /* NULL: the same remedy */
} refusals[] = {
    {"WRONGPASS", DOCTOR_REFUSED, "wrong password, or the user does not exist or is disabled",
     "Correct redis.username and redis.password; 'ACL LIST' shows an administrator all users",
     "Correct sentinel.username and sentinel.password"},
    {"NOAUTH", DOCTOR_REFUSED, "the server requires a password, and the settings have none",
     "Set redis.password, or REDISCLI_AUTH in the environment", "Set sentinel.password"},
    {"NOPERM", DOCTOR_REFUSED, "the user may not call HELLO",
     "Grant it +hello, as an administrator", NULL},
    {"DENIED", DOCTOR_REFUSED, "Redis is in protected mode and refuses other machines",
     "Give the server a password: 'requirepass' in redis.conf", NULL},
    {"ERR max number of clients", DOCTOR_AWAY, "Redis has reached its client limit (maxclients)",
     "Run in redis-cli: CONFIG SET maxclients 20000", NULL},
    {"ERR AUTH", DOCTOR_REFUSED, "the settings have a password, and the server has none",
     "Clear redis.password, or set 'requirepass' in redis.conf", "Clear sentinel.password"},
    {"ERR Client sent AUTH", DOCTOR_REFUSED,
     "the settings have a password, and the server has none",
     "Clear redis.password, or set 'requirepass' in redis.conf", "Clear sentinel.password"},
    {"", DOCTOR_REFUSED, "the server's error is not shown, because it may contain the password",
     "See the server's log", NULL},
};

/* With TLS 1.3, a server that wants a certificate of this side says so after the handshake. */
static void say_no_answer(struct doctor *doctor, bool secured)
{
    const char *why = doctor->wire.why, *host = doctor->place.host;
    if (strstr(why, "unsupported certificate"))
        doctor_say(doctor, "login", DOCTOR_REFUSED, "%s\n" DOCTOR_CLIENT_USAGE, why);
    else if (strstr(why, "certificate") || strstr(why, "unknown ca"))
        doctor_say(doctor, "login", DOCTOR_REFUSED,
                   "%s\nSet tls.cert.file and tls.key.file to a certificate that the server trusts",
                   why);
    else if (!secured && host[0] && !doctor->wire.heard && wire_peer_answers(&doctor->wire, host))
        doctor_say(doctor, "login", DOCTOR_AWAY,
                   "%s, because this port uses TLS\nSet tls.enabled=yes, or use rediss://", why);
    else if (!doctor->wire.heard && strncmp(why, "TLS: ", 5) != 0)
        doctor_say_no_backend(doctor);
    else if (secured)
        doctor_say(doctor, "login", DOCTOR_AWAY,
                   "%s\nCheck that this is a Redis port, and see the server's log", why);
    else
        doctor_say(doctor, "login", DOCTOR_AWAY,
                   "%s\nCheck that this is a Redis port. If it uses TLS, set tls.enabled=yes or "
                   "use rediss://; otherwise see the server's log",
                   why);
}

/* The command is HELLO 2, HELLO 2 AUTH user password, AUTH password or AUTH user password. */
static const char *word_of(const struct doctor_login *login, size_t index)
{
    return login->words && index < login->words->elements ? login->words->element[index]->str
                                                          : NULL;
}

static bool is_hello(const struct doctor_login *login)
{
    return login->words && strcmp(word_of(login, 0), "HELLO") == 0;
}

static const char *user_of(const struct doctor_login *login)
{
    const char *user = is_hello(login)     ? word_of(login, 3)
                       : word_of(login, 2) ? word_of(login, 1)
                                           : NULL;
    return user ? user : "default";
}

static const char *password_of(const struct doctor_login *login)
{
    size_t in_auth = word_of(login, 2) ? 2 : 1;
    const char *password = word_of(login, is_hello(login) ? 4 : in_auth);
    return password ? password : "";
}

static bool has_password(const struct doctor_login *login)
{
    return password_of(login)[0];
}

/* No output shows a password, so its typing mistakes are described. */
static void say_stray(struct doctor *doctor, const char *what, const char *value)
{
    const char *stray = evb_secret_stray_end(value);
    if (stray)
        doctor_say(doctor, "login", DOCTOR_WARNING,
                   "the %s begins or ends with %s\nRemove that, unless it is part of the %s", what,
                   stray, what);
}

static void say_refusal(struct doctor *doctor, const struct doctor_login *login,
                        const redisReply *reply)
{
    size_t i = 0;
    while (strncmp(reply->str, refusals[i].prefix, strlen(refusals[i].prefix)) != 0)
        i++;
    bool sentinel = login == &doctor->sentinel_login && refusals[i].of_sentinel;
    const char *file = doctor_text(doctor, "redis.password.file");
    /* The settings mask a name that may be a password. */
    const char *key = login == &doctor->sentinel_login ? "sentinel.username" : "redis.username";
    const char *user = doctor_text(doctor, key)[0] ? doctor_text(doctor, key) : doctor->user;
    bool is_wrong = strcmp(refusals[i].prefix, "WRONGPASS") == 0;
    bool is_missing = strcmp(refusals[i].prefix, "NOAUTH") == 0;
    if (!sentinel && doctor->user_override[0] && (is_wrong || is_missing))
        doctor_say(
            doctor, "login", refusals[i].state,
            "not authenticated as %s: %s\nThe URL from %s replaces any user of the settings "
            "file: put the right login in that URL, or use redis.host and redis.port instead%s; "
            "'ACL LIST' shows an administrator all users",
            user, refusals[i].fault, doctor->user_override,
            file[0] ? ". The password is from redis.password.file" : "");
    else if (!sentinel && file[0] && is_wrong)
        doctor_say(doctor, "login", refusals[i].state,
                   "not authenticated as %s: %s\nCorrect redis.username, or the password in %s "
                   "(redis.password.file); 'ACL LIST' shows an administrator all users",
                   user, refusals[i].fault, file);
    else
        doctor_say(doctor, "login", refusals[i].state, "not authenticated as %s: %s\n%s", user,
                   refusals[i].fault, sentinel ? refusals[i].of_sentinel : refusals[i].remedy);

    if (is_wrong) {
        say_stray(doctor, "password", password_of(login));
        say_stray(doctor, "user name", user_of(login));
    }
}

static void copy_field(char *out, size_t room, const redisReply *value)
{
    if (value->type == REDIS_REPLY_STRING || value->type == REDIS_REPLY_STATUS)
        snprintf(out, room, "%s", value->str);
}

static void read_hello(struct doctor *doctor, const redisReply *reply)
{
    for (size_t i = 0; reply->type == REDIS_REPLY_ARRAY && i + 1 < reply->elements; i += 2) {
        const char *key = reply->element[i]->str ? reply->element[i]->str : "";
        const redisReply *value = reply->element[i + 1];
        if (strcmp(key, "server") == 0)
            copy_field(doctor->kind, sizeof doctor->kind, value);
        else if (strcmp(key, "version") == 0)
            copy_field(doctor->version, sizeof doctor->version, value);
        else if (strcmp(key, "role") == 0)
            copy_field(doctor->role, sizeof doctor->role, value);
        else if (strcmp(key, "mode") == 0)
            copy_field(doctor->mode, sizeof doctor->mode, value);
        else if (strcmp(key, "id") == 0)
            doctor->client_id = value->integer;
    }
}

/* HELLO 2 AUTH user password, as two commands: for servers and proxies without HELLO. */
static redisReply *sign_in_plainly(struct doctor *doctor, const struct doctor_login *login)
{
    const char *user = user_of(login), *password = word_of(login, 4);
    if (!has_password(login))
        return WIRE_ASK(&doctor->wire, "PING");
    if (strcmp(user, "default") == 0)
        return WIRE_ASK(&doctor->wire, "AUTH", password);
    return WIRE_ASK(&doctor->wire, "AUTH", user, password);
}

static redisReply *try_login(struct doctor *doctor, const struct doctor_login *login)
{
    const char *words[8] = {"PING"};
    for (size_t i = 0; i < 7 && word_of(login, i); i++)
        words[i] = word_of(login, i);
    redisReply *reply = wire_ask(&doctor->wire, words);
    if (!reply_is_missing(reply) || !is_hello(login))
        return reply;
    freeReplyObject(reply);
    return sign_in_plainly(doctor, login);
}

static redisReply *say_login(struct doctor *doctor, const struct doctor_login *login)
{
    redisReply *reply = try_login(doctor, login);
    if (!login->second || !reply || reply->type != REDIS_REPLY_ERROR ||
        strncmp(reply->str, "WRONGPASS", strlen("WRONGPASS")) != 0)
        return reply;
    freeReplyObject(reply);
    return try_login(doctor, &(struct doctor_login){.words = login->second});
}

/* Does the password cross a network unencrypted? */
static bool is_exposed(const struct doctor *doctor, const struct doctor_login *login)
{
    union {
        struct sockaddr any;
        struct sockaddr_in v4;
        struct sockaddr_in6 v6;
    } peer = {0};
    socklen_t length = sizeof peer;
    if (doctor->wire.ssl || !has_password(login) ||
        getpeername(doctor->wire.fd, &peer.any, &length) != 0)
        return false;
    if (peer.any.sa_family == AF_INET)
        return ntohl(peer.v4.sin_addr.s_addr) >> 24 != 127;
    return peer.any.sa_family == AF_INET6 && !IN6_IS_ADDR_LOOPBACK(&peer.v6.sin6_addr);
}

/* A server can log a client in by its certificate (tls-auth-clients-user). If that user may not run
 * ACL WHOAMI, the refusal names it. */
static void ask_user(struct doctor *doctor)
{
    static const char before[] = "NOPERM User ";
    redisReply *reply = WIRE_ASK(&doctor->wire, "ACL", "WHOAMI");
    if (reply_is_error(reply, before)) {
        const char *name = reply->str + strlen(before);
        snprintf(doctor->user, sizeof doctor->user, "%.*s", (int)strcspn(name, " "), name);
    } else if (reply) {
        copy_field(doctor->user, sizeof doctor->user, reply);
    }
    freeReplyObject(reply);
}

static bool sign_in(struct doctor *doctor, const struct doctor_login *login)
{
    bool exposed = is_exposed(doctor, login);
    snprintf(doctor->user, sizeof doctor->user, "%s", user_of(login));
    if (exposed && !doctor_is_on(doctor, "auth.plaintext")) {
        doctor_say(doctor, "login", DOCTOR_REFUSED,
                   "auth.plaintext=no forbids sending the password without TLS\nUse rediss://, or "
                   "set tls.enabled=yes");
        return false;
    }
    doctor->client_id = 0;
    redisReply *reply = say_login(doctor, login);
    bool done = reply && reply->type != REDIS_REPLY_ERROR;
    if (!reply)
        say_no_answer(doctor, login->tls);
    else if (done)
        read_hello(doctor, reply);
    else if (!doctor_say_unready(doctor, "login", reply))
        say_refusal(doctor, login, reply);
    freeReplyObject(reply);
    if (done && login->tls && !has_password(login))
        ask_user(doctor);
    if (done && exposed)
        doctor_say(doctor, "login", DOCTOR_WARNING,
                   "authenticated as %s, and the password went over the network unencrypted\nUse "
                   "rediss:// with a server that has TLS ('tls-port' in redis.conf)",
                   doctor->user);
    else if (done)
        doctor_say(doctor, "login", DOCTOR_OK, "authenticated as %s", doctor->user);
    return done;
}

bool doctor_reach(struct doctor *doctor, const struct doctor_place *place,
                  const struct doctor_login *login)
{
    bool colons = strchr(place->host, ':') != NULL;
    if (place->host[0])
        snprintf(doctor->at, sizeof doctor->at, "%s%s%s:%d", colons ? "[" : "", place->host,
                 colons ? "]" : "", place->port);
    else
        snprintf(doctor->at, sizeof doctor->at, "%s", place->path);
    doctor->place = *place;
    doctor->signed_by = login;
    doctor->kind[0] = doctor->version[0] = doctor->role[0] = doctor->mode[0] = '\0';
    free(doctor->info);
    doctor->info = NULL;
    wire_close(&doctor->wire);
    bool there = place->host[0] ? connect_host(doctor, place) : connect_path(doctor, place->path);
    return there && (!login->tls || doctor_secure(doctor)) && sign_in(doctor, login);
}

void doctor_select_address(struct doctor *doctor, struct doctor_place *place,
                           const struct doctor_login *login, bool (*suits)(struct doctor *doctor))
{
    struct doctor_place trial = *place;
    char fastest[sizeof place->address] = "";
    bool done = false;
    doctor->silent = true;
    struct addrinfo *found = place->host[0] && !place->address[0] ? find_name(doctor, place) : NULL;
    if (found && found->ai_next) {
        done = doctor_reach(doctor, &trial, login) && suits(doctor);
        memcpy(fastest, doctor->place.address, sizeof fastest);
    }
    for (const struct addrinfo *i = found; i && fastest[0] && !done; i = i->ai_next) {
        show_address(i, trial.address, sizeof trial.address);
        done = strcmp(trial.address, fastest) != 0 && doctor_reach(doctor, &trial, login) &&
               suits(doctor);
    }
    if (done)
        memcpy(place->address, doctor->place.address, sizeof place->address);
    if (found)
        freeaddrinfo(found);
    doctor->silent = false;
}

void doctor_reach_again(struct doctor *doctor)
{
    struct doctor_place place = doctor->place;
    doctor->silent = true;
    doctor_reach(doctor, &place, doctor->signed_by);
    doctor->silent = false;
}
