/* slot.h - in which slot of a Redis Cluster a key lies (redis.io/docs/reference/cluster-spec).
 * Pure; any thread. */
#ifndef EVB_REDIS_SLOT_H
#define EVB_REDIS_SLOT_H
#include <stddef.h>

enum { EVB_SLOTS = 16384 };

/* CRC16 as Redis has it (XMODEM). */
unsigned evb_crc16(const char *text, size_t length);
/* Of all keys and channels with this hash tag. */
int evb_slot_of(const char *tag);
/* By its hash tag if it has one, else by the whole key. */
int evb_slot_of_key(const char *key);

#endif
