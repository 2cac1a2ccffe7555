/* intake.c - parses the frequent replies itself, and all others with hiredis. Loop only. */
#include "redis/conn/intake.h"
#include "base/alloc.h"
#include "base/platform.h"
#include <string.h>

enum { PIECE = 4 * 1024, WORDS = 4 };

#define NUMBER_MAX 100000000000000000 /* below this, one more digit cannot overflow */

/* ---- parsing in place ---- */

struct message {
    struct evb_reply reply, word[WORDS], *item[WORDS];
    char *end[WORDS];
};

enum found { FOUND_WHOLE, FOUND_ITEM, FOUND_PART, FOUND_OTHER }; /* ITEM: of a longer reply */

/* As hiredis reads numbers: at least one digit, and no leading zero. */
static bool is_number(const char *first, const char *end)
{
    return end - first == 1 || (end > first && *first != '0');
}

/* Parses "$<length>\r\n<bytes>\r\n" at *p, and advances *p past it. */
static inline enum found read_word(char **p, const char *end, size_t longest,
                                   struct evb_reply *word)
{
    char *at = *p;
    size_t length = 0;
    if (at == end)
        return FOUND_PART;
    if (*at++ != '$')
        return FOUND_OTHER;
    while (at < end && *at >= '0' && *at <= '9' && length <= longest)
        length = length * 10 + (size_t)(*at++ - '0');
    if (end - at < 2)
        return FOUND_PART;
    if (!is_number(*p + 1, at) || at[0] != '\r' || at[1] != '\n' || length > longest)
        return FOUND_OTHER;
    at += 2;
    if ((size_t)(end - at) < length + 2)
        return FOUND_PART;
    *word = (struct evb_reply){.kind = EVB_REPLY_STRING, .text = at, .length = length};
    *p = at + length + 2;
    return at[length] == '\r' && at[length + 1] == '\n' ? FOUND_WHOLE : FOUND_OTHER;
}

/* An array of three or four strings: "message", "pmessage", "smessage". Each string is terminated
 * in place, by a NUL that overwrites its "\r". */
static enum found read_message(char **p, const char *end, const struct evb_gate *gate,
                               struct message *message)
{
    static const char usual[] = "*3\r\n$7\r\nmessage\r\n";
    char *at = *p;
    if (end - at < 4)
        return *at == '*' ? FOUND_PART : FOUND_OTHER;
    size_t count = (size_t)(at[1] - '0'), bytes = 0, first = 0;
    if (at[0] != '*' || count < 3 || count > WORDS || at[2] != '\r' || at[3] != '\n')
        return FOUND_OTHER;
    if ((size_t)(end - at) >= sizeof usual && !memcmp(at, usual, sizeof usual - 1)) {
        message->word[0] =
            (struct evb_reply){.kind = EVB_REPLY_STRING, .text = at + 8, .length = 7};
        at += sizeof usual - 1;
        message->item[0] = &message->word[0];
        message->end[0] = at - 2;
        first = 1;
    } else {
        at += 4;
    }
    for (size_t i = first; i < count; i++) {
        enum found found = read_word(&at, end, gate->longest, &message->word[i]);
        if (found != FOUND_WHOLE)
            return found;
        message->item[i] = &message->word[i];
        message->end[i] = at - 2;
        bytes += message->word[i].length;
    }
    if (bytes > gate->max_bytes)
        return FOUND_OTHER;
    for (size_t i = 0; i < count; i++)
        *message->end[i] = '\0';
    message->reply = (struct evb_reply){
        .kind = EVB_REPLY_ARRAY, .text = "", .count = count, .item = message->item};
    *p = at;
    return FOUND_WHOLE;
}

/* Parses ":<number>\r\n", the reply to PUBLISH. */
static enum found read_number(char **p, const char *end, struct evb_reply *reply)
{
    char *at = *p + 1;
    long long number = 0;
    while (at < end && *at >= '0' && *at <= '9' && number < NUMBER_MAX)
        number = number * 10 + (*at++ - '0');
    if (end - at < 2)
        return FOUND_PART;
    if (!is_number(*p + 1, at) || at[0] != '\r' || at[1] != '\n')
        return FOUND_OTHER;
    *reply = (struct evb_reply){.kind = EVB_REPLY_INTEGER, .integer = number, .text = ""};
    *p = at + 2;
    return FOUND_WHOLE;
}

/* ---- entries of a stream ---- */

enum { ENTRY_WORDS = 5 }; /* the id, and two fields with their values */
enum { ENTRY_LEVEL = 4 }; /* of the gate, while hiredis reads those fields */

struct entry {
    struct evb_reply reply, fields, word[ENTRY_WORDS];
    struct evb_reply *item[2], *field[ENTRY_WORDS - 1];
    char bytes[]; /* a copy of the input */
};

static enum found read_header(char **p, const char *end, const char header[4])
{
    if (end - *p < 4)
        return *p == end || **p == '*' ? FOUND_PART : FOUND_OTHER;
    *p += 4;
    return memcmp(*p - 4, header, 4) == 0 ? FOUND_WHOLE : FOUND_OTHER;
}

