/* slot.h - in which slot of a Redis Cluster a key lies (redis.io/docs/reference/cluster-spec).
 * Pure; any thread. */
#ifndef EVB_REDIS_SLOT_H
#define EVB_REDIS_SLOT_H
#include <stddef.h>

enum { EVB_SLOTS = 16384 };

/* The CRC16 variant that Redis uses (XMODEM). */
unsigned evb_crc16(const char *text, size_t length);
/* The slot of all keys and channels with this hash tag. */
int evb_slot_of(const char *tag);
/* The slot of a key: by its hash tag if it has one, else by the whole key. */
int evb_slot_of_key(const char *key);

#endif
