/* features.c - the table of features, as the core sees it. */
#include "features/features.h"

_Static_assert((int)EVB_PARTS <= (int)EVB_PARTS_MOST, "raise EVB_PARTS_MOST (bus/bus.h)");
_Static_assert((int)EVB_PART_status < (int)EVB_SUB_PARTS, "raise EVB_SUB_PARTS (local/sub.h)");

#define ROW(name) &evb_feature_##name,
const struct evb_feature *const evb_features[] = {EVB_FEATURE_TABLE(ROW) NULL};
