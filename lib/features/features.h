/*
 * features.h - the table of features, in the order in which the core calls them. Each row names a
 * `struct evb_feature evb_feature_NAME` and the slot for its state: part[EVB_PART_NAME] of a bus
 * and, for the first EVB_SUB_PARTS, of a subscription.
 */
#ifndef EVB_FEATURES_H
#define EVB_FEATURES_H
#include "bus/feature.h"

#define EVB_FEATURE_TABLE(ROW)                                                                     \
    ROW(poll)                                                                                      \
    ROW(claim)                                                                                     \
    ROW(durable) /* these two attach a replay themselves */                                        \
    ROW(leader)                                                                                    \
    ROW(replay)                                                                                    \
    ROW(group)                                                                                     \
    ROW(status) /* the last with a place in subscriptions */                                       \
    ROW(durable_backoff)                                                                           \
    ROW(batch)                                                                                     \
    ROW(request) /* takes what is left on the node's own channel */                                \
    ROW(history)                                                                                   \
    ROW(later)                                                                                     \
    ROW(dead)                                                                                      \
    ROW(admin)                                                                                     \
    ROW(admin_groups)                                                                              \
    ROW(admin_holds)                                                                               \
    ROW(queue_answer)                                                                              \
    ROW(queue_log)                                                                                 \
    ROW(http)                                                                                      \
    ROW(history_drops)                                                                             \
    ROW(history_gaps)                                                                              \
    ROW(orphans) /* last: closing waits for its thread, which must not delay the others */

#define ROW(name) EVB_PART_##name,
enum evb_part { EVB_FEATURE_TABLE(ROW) EVB_PARTS };
#undef ROW

#define ROW(name) extern const struct evb_feature evb_feature_##name;
EVB_FEATURE_TABLE(ROW)
#undef ROW

#endif
