/*
 * config5.c - writes a page of section 5 in Markdown: its template, with the settings and aliases
 * of the library's own table. usage: config5 man/NAME.5.in >man/NAME.5.md
 *
 * The template's line "@aliases" becomes table rows, and "@settings GROUP" the settings whose keys
 * begin with that word. "@names GROUP" becomes a list item with only their keys. A few rarely
 * needed settings form the group "other" instead.
 */
#include "base/list.h"
#include "config/option.h"
#include <ctype.h>
#include <evbus.h>
#include <stdbool.h>
#include <stdio.h>
#include <string.h>

#define X(id, key, kind, choices, min, max, def, secret, aliases, help)                            \
    {{key, EVB_VALUE_##kind, choices, min, max, NULL}, def, aliases, help, secret},
static const struct row {
    struct evb_option option; /* its `out` is not used */
    const char *def, *aliases, *help;
    bool secret;
} rows[] = {
#include "config/config_table.h"
};
#undef X

/* ---- plain text as Markdown ---- */

static bool is_code(const char *word, int length)
{
    for (int i = 0; i < length; i++)
        if (strchr("_*=/[<\\", word[i]) || (word[i] == '.' && isalpha((unsigned char)word[i + 1])))
            return true;
    return false;
}

/* Names and 'quoted text' become code spans; evbus_name(7) becomes a link. */
static void put_word(const char *word, int length)
{
    int name = (int)strcspn(word, "(");

    if (word[0] == '\'')
        printf("`%.*s`", length - 2, word + 1);
    else if (strncmp(word, "evbus", 5) == 0 && name == length - 3)
        printf("[%.*s](%s%.*s.%c.md)", length, word, word[name + 1] == '3' ? "api/" : "", name,
               word, word[name + 1]);
    else
        printf(is_code(word, length) ? "`%.*s`" : "%.*s", length, word);
}

static void put_sentence(const char *text)
{
    size_t first = strspn(text, "abcdefghijklmnopqrstuvwxyz-");

    if (first && strchr(" ,;", text[first])) /* not a name or a value */
        putchar(toupper((unsigned char)*text++));
    while (*text) {
        const char *quote = *text == '\'' ? strchr(text + 1, '\'') : NULL;
        int length = quote ? (int)(quote - text) + 1 : (int)strcspn(text, " ");
        while (length > 1 && strchr(",;:.", text[length - 1]))
            length--;
        put_word(text, length);
        for (text += length; *text && strchr(" ,;:.(", *text); text++)
            putchar(*text);
    }
    puts(".");
}

/* ---- settings ---- */

/* The valid values, in the words of the error message for an invalid one. */
static void put_values(const struct evb_option *option)
{
    int64_t ignored;

    if (option->kind == EVB_VALUE_TEXT) {
        if (option->min)
            printf("%lld to %lld bytes", (long long)option->min, (long long)option->max);
        else
            printf("up to %lld bytes", (long long)option->max);
        return;
    }
    evb_value_check("", option, "?", &ignored); /* invalid for all other kinds */
    const char *rule = strstr(evbus_last_error(), "is not ") + strlen("is not ");
    const char *range = strstr(rule, " from "); /* the units show what kind of number it is */
    if (range)
        rule = range + strlen(" from ");
    else if (strncmp(rule, "one of ", 7) == 0)
        rule += 7;
    for (; *rule && strncmp(rule, ", such as", 9) != 0; rule++)
        if (*rule == '|')
            fputs(", ", stdout);
        else
            putchar(*rule);
}

static void put_setting(const struct row *row)
{
    const char *key = row->option.name, *help = row->help;
    size_t length = strlen(key);

    /* a setting without effect begins its help with its key, for the log's sake */
    if (strncmp(help, key, length) == 0 && strncmp(help + length, ": ", 2) == 0)
        help += length + 2;
    printf("#### `%s`\n\n", key);
    put_sentence(help);
    if (row->secret)
        puts("Masked in all output.");
    const char *unset = strstr(help, "Unset, ");
    char value[32];
    if (unset && sscanf(unset, "Unset, it is %31[^,]", value) == 1)
        printf("\nDefault: `%s`. Values: ", value);
    else if (unset)
        printf("\nDefault: unset. Values: ");
    else
        printf(*row->def ? "\nDefault: `%s`. Values: " : "\nDefault: empty%s. Values: ", row->def);
    put_values(&row->option);
    puts(".");
}

static bool is_in_group(const struct row *row, const char *group)
{
    static const char *const others[] = {"bus.role", "redis.pool.size", "redis.max.retries",
                                         "tls.ca.extra", "group.count.crashes"};
    size_t length = strcspn(row->option.name, ".");

    for (size_t i = 0; i < EVB_COUNT(others); i++)
        if (strcmp(row->option.name, others[i]) == 0)
            return strcmp(group, "other") == 0;
    return length == strlen(group) && strncmp(row->option.name, group, length) == 0;
}

static void put_settings(const char *group)
{
    const char *separator = "";

    for (size_t i = 0; i < EVB_COUNT(rows); i++) {
        if (!is_in_group(&rows[i], group))
            continue;
        fputs(separator, stdout);
        separator = "\n";
        put_setting(&rows[i]);
    }
}

static void put_names(const char *group)
{
    const char *separator = "- ";

    for (size_t i = 0; i < EVB_COUNT(rows); i++) {
        if (!is_in_group(&rows[i], group))
            continue;
        printf("%s`%s`", separator, rows[i].option.name);
        separator = ", ";
    }
    putchar('\n');
}

static void put_aliases(void)
{
    for (size_t i = 0; i < EVB_COUNT(rows); i++) {
        const char *alias = rows[i].aliases;
        if (!*alias)
            continue;
        for (const char *separator = "| "; *alias; separator = ", ") {
            size_t length = strcspn(alias, " ");
            printf("%s`%.*s`", separator, (int)length, alias);
            alias += length;
            alias += strspn(alias, " ");
        }
        printf(" | `%s` |\n", rows[i].option.name);
    }
}

/* ---- the template ---- */

int main(int argc, char **argv)
{
    FILE *file = argc == 2 ? fopen(argv[1], "r") : NULL;
    char line[1024];
    bool ok = true;

    if (!file) {
        fprintf(stderr, "usage: config5 TEMPLATE >PAGE\n");
        return 2;
    }
    while (ok && fgets(line, sizeof line, file)) {
        line[strcspn(line, "\n")] = '\0';
        if (line[0] != '@') {
            puts(line);
        } else if (strncmp(line, "@settings ", 10) == 0) {
            put_settings(line + 10);
        } else if (strncmp(line, "@names ", 7) == 0) {
            put_names(line + 7);
        } else if (strcmp(line, "@aliases") == 0) {
            put_aliases();
        } else {
            fprintf(stderr, "config5: no such command: %s\n", line);
            ok = false;
        }
    }
    fclose(file);
    return ok && fflush(stdout) == 0 ? 0 : 1;
}
