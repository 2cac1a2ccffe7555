/* form.c - derives the envelope format from the wire.* settings. */
#include "config/form.h"
#include <string.h>

struct evb_form evb_forms_find(const struct evb_forms *forms, const char *type, size_t length)
{
    const evbus_config *config = forms->config;
    return (struct evb_form){
        .cloud = evb_config_by_type(config, EVB_CFG_WIRE_FORMAT, type, length) == EVB_FORMAT_CLOUD,
        .time = (unsigned char)evb_config_by_type(config, EVB_CFG_WIRE_TIME, type, length),
        .data = (unsigned char)evb_config_by_type(config, EVB_CFG_WIRE_DATA, type, length),
        .beside = evb_config_by_type(config, EVB_CFG_WIRE_ATTRIBUTES, type, length),
        .plain_batch = evb_config_by_type(config, EVB_CFG_WIRE_BATCH, type, length),
    };
}

void evb_forms_init(struct evb_forms *forms, const evbus_config *config)
{
    forms->config = config;
    forms->most = evb_forms_find(forms, NULL, 0);
    forms->by_type = false;
    for (int id = EVB_CFG_WIRE_FORMAT; id <= EVB_CFG_WIRE_BATCH; id++)
        forms->by_type |= strchr(evb_config_text(config, (enum evb_cfg)id), '=') != NULL;
}
