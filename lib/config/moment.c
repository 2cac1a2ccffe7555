/* moment.c - reads points in history for queries and subscriptions. Any thread. */
#include "config/moment.h"
#include "base/clock.h"
#include "base/err.h"
#include "base/list.h"
#include "config/option.h"
#include "event/position.h"
#include <evbus.h>
#include <stdbool.h>
#include <string.h>

static const struct {
    const char *name;
    enum evb_moment_kind kind;
} words[] = {{"now", EVB_MOMENT_NOW}, {"last", EVB_MOMENT_LAST}, {"all", EVB_MOMENT_ALL}};

static bool position_read(const char *text, struct evb_moment *out)
{
    struct evb_position at;
    if (!evb_position_read(text, strlen(text), &at) || at.ms > INT64_MAX)
        return false;
    *out = (struct evb_moment){.kind = EVB_MOMENT_POSITION, .ms = (int64_t)at.ms, .n = at.n};
    return true;
}

static bool age_read(const char *text, struct evb_moment *out)
{
    const char *digits = text + (*text == '-');
    size_t length = strlen(digits);
    int64_t age_ms;
    if (length == 0 || digits[length - 1] <= '9' || /* a bare 0 is many things elsewhere */
        evb_value_read(EVB_VALUE_DURATION, NULL, digits, &age_ms) != 0)
        return false;
    *out = (struct evb_moment){.kind = EVB_MOMENT_AGE, .ms = age_ms};
    return true;
}

static bool time_read(const char *text, struct evb_moment *out)
{
    int64_t us;
    if (evb_time_read(text, strlen(text), &us) != 0)
        return false;
    int64_t ms = us / 1000 - (us % 1000 < 0);
    *out = (struct evb_moment){.kind = EVB_MOMENT_TIME, .ms = ms};
    return true;
}

int evb_moment_read(const char *label, const char *text, struct evb_moment *moment)
{
    return evb_moment_read_advising(label, text, "now, last, all, " EVB_MOMENT_FORMATS, moment);
}

int evb_moment_read_advising(const char *label, const char *text, const char *formats,
                             struct evb_moment *moment)
{
    char shown[EVB_SHOWN];
    for (size_t i = 0; i < EVB_COUNT(words); i++)
        if (strcmp(text, words[i].name) == 0) {
            *moment = (struct evb_moment){.kind = words[i].kind};
            return 0;
        }
    if (position_read(text, moment) || age_read(text, moment) || time_read(text, moment))
        return 0;
    evb_shown(shown, text, strlen(text));
    return evb_fail(EVBUS_EINVAL, "%s: \"%s\" is not a point in the history: write %s", label,
                    shown, formats);
}
