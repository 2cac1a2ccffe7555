/*
 * lines.c - makes both HTTP parsers accept the same input.
 *
 * llhttp refuses harmless forms that scripts rely on: "curl -X post", UTF-8 in a URL, LF alone, and
 * the CR after a token from a file. These are normalized. http-parser accepts forms that a proxy
 * could read differently (RFC 9112, section 11.2). These are refused.
 */
#include "lines.h"
#include "transport.h"
#include <ctype.h>
#include <stdio.h>
#include <string.h>
#include <strings.h>

#define BLANKS " \t"

enum { CHUNK_DIGITS_MAX = 16, REQUEST_LINE_WORDS = 3 };

static const struct refusal no_memory = {503, "out of memory"};

static bool is_in_head(const struct lines *lines)
{
    return lines->kind == LINE_REQUEST || lines->kind == LINE_HEADER;
}

static bool ends_with_any(const struct text *line, const char *set)
{
    return line->length > 0 && strchr(set, line->bytes[line->length - 1]);
}

/* Returns the number of bytes that it has removed. */
static size_t trim_end(struct text *line, const char *set)
{
    size_t before = line->length;
    while (ends_with_any(line, set))
        line->bytes[--line->length] = '\0';
    return before - line->length;
}

static void capitalize_word(char *word)
{
    for (; *word && *word != ' '; word++)
        *word = (char)toupper((unsigned char)*word);
}

static bool begins_with(const char *text, const char *prefix)
{
    return strncasecmp(text, prefix, strlen(prefix)) == 0;
}

static void normalize_request_line(struct text *line)
{
    trim_end(line, BLANKS);
    capitalize_word(line->bytes);

    char *version = strrchr(line->bytes, ' ');
    if (version && begins_with(version, " http/"))
        capitalize_word(version + 1);
}

static int count_words(const char *text)
{
    int count = 0;
    for (; *(text += strspn(text, " ")); text += strcspn(text, " "))
        count++;
    return count;
}

/* The parsers miss an option of the Connection header that a tab follows. */
static void replace_tabs(char *text)
{
    while ((text = strchr(text, '\t')) != NULL)
        *text = ' ';
}

/* Chunk extensions may have blanks (RFC 9112, section 7.1.1), which the parsers refuse. Nothing reads
 * their values, but an escaped blank must stay, or its backslash would escape the closing quote. */
static void remove_blanks(struct text *line)
{
    size_t kept = 0;
    for (const char *at = line->bytes; *at; at++)
        if (!strchr(BLANKS, *at) || (kept > 0 && line->bytes[kept - 1] == '\\'))
            line->bytes[kept++] = *at;
    line->bytes[kept] = '\0';
    line->length = kept;
}

static bool is_token(const char *text, size_t length)
{
    for (size_t i = 0; i < length; i++)
        if (!isalnum((unsigned char)text[i]) && !strchr("!#$%&'*+-.^_`|~", text[i]))
            return false;
    return true;
}

/* The gateway reads none of these headers, and a parser would mistake them for others. */
static bool misleads_parser(const char *line)
{
    return begins_with(line, "proxy-connection:") ||
           (begins_with(line, "transfer-encoding") && !begins_with(line, "transfer-encoding:"));
}

/* This and the following checks return NULL, or what is wrong. */
static const char *check_field(struct lines *lines)
{
    const char *line = lines->line.bytes;
    size_t name_length = strcspn(line, ":" BLANKS);
    if (name_length == 0 || line[name_length] != ':')
        return "send each header on one line, with no space before its colon";

    bool is_valid = is_token(line, name_length);
    lines->is_suspect |= !is_valid;
    lines->is_ready = is_valid && lines->kind == LINE_HEADER && !misleads_parser(line);
    trim_end(&lines->line, BLANKS);
    if (begins_with(line, "connection:"))
        replace_tabs(lines->line.bytes);
    return NULL;
}

/* --body-bytes limits the number of chunks, so only their extensions and padding count here. */
static const char *check_chunk_line(struct lines *lines)
{
    const char *line = lines->line.bytes;
    size_t digits = strspn(line, "0123456789abcdefABCDEF");
    if (lines->kind == LINE_CHUNK_END && *line)
        return "a chunk is longer than its size says";
    if (line[digits] && line[digits + strspn(line + digits, BLANKS)] != ';')
        return "the size of a chunk must be a hexadecimal number";

    lines->counted -= (digits < CHUNK_DIGITS_MAX ? digits : CHUNK_DIGITS_MAX) + strlen("\r\n");
    remove_blanks(&lines->line);
    return NULL;
}

static const char *check_line(struct lines *lines)
{
    struct text *line = &lines->line;
    trim_end(line, "\n");
    size_t returns = trim_end(line, "\r");
    if (is_in_head(lines) ? returns > 1 && line->length == 0 : returns != 1)
        return "end each line with CRLF";

    lines->is_ready = true;
    switch (lines->kind) {
    case LINE_REQUEST:
        normalize_request_line(line);
        lines->is_ready = line->length > 0;
        if (count_words(line->bytes) > REQUEST_LINE_WORDS)
            return "the request line is malformed: write a space in the URL as %20";
        return NULL;
    case LINE_HEADER:
    case LINE_TRAILER:
        return line->length > 0 ? check_field(lines) : NULL;
    default:
        return check_chunk_line(lines);
    }
}

static struct refusal end_line(struct lines *lines)
{
    const char *reason = check_line(lines);
    if (reason)
        return (struct refusal){400, reason};

    if (!lines->is_ready)
        lines->line.length = 0;
    else if (!text_add(&lines->line, "\r\n", 2))
        return no_memory;
    return (struct refusal){0};
}

static struct refusal add_byte(struct lines *lines, unsigned char byte)
{
    if (++lines->counted > HEADER_BYTES)
        return is_in_head(lines)
                   ? (struct refusal){431, "its URL and headers exceed 64 KiB"}
                   : (struct refusal){413, "its chunk extensions and trailers exceed 64 KiB"};
    if (byte != '\r' && byte != '\n' &&
        ((iscntrl(byte) && byte != '\t') || ends_with_any(&lines->line, "\r")))
        return (struct refusal){400, "remove the control character from its URL or headers"};

    char text[sizeof "%FF"] = {(char)byte};
    if (lines->kind == LINE_REQUEST && (!isascii(byte) || byte == '\t'))
        snprintf(text, sizeof text, "%%%02X", byte);
    return text_add(&lines->line, text, strlen(text)) ? (struct refusal){0} : no_memory;
}

size_t lines_read(struct lines *lines, const char *bytes, size_t length, struct refusal *refusal)
{
    if (lines->is_ready)
        lines->line.length = 0;
    lines->is_ready = false;

    for (size_t i = 0; i < length; i++) {
        *refusal = add_byte(lines, (unsigned char)bytes[i]);
        if (refusal->status != 0)
            return i + 1;
        if (bytes[i] == '\n') {
            *refusal = end_line(lines);
            return i + 1;
        }
    }
    return length;
}
