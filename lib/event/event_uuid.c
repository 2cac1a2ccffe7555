/* event_uuid.c - generated event ids. Any thread. */
#include "event/event_uuid.h"
#include "base/fork.h"
#include "base/rand.h"
#include <string.h>

static inline char hex_digit(int value)
{
    return (char)(value + (value > 9 ? 'a' - 10 : '0'));
}

/* Without a table compilers turn the loop into vector instructions. */
void evb_uuid_write(const uint8_t uuid[16], char out[EVB_ID_TEXT])
{
    static const char form[] = "01234567-89ab-4def-8123-456789abcdef";
    char digits[32];
    for (int i = 0; i < 16; i++) {
        digits[2 * i] = hex_digit(uuid[i] >> 4);
        digits[2 * i + 1] = hex_digit(uuid[i] & 15);
    }
    memcpy(out, form, EVB_ID_TEXT);
    memcpy(out, digits, 8);
    memcpy(out + 9, digits + 8, 4);
    memcpy(out + 14, digits + 12, 4);
    memcpy(out + 19, digits + 16, 4);
    memcpy(out + 24, digits + 20, 12);
}

static void draw_uuid(uint64_t ms, char out[EVB_ID_TEXT])
{
    uint8_t uuid[16];
    for (int i = 5; i >= 0; i--, ms >>= 8)
        uuid[i] = (uint8_t)ms;
    evb_rand_bytes(uuid + 6, 10);
    uuid[6] = (uint8_t)(0x70 | (uuid[6] & 0x0f));
    uuid[8] = (uint8_t)(0x80 | (uuid[8] & 0x3f));
    evb_uuid_write(uuid, out);
}

/* Increments the last group of digits. False: it overflowed. */
static bool count_on(char uuid[EVB_ID_TEXT])
{
    for (char *digit = uuid + EVB_ID_TEXT - 2; *digit != '-'; *digit-- = '0')
        if (*digit != 'f') {
            *digit = (char)(*digit == '9' ? 'a' : *digit + 1);
            return true;
        }
    return false;
}

/* UUIDv7 (RFC 9562 section 5.7) of the event's time. A thread generates one random id per
 * millisecond and increments it for further events (section 6.2, method 2), because randomness is
 * the main cost. */
void evb_uuid_make(int64_t time_us, char out[EVB_ID_TEXT])
{
    static _Thread_local struct {
        int64_t ms;
        unsigned generation; /* fork count: parent and child must not generate the same ids */
        char text[EVB_ID_TEXT];
    } last = {.ms = INT64_MIN};
    int64_t ms = time_us / 1000;
    if (ms != last.ms || last.generation != evb_fork_generation() || !count_on(last.text)) {
        draw_uuid((uint64_t)ms, last.text);
        last.ms = ms;
        last.generation = evb_fork_generation();
    }
    memcpy(out, last.text, EVB_ID_TEXT);
}
