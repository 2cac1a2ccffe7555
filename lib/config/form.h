/*
 * form.h - the envelope format of each event type, from the wire.* settings. Any thread, once the
 * settings are final.
 */
#ifndef EVB_CONFIG_FORM_H
#define EVB_CONFIG_FORM_H
#include "config/config.h"
#include "event/codec.h"

struct evb_forms {
    const evbus_config *config; /* borrowed */
    struct evb_form most;       /* for types that match no pattern */
    bool by_type;               /* there are patterns */
};

void evb_forms_init(struct evb_forms *forms, const evbus_config *config);
struct evb_form evb_forms_find(const struct evb_forms *forms, const char *type, size_t length);

static inline struct evb_form evb_forms_of(const struct evb_forms *forms, const char *type,
                                           size_t length)
{
    return forms->by_type ? evb_forms_find(forms, type, length) : forms->most;
}

#endif
