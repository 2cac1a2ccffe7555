/* fuzz_url.c - any Redis URL. The form that is shown to people names the same server, any password
 * survives percent-encoding, and neither that form nor an error message reveals a password. */
#include "base/buf.h"
#include "config/url.h"
#include "fuzz/fuzz.h"
#include <evbus.h>

#define SECRET "s3cr3tW0rd"

static void require_same_server(const struct evb_url *a, const struct evb_url *b)
{
    REQUIRE(fuzz_same_string(a->host, b->host));
    REQUIRE(fuzz_same_string(a->path, b->path));
    REQUIRE(fuzz_same_string(a->sentinels, b->sentinels));
    REQUIRE(fuzz_same_string(a->nodes, b->nodes));
    REQUIRE(fuzz_same_string(a->master, b->master));
    REQUIRE(a->port == b->port && a->db == b->db && a->tls == b->tls);
}

static void parse_and_show(const char *text)
{
    struct evb_url url, shown;
    int rc = evb_url_parse("url", text, &url);
    if (rc != 0) {
        REQUIRE(rc == EVBUS_EINVAL && strncmp(evbus_last_error(), "url", 3) == 0);
        return;
    }
    REQUIRE(url.port == -1 || (url.port >= 1 && url.port <= 65535));
    REQUIRE(url.db >= -1 && url.db <= INT32_MAX);
    REQUIRE(evb_url_parse("url", url.shown, &shown) == 0);
    require_same_server(&url, &shown);
    evb_url_fini(&shown);
    evb_url_fini(&url);
}

static void use_as_password(const char *password)
{
    struct evb_url url;
    struct evb_buf text;
    evb_buf_init(&text);
    evb_buf_text(&text, "rediss://app:");
    for (const char *p = password; *p; p++)
        evb_buf_printf(&text, "%%%02x", (unsigned char)*p);
    evb_buf_text(&text, "@localhost:7");
    REQUIRE(evb_url_parse("url", text.data, &url) == 0);
    REQUIRE(fuzz_same_string(url.password, password) && fuzz_same_string(url.username, "app"));
    REQUIRE(fuzz_same_string(url.host, "localhost") && url.port == 7 && url.tls);
    evb_url_fini(&url);
    evb_buf_fini(&text);
}

static void insert_secret(const char *text, const char *rest)
{
    struct evb_url url;
    struct evb_buf with;
    evb_buf_init(&with);
    evb_buf_printf(&with, "%.*sapp:" SECRET "@%s", (int)(rest - text), text, rest);
    int rc = evb_url_parse("url", with.data, &url);
    REQUIRE(!strstr(rc == 0 ? url.shown : evbus_last_error(), SECRET));
    if (rc == 0)
        evb_url_fini(&url);
    evb_buf_fini(&with);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    char *text = fuzz_string(data, size);
    const char *colon = strchr(text, ':');
    parse_and_show(text);
    if (*text)
        use_as_password(text);
    if (colon && strncmp(colon, "://", 3) == 0 && !strstr(text, SECRET))
        insert_secret(text, colon + 3);
    free(text);
    return 0;
}
