/*
 * member.h - the members of a JSON object as text. Parsing and printing a value would change its
 * numbers and escapes. Nothing is validated, but reading never passes the terminating NUL.
 */
#ifndef GATEWAY_MEMBER_H
#define GATEWAY_MEMBER_H

struct member {
    const char *name, *value; /* borrowed; strings include their quotes */
    int name_length, value_length;
};

/* `*at` is the object at first, and then moves past each member. False: there is no other. */
bool member_next(const char **at, struct member *member);
bool member_has_name(const struct member *member, const char *name); /* compares it as written */
/* The first character after the string that begins at this quote. */
const char *member_skip_string(const char *quote);

#endif
