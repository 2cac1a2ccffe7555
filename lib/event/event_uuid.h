/* event_uuid.h - generated event ids. Any thread. */
#ifndef EVB_EVENT_UUID_H
#define EVB_EVENT_UUID_H
#include <stdint.h>

#define EVB_ID_TEXT 37 /* UUID text and NUL */

void evb_uuid_write(const uint8_t uuid[16], char out[EVB_ID_TEXT]); /* RFC 9562 section 4 */
void evb_uuid_make(int64_t time_us, char out[EVB_ID_TEXT]);         /* a new UUIDv7 */

#endif
