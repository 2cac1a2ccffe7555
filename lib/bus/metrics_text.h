/* metrics_text.h - the metrics of a bus as text: what its settings say of them. Any thread. */
#ifndef EVB_METRICS_TEXT_H
#define EVB_METRICS_TEXT_H
#include "config/config.h"

/* metrics.*: 0, or EVBUS_EINVAL with a sentence. */
int evb_metrics_check(const evbus_config *config);

/* Writes name="value", escaped for Prometheus. A byte that is not UTF-8 becomes the text \xNN. If
 * there is no room, the value is cut between characters. */
void evb_metrics_label(char *out, size_t room, const char *name, const char *value);

#endif
