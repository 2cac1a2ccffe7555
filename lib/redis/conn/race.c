/* race.c - overlapping connection attempts. Loop only. */
#include "redis/conn/race.h"
#include "base/alloc.h"
#include "base/list.h"
#include "base/timer.h"

struct attempt {
    struct evb_address address;
    struct evb_link link;
};

struct evb_race {
    /* fixed after init */
    struct evb_race **handle;
    const struct evb_link *link; /* the owner's */
    evb_race_fn won;
    void *user;
    int count;

    struct evb_timer timer; /* starts the next attempt */
    int started;
    struct attempt attempts[];
};

static void on_timer(void *user)
{
    struct evb_race *race = user;
    if (!evb_link_is_dialing(race->link)) {
        evb_race_stop(race->handle);
        return;
    }
    evb_timer_set(&race->timer, EVB_DIAL_STEP_MS);
    while (race->started < race->count) {
        struct attempt *attempt = &race->attempts[race->started++];
        if (evb_link_open(&attempt->link, &attempt->address, NULL) == 0)
            return;
    }
}

static void on_up(struct evb_link *link, void *user)
{
    struct evb_race *race = user;
    struct evb_address winner = link->address;
    int index = (int)(evb_container(link, struct attempt, link) - race->attempts);
    evb_race_fn won = evb_link_is_dialing(race->link) ? race->won : NULL;
    void *owner = race->user;
    evb_race_stop(race->handle);
    if (won)
        won(index, &winner, owner);
}

/* The owner reports the error if it gets as far as this address. */
static void on_down(struct evb_link *, int, const char *, void *user)
{
    struct evb_race *race = user;
    evb_timer_set(&race->timer, 0);
}

void evb_race_start(struct evb_race **handle, const struct evb_link *link,
                    const struct evb_address *others, int count, evb_race_fn won, void *user)
{
    static const struct evb_link_hooks hooks = {.up = on_up, .down = on_down};
    evb_race_stop(handle);
    if (count <= 0)
        return;
    struct evb_race *race = evb_calloc(1, sizeof *race + (size_t)count * sizeof(struct attempt));
    if (!race || evb_timer_init(&race->timer, link->loop, on_timer, race) != 0) {
        evb_free(race);
        return;
    }
    race->handle = handle;
    race->link = link;
    race->won = won;
    race->user = user;
    race->count = count;
    for (int i = 0; i < count; i++) {
        race->attempts[i].address = others[i];
        evb_link_init(&race->attempts[i].link, link->loop, link->metrics, link->name, 0, &hooks,
                      race);
    }
    evb_timer_set(&race->timer, EVB_DIAL_STEP_MS);
    *handle = race;
}

void evb_race_stop(struct evb_race **handle)
{
    struct evb_race *race = *handle;
    if (!race)
        return;
    for (int i = 0; i < race->started; i++)
        evb_link_close(&race->attempts[i].link);
    evb_timer_fini(&race->timer);
    evb_free(race);
    *handle = NULL;
}
