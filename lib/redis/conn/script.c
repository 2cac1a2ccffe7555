/* script.c - the digests of the scripts, and the words of a command. Loop only. */
#include "redis/conn/script.h"
#include <openssl/evp.h>
#include <stdio.h>
#include <string.h>

/* SHA1 is how Redis names scripts (redis.io/commands/evalsha). */
static void make_digests(struct evb_scripts *all)
{
    unsigned char digest[EVP_MAX_MD_SIZE];
    unsigned length;
    EVP_MD_CTX *context = EVP_MD_CTX_new();
    memset(all->digest, 0, sizeof all->digest);
    for (size_t n = 0; context && n < EVB_SCRIPTS; n++)
        if (EVP_DigestInit_ex(context, EVP_sha1(), NULL) == 1 &&
            EVP_DigestUpdate(context, all->head, strlen(all->head)) == 1 &&
            EVP_DigestUpdate(context, evb_script_texts[n], strlen(evb_script_texts[n])) == 1 &&
            EVP_DigestFinal_ex(context, digest, &length) == 1)
            for (unsigned i = 0; i < 20; i++)
                snprintf(all->digest[n] + 2 * i, 3, "%02x", digest[i]);
    EVP_MD_CTX_free(context);
}

void evb_scripts_init(struct evb_scripts *all, bool sharded)
{
    *all = (struct evb_scripts){.no_evalsha = false};
    snprintf(all->head, sizeof all->head, "local publish, master = '%s'\n",
             sharded ? "SPUBLISH" : "PUBLISH");
    make_digests(all);
}

void evb_scripts_name_master(struct evb_scripts *all, const char *id)
{
    snprintf(all->head, sizeof all->head, "local publish, master = 'PUBLISH', '%s%.*s\"}'\n",
             EVB_MASTER_MEMBER, EVB_MASTER_LENGTH, id);
    make_digests(all);
}

/* Writes a RESP length: `kind` is '*' for an array, '$' for a bulk string. */
static void put_length(struct evb_buf *out, char kind, size_t length)
{
    char text[24], *end = text + sizeof text;
    *--end = '\n';
    *--end = '\r';
    end = evb_digits_before(end, length);
    *--end = kind;
    evb_buf_add(out, end, (size_t)(text + sizeof text - end));
}

void evb_script_word(struct evb_buf *out, const char *text, size_t length)
{
    put_length(out, '$', length);
    evb_buf_add(out, text, length);
    evb_buf_add(out, "\r\n", 2);
}

const char *evb_number_text(char out[24], int64_t number)
{
    char *end = out + 23;
    *end = '\0';
    end = evb_digits_before(end, number < 0 ? -(uint64_t)number : (uint64_t)number);
    if (number < 0)
        *--end = '-';
    return end;
}

void evb_script_number(struct evb_buf *out, int64_t number)
{
    const char *text = EVB_NUMBER(number);
    evb_script_word(out, text, strlen(text));
}

void evb_script_begin(const struct evb_scripts *all, struct evb_buf *out, enum evb_script script,
                      bool whole, size_t args)
{
    const char *digest = all->digest[script];
    whole = whole || !digest[0] || all->no_evalsha;
    put_length(out, '*', args + 2);
    if (whole)
        evb_script_word(out, "EVAL", 4);
    else
        evb_script_word(out, "EVALSHA", 7);
    if (!whole) {
        evb_script_word(out, digest, 40);
        return;
    }
    put_length(out, '$', strlen(all->head) + strlen(evb_script_texts[script]));
    evb_buf_text(out, all->head);
    evb_buf_text(out, evb_script_texts[script]);
    evb_buf_text(out, "\r\n");
}
