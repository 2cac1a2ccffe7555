/* mistakes.h - warnings about failed calls that the program has not corrected, oldest first. One
 * thread at a time. */
#ifndef EVB_CONFIG_MISTAKES_H
#define EVB_CONFIG_MISTAKES_H

struct evb_mistake; /* a list; NULL is the empty one */

/* The warning is `head`, which identifies it, and then `why`. It is removed if `why` is NULL or
 * there is no memory. */
void evb_mistakes_note(struct evb_mistake **list, int kind, const char *head, const char *why);
const char *evb_mistakes_first(const struct evb_mistake *list, int kind); /* or NULL */
/* False: no memory, and the copy is partial. */
bool evb_mistakes_copy(struct evb_mistake **copy, const struct evb_mistake *list);
void evb_mistakes_free(struct evb_mistake *list);

#endif
