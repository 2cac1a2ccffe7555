/* bus_list.h - the open buses of the process, for exit() and SIGTERM. Any thread. */
#ifndef EVB_BUS_LIST_H
#define EVB_BUS_LIST_H

struct evbus;

void evb_bus_list_add(struct evbus *bus);
/* Does nothing for a bus of the parent process. */
void evb_bus_list_remove(struct evbus *bus);
/* Calls `fn` for each bus, under the lock that keeps them alive. */
void evb_bus_list_each(void (*fn)(struct evbus *bus, void *user), void *user);
/* The same at exit, when the lock may never be released: it then does nothing. */
void evb_bus_list_try_each(void (*fn)(struct evbus *bus, void *user), void *user);

#endif
