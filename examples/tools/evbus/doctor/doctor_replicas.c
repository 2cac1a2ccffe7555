/* doctor_replicas.c - a master's replicas, and the time until one takes over. Main thread. */
#include "doctor.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum {
    CONFIRM_MS = 500,  /* as a bus waits */
    SILENT_S = 10,     /* a replica reports every second; the default of min-replicas-max-lag */
    TAKEOVER_MS = 3000 /* for the election, the promotion and the bus's reconnect */
};

struct replicas {
    int listed; /* -1: unknown */
    int syncing, silent;
};

/* "slave0:ip=10.0.0.2,port=6379,state=online,offset=14,lag=0" */
static struct replicas read_replicas(struct doctor *doctor)
{
    struct replicas replicas = {.listed = -1};
    char field[24], text[400];
    if (doctor_info(doctor, "connected_slaves", text, sizeof text))
        replicas.listed = atoi(text);
    for (int i = 0; i < replicas.listed; i++) {
        snprintf(field, sizeof field, "slave%d", i);
        if (!doctor_info(doctor, field, text, sizeof text))
            break;
        const char *lag = strstr(text, ",lag=");
        if (!strstr(text, "state=online"))
            replicas.syncing++;
        else if (lag && atoi(lag + strlen(",lag=")) > SILENT_S)
            replicas.silent++;
    }
    return replicas;
}

static const char *remedy_for(const struct replicas *replicas)
{
    return replicas->syncing ? "Wait for the replicas that are still syncing"
                             : "Restore the replicas";
}

/* INFO counts the usable replicas only while min-replicas-to-write is in effect. */
static void check_writes(struct doctor *doctor, const struct replicas *replicas)
{
    char usable[16], needed[16] = "1";
    if (!doctor_is_on(doctor, "history.enabled") ||
        !doctor_info(doctor, "min_slaves_good_slaves", usable, sizeof usable))
        return;
    doctor_config(doctor, "min-replicas-to-write", needed, sizeof needed);
    if (atoll(usable) < atoll(needed))
        doctor_say(doctor, "replicas", DOCTOR_WRONG,
                   "Redis refuses events because it has too few usable replicas: %s (NOREPLICAS)\n"
                   "%s, or lower min-replicas-to-write",
                   usable, remedy_for(replicas));
}

/* -1: WAIT is refused, which doctor_rights() reports. */
static long long count_confirmations(struct doctor *doctor, const char *needed)
{
    char timeout[16];
    int half_ms = (doctor->wait_ms + 1) / 2;
    snprintf(timeout, sizeof timeout, "%d", half_ms < CONFIRM_MS ? half_ms : CONFIRM_MS);
    redisReply *reply = WIRE_ASK(&doctor->wire, "WAIT", needed, timeout);
    long long count = reply && reply->type == REDIS_REPLY_INTEGER ? reply->integer : -1;
    freeReplyObject(reply);
    return count;
}

static void check_confirmations(struct doctor *doctor, const struct replicas *replicas)
{
    const char *setting = doctor_text(doctor, "publish.replicas");
    int needed = atoi(setting), working = replicas->listed - replicas->syncing - replicas->silent;
    if (needed == 0)
        return;
    long long count = count_confirmations(doctor, setting);
    if (count >= 0 && count < needed) /* one late confirmation is not a fault */
        count = count_confirmations(doctor, setting);
    if (replicas->silent && working < count) /* WAIT counts them if nothing was written */
        count = working;
    if (count >= needed)
        doctor_say(doctor, "replicas", DOCTOR_OK, "enough for publish.replicas=%d", needed);
    else if (count >= 0)
        doctor_say(doctor, "replicas", DOCTOR_WARNING,
                   "events stay unconfirmed, because %lld of %d required replicas keep up\n%s, or "
                   "lower publish.replicas",
                   count, needed, remedy_for(replicas));
}

/* 0: events wait without a limit, or not at all. */
static int64_t outbox_age_ms(struct doctor *doctor)
{
    int64_t age_ms;
    if (strcmp(doctor_text(doctor, "outbox.full"), "off") == 0 ||
        cli_duration(doctor_text(doctor, "outbox.age"), 0, INT64_MAX, &age_ms) != 0)
        return 0;
    return age_ms;
}

void doctor_failover_time(struct doctor *doctor, const char *setting, int64_t detection_ms)
{
    const char *age = doctor_text(doctor, "outbox.age");
    int64_t age_ms = outbox_age_ms(doctor), failover_ms = detection_ms + TAKEOVER_MS;
    if (age_ms == 0 || failover_ms < age_ms)
        return;
    long long seconds = (failover_ms + 999) / 1000;
    doctor_say(doctor, "failover", DOCTOR_WARNING,
               "a failover can take %lld s, and publishers drop waiting events after %s\nSet "
               "outbox.age=%llds%s%s",
               seconds, age, 2 * seconds, age_ms > TAKEOVER_MS ? ", or lower " : "",
               age_ms > TAKEOVER_MS ? setting : "");
}

/* The timeout starts with a ping, which a node can send half a timeout after the last reply. */
static void check_node_timeout(struct doctor *doctor, const struct replicas *replicas)
{
    static const char name[] = "cluster-node-timeout";
    char value[16];
    if (!doctor_text(doctor, "cluster.nodes")[0] || replicas->listed == 0 ||
        outbox_age_ms(doctor) == 0)
        return;
    if (doctor_config(doctor, name, value, sizeof value))
        doctor_failover_time(doctor, name, atoll(value) * 3 / 2);
    else
        doctor_say_unchecked(doctor, "failover", name, "it should be at most half of outbox.age");
}

void doctor_replicas(struct doctor *doctor)
{
    struct replicas replicas = read_replicas(doctor);
    check_writes(doctor, &replicas);
    check_confirmations(doctor, &replicas);
    check_node_timeout(doctor, &replicas);
}
