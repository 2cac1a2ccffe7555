/* dead.h - lets the retries of the manual's worker pass, and counts its dead letters. */
#include <evbus_test.h>
#include <stdio.h>

static inline int print_dead(evbus *bus)
{
    evbus_memory_advance(60000);
    evbus_list *letters = evbus_history(bus, "type=order.paid dead=yes", -1);
    int count = evbus_list_count(letters);
    evbus_list_free(letters);
    return printf("dead letters: %d\n", count);
}