static void fill_entry(struct entry *entry, const struct evb_reply word[ENTRY_WORDS],
                       const char *input, size_t length)
{
    memcpy(entry->bytes, input, length);
    for (size_t i = 0; i < ENTRY_WORDS; i++) {
        char *text = entry->bytes + (word[i].text - input);
        text[word[i].length] = '\0';
        entry->word[i] =
            (struct evb_reply){.kind = EVB_REPLY_STRING, .text = text, .length = word[i].length};
    }
    for (size_t i = 1; i < ENTRY_WORDS; i++)
        entry->field[i - 1] = &entry->word[i];
    entry->fields = (struct evb_reply){
        .kind = EVB_REPLY_ARRAY, .text = "", .count = ENTRY_WORDS - 1, .item = entry->field};
    entry->item[0] = &entry->word[0];
    entry->item[1] = &entry->fields;
    entry->reply =
        (struct evb_reply){.kind = EVB_REPLY_ARRAY, .text = "", .count = 2, .item = entry->item};
}

/* Adds the entry at *p to the reply to XRANGE that hiredis has begun. */
static enum found read_entry(char **p, const char *end, struct evb_gate *gate,
                             struct redisReader *reader)
{
    struct evb_reply word[ENTRY_WORDS];
    size_t frame_bytes = sizeof(struct entry);
    char *at = *p;
    for (size_t i = 0; i < ENTRY_WORDS; i++) {
        enum found found = i > 1 ? FOUND_WHOLE : read_header(&at, end, i ? "*4\r\n" : "*2\r\n");
        if (found == FOUND_WHOLE)
            found = read_word(&at, end, gate->longest, &word[i]);
        if (found != FOUND_WHOLE)
            return found;
        frame_bytes += word[i].length;
    }
    size_t length = (size_t)(at - *p);
    struct entry *entry = evb_gate_add_item(gate, reader, sizeof *entry + length, frame_bytes);
    if (!entry)
        return FOUND_OTHER;
    fill_entry(entry, word, *p, length);
    *p = at;
    return FOUND_ITEM;
}

/* Parses what is at *p, unless it is left to hiredis. */
static enum found read_here(char **p, const char *end, struct evb_gate *gate,
                            struct redisReader *reader, struct message *message)
{
    if (gate->level > 0)
        return !gate->pushes && evb_gate_is_between_items(reader) ? read_entry(p, end, gate, reader)
                                                                  : FOUND_OTHER;
    if (gate->pushes)
        return read_message(p, end, gate, message);
    return **p == ':' ? read_number(p, end, &message->reply) : FOUND_OTHER;
}

/* ---- parsing with hiredis ---- */

/* How many bytes to feed to hiredis. Pieces are small, because hiredis moves its unparsed input
 * after each KiB of replies. On a subscribing connection, and where a number or an entry may end, a
 * piece stops at the end of a line, so that what follows can be parsed without hiredis. */
static size_t piece(const struct evb_gate *gate, const char *p, size_t length)
{
    bool lines = gate->pushes || gate->level == 1 || gate->level == ENTRY_LEVEL;
    length = length < PIECE ? length : PIECE;
    const char *line = lines ? memchr(p, '\n', length) : NULL;
    return line ? (size_t)(line + 1 - p) : length;
}

/* ---- entry points ---- */

char *evb_intake_room(struct evb_gate *gate)
{
    if (!gate->input && (gate->input = evb_alloc(sizeof *gate->input))) {
        gate->input->rest = gate->input->unread = 0;
        gate->input->paused = false;
    }
    if (!gate->input)
        gate->error = evb_gate_no_memory;
    return gate->input ? gate->input->bytes + gate->input->rest : NULL;
}

size_t evb_intake_size(const struct evb_gate *gate)
{
    bool is_long_reply = !gate->pushes && gate->level > 1;
    return is_long_reply ? sizeof gate->input->bytes - gate->input->rest : EVB_INTAKE;
}

void evb_intake_end(struct evb_gate *gate)
{
    if (gate->input)
        evb_wipe(gate->input, sizeof *gate->input);
    evb_free(gate->input);
    gate->input = NULL;
}

bool evb_intake(struct evb_gate *gate, struct redisReader *reader, size_t length,
                evb_reply_fn *take, void *user)
{
    struct evb_intake *input = gate->input;
    char *p = input->bytes, *end = p + input->rest + length;
    struct message message;
    input->rest = 0;
    while (p < end && !gate->error) {
        enum found found = read_here(&p, end, gate, reader, &message);
        if (found == FOUND_ITEM)
            continue;
        if (found == FOUND_WHOLE) {
            if (!take(&message.reply, user))
                return false;
        } else if (found == FOUND_PART && end - p <= EVB_INTAKE_REST) {
            input->rest = (size_t)(end - p);
            memmove(input->bytes, p, input->rest);
            break;
        } else {
            size_t size = piece(gate, p, (size_t)(end - p));
            if (!evb_gate_feed(gate, reader, p, size, take, user))
                return false;
            p += size;
            if (input->paused) {
                input->unread = (size_t)(end - p);
                memmove(input->bytes, p, input->unread);
                break;
            }
        }
    }
    return !gate->error;
}
