/* args.c - collects the keys and arguments of a script call, encoded for Redis. */
#include "redis/conn/args.h"
#include "redis/conn/script.h"
#include <stdarg.h>
#include <string.h>

void evb_words_bytes(struct evb_words *words, const char *bytes, size_t length)
{
    evb_script_word(&words->encoded, bytes, length);
    words->count++;
}

void evb_words_printf(struct evb_words *words, const char *format, ...)
{
    struct evb_buf word = {0};
    va_list values;
    va_start(values, format);
    evb_buf_vprintf(&word, format, values);
    va_end(values);
    words->encoded.failed |= word.failed;
    evb_words_bytes(words, word.data, word.length);
    evb_buf_fini(&word);
}

void evb_words_list(struct evb_words *words, const char *const texts[], size_t count)
{
    for (size_t i = 0; i < count; i++)
        evb_words_bytes(words, texts[i], strlen(texts[i]));
}

void evb_words_copy(struct evb_words *words, const struct evb_words *from)
{
    evb_buf_add(&words->encoded, from->encoded.data, from->encoded.length);
    words->encoded.failed |= from->encoded.failed;
    words->count += from->count;
}

size_t evb_args_count(const struct evb_args *args)
{
    return 1 + args->keys.count + args->values.count;
}

void evb_args_write(const struct evb_args *args, struct evb_buf *out)
{
    out->failed |= args->keys.encoded.failed || args->values.encoded.failed;
    evb_script_number(out, (int64_t)args->keys.count);
    evb_buf_add(out, args->keys.encoded.data, args->keys.encoded.length);
    evb_buf_add(out, args->values.encoded.data, args->values.encoded.length);
}

void evb_args_fini(struct evb_args *args)
{
    evb_buf_fini(&args->keys.encoded);
    evb_buf_fini(&args->values.encoded);
}
