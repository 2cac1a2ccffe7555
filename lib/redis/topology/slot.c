/* slot.c - CRC16, four bits at a time. Pure; any thread. */
#include "redis/topology/slot.h"
#include <stdint.h>
#include <string.h>

unsigned evb_crc16(const char *text, size_t length)
{
    static const uint16_t table[16] = {0x0000, 0x1021, 0x2042, 0x3063, 0x4084, 0x50a5,
                                       0x60c6, 0x70e7, 0x8108, 0x9129, 0xa14a, 0xb16b,
                                       0xc18c, 0xd1ad, 0xe1ce, 0xf1ef};
    unsigned crc = 0;
    for (size_t i = 0; i < length; i++) {
        unsigned byte = (unsigned char)text[i];
        crc = (crc << 4 & 0xffff) ^ table[(crc >> 12 ^ byte >> 4) & 15];
        crc = (crc << 4 & 0xffff) ^ table[(crc >> 12 ^ byte) & 15];
    }
    return crc;
}

int evb_slot_of(const char *tag)
{
    return (int)(evb_crc16(tag, strlen(tag)) % EVB_SLOTS);
}

int evb_slot_of_key(const char *key)
{
    const char *open = strchr(key, '{'), *close = open ? strchr(open, '}') : NULL;
    if (!close || close == open + 1)
        return evb_slot_of(key);
    return (int)(evb_crc16(open + 1, (size_t)(close - open - 1)) % EVB_SLOTS);
}
