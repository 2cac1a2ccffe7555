/* peer_jansson.c - the peer of the tool and the gateway in values/README.md: peer_jansson SAMPLE.
 * It decodes and encodes the sample with jansson, or bytes with OpenSSL's Base64. */
#include "probe.h"
#include <jansson.h>
#include <openssl/evp.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { SAMPLE_MOST = 1 << 17 };

static unsigned char sample[SAMPLE_MOST];
static size_t length;

static void carry_json(void *, int count)
{
    for (int i = 0; i < count; i++) {
        json_t *value = json_loadb((const char *)sample, length, JSON_DECODE_ANY, NULL);
        char *text = json_dumps(value, JSON_COMPACT | JSON_ENCODE_ANY);
        if (!text)
            probe_fail("the sample is not JSON");
        free(text);
        json_decref(value);
    }
}

static void carry_bytes(void *, int count)
{
    static unsigned char text[2 * SAMPLE_MOST], decoded[2 * SAMPLE_MOST];
    for (int i = 0; i < count; i++)
        EVP_DecodeBlock(decoded, text, EVP_EncodeBlock(text, sample, (int)length));
}

int main(int argc, char **argv)
{
    FILE *file = argc == 2 ? fopen(argv[1], "rbe") : NULL;
    if (!file)
        probe_fail("usage: peer_jansson SAMPLE");
    length = fread(sample, 1, sizeof sample, file);
    fclose(file);

    void (*carry)(void *, int) = strstr(argv[1], "/bytes.") ? carry_bytes : carry_json;
    int64_t start_ns = probe_cpu_ns(), count = 0;
    for (; probe_cpu_ns() - start_ns < 300000000; count += 10)
        carry(NULL, 10);
    probe_report("cpu_ns", (double)(probe_cpu_ns() - start_ns) / (double)count);
    return 0;
}
