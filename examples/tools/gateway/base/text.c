/* text.c - doubles its room when it is full. */
#include "text.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { FIRST_ROOM = 256 };

bool text_add(struct text *text, const char *bytes, size_t length)
{
    size_t needed = text->length + length + 1;
    if (needed > text->room) {
        size_t room = text->room ? 2 * text->room : FIRST_ROOM;
        if (room < needed)
            room = needed;
        char *larger = realloc(text->bytes, room);
        if (!larger)
            return false;
        text->bytes = larger;
        text->room = room;
    }

    memcpy(text->bytes + text->length, bytes, length);
    text->length += length;
    text->bytes[text->length] = '\0';
    return true;
}

void text_fini(struct text *text)
{
    free(text->bytes);
    *text = (struct text){0};
}

void text_copy_printable(char *to, size_t room, const char *from)
{
    snprintf(to, room, "%s", from);
    for (char *at = to; *at; at++)
        if (*at < ' ' || *at > '~')
            *at = '?';
}
