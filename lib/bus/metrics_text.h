/* metrics_text.h - checks the metrics.* settings and writes Prometheus labels. Any thread. */
#ifndef EVB_METRICS_TEXT_H
#define EVB_METRICS_TEXT_H
#include "config/config.h"

/* Checks the metrics.* settings. 0, or EVBUS_EINVAL with its message set. */
int evb_metrics_check(const evbus_config *config);

/* Writes name="value", escaped for Prometheus. A byte that is not UTF-8 becomes the text \xNN. If
 * there is no room, the value is cut between characters. */
void evb_metrics_label(char *out, size_t room, const char *name, const char *value);

#endif
