/* two_files.c - calls a function of clock.c and one of ascii.c, which need no other file. */
#include "base/ascii.h"
#include "base/clock.h"

int main(void)
{
    char text[EVB_TIME_TEXT];
    evb_time_write(0, text);
    return !evb_ascii_equal(text, "1970-01-01t00:00:00.000z");
}
