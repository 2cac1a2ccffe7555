/*
 * main.c - every language beside every other: one program of each binding (build/languages/NAME/peer)
 * on one Redis. Each publishes to all others and asks each of them; the data must arrive unchanged.
 *
 * A peer is started with its name, a URL and a folder. When it says "ready", it takes these lines:
 *   json TYPE FILE, bytes TYPE FILE   publishes the file's content as the data of an event
 *   ask TYPE FILE                     the same as a request; says "reply TYPE LENGTH"
 *   quit                              ends in an orderly way
 * Of each event peer.> of another one it says "event TYPE SOURCE json|bytes LENGTH", and it answers
 * ask.NAME with the request's data. What it got is in FOLDER/NAME.TYPE.
 */
#include "harness/child.h"
#include "harness/server.h"
#include "harness/suite.h"
#include <glob.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { PEERS_MOST = 16, MIB = 1 << 20 };

static const char text[] = "{\"greeting\":\"Grüße, 東京 🎵\",\"price\":1.50,\"tab\":\"\\t\"}";
static const char bytes[] = "a\0b\xff\xfe\r\n\0";

struct sample {
    const char *name, *kind, *content;
    size_t size, length; /* the content is repeated up to that length; JSON then as a string */
};

static const struct sample samples[] = {
    {"text", "json", text, sizeof text - 1, sizeof text - 1},
    {"binary", "bytes", bytes, sizeof bytes - 1, sizeof bytes - 1},
    {"large", "json", "x", 1, MIB},
    {"largest", "bytes", "\0\x80\n", 3, MIB},
};
enum { SAMPLES = sizeof samples / sizeof samples[0] };

struct peer {
    char name[32];
    struct child child;
};

static char pattern[256]; /* of the peers' programs */
static struct server *server;
static struct peer peers[PEERS_MOST];
static size_t count;

/* ---- files ---- */

static const char *path_of(const char *name, const char *type)
{
    static char path[256];
    snprintf(path, sizeof path, "%s/%s.%s", suite_folder(), name, type);
    return path;
}

static void write_sample(const struct sample *sample)
{
    FILE *file = fopen(path_of("sample", sample->name), "we");
    bool quoted = sample->length > sample->size && !strcmp(sample->kind, "json");
    ck_assert_ptr_nonnull(file);
    for (size_t i = 0; i < sample->length; i++)
        fputc(quoted && (i == 0 || i == sample->length - 1) ? '"'
                                                            : sample->content[i % sample->size],
              file);
    ck_assert_int_eq(fclose(file), 0);
}

/* Ends the test unless `name` got what is in the sample's file. */
static void expect_same(const char *name, const char *type, const struct sample *sample)
{
    char got[256], wanted[256];
    snprintf(got, sizeof got, "%s", path_of(name, type));
    snprintf(wanted, sizeof wanted, "%s", path_of("sample", sample->name));
    FILE *a = fopen(got, "re"), *b = fopen(wanted, "re");
    ck_assert_msg(a && b, "%s got no %s", name, type);
    int one, other;
    long at = -1;
    do {
        one = fgetc(a);
        other = fgetc(b);
        at++;
    } while (one == other && one != EOF);
    fclose(a);
    fclose(b);
    ck_assert_msg(one == other, "%s got another %s: byte %ld is %d instead of %d", name, type, at,
                  one, other);
}

/* ---- peers ---- */

static void expect_line(struct peer *peer, const char *wanted)
{
    const char *line = child_line(&peer->child);
    ck_assert_msg(line && !strcmp(line, wanted), "%s says \"%s\" instead of \"%s\"", peer->name,
                  line ? line : "(nothing: it has ended)", wanted);
}

static void tell(struct peer *peer, const char *command, const char *type,
                 const struct sample *sample)
{
    fprintf(peer->child.to, "%s %s %s\n", command, type, path_of("sample", sample->name));
    ck_assert_int_eq(fflush(peer->child.to), 0);
}

static void setup(void)
{
    glob_t found;
    char url[64];
    server = server_plan(true, NULL);
    server_run(server);
    snprintf(url, sizeof url, "redis://127.0.0.1:%d", server->port);
    ck_assert_msg(glob(pattern, 0, NULL, &found) == 0, "no %s", pattern);
    ck_assert_uint_ge(found.gl_pathc, 2);
    ck_assert_uint_le(found.gl_pathc, PEERS_MOST);
    for (count = 0; count < found.gl_pathc; count++) {
        struct peer *peer = &peers[count];
        char *path = found.gl_pathv[count], *end = strrchr(path, '/');
        *end = '\0';
        snprintf(peer->name, sizeof peer->name, "%s", strrchr(path, '/') + 1);
        *end = '/';
        child_start(&peer->child, (const char *[]){path, peer->name, url, suite_folder(), NULL});
    }
    globfree(&found);
    for (size_t i = 0; i < count; i++)
        expect_line(&peers[i], "ready");
    for (size_t i = 0; i < SAMPLES; i++)
        write_sample(&samples[i]);
}

static void teardown(void)
{
    for (size_t i = 0; i < count; i++) {
        fprintf(peers[i].child.to, "quit\n");
        fflush(peers[i].child.to);
        int status = child_wait(&peers[i].child);
        ck_assert_msg(status == 0, "%s ended with %d", peers[i].name, status);
    }
    server_free(server);
}

START_TEST(each_publishes_to_all)
{
    const struct sample *sample = &samples[_i];
    char type[80], line[200];
    setup();
    for (size_t from = 0; from < count; from++) {
        snprintf(type, sizeof type, "peer.%s.%s", peers[from].name, sample->name);
        tell(&peers[from], sample->kind, type, sample);
        snprintf(line, sizeof line, "event %s %s %s %zu", type, peers[from].name, sample->kind,
                 sample->length);
        for (size_t to = 0; to < count; to++) {
            if (to == from)
                continue;
            expect_line(&peers[to], line);
            expect_same(peers[to].name, type, sample);
        }
    }
    teardown();
}
END_TEST

START_TEST(each_asks_each)
{
    char type[80], line[200];
    setup();
    for (size_t from = 0; from < count; from++) {
        for (size_t to = 0; to < count; to++) {
            snprintf(type, sizeof type, "ask.%s", peers[to].name);
            snprintf(line, sizeof line, "reply %s %zu", type, samples[0].length);
            tell(&peers[from], "ask", type, &samples[0]);
            expect_line(&peers[from], line);
            expect_same(peers[from].name, type, &samples[0]);
        }
    }
    teardown();
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("languages");
    TCase *tc = tcase_create("languages");
    const char *end = strrchr(argv[0], '/');
    snprintf(pattern, sizeof pattern, "%.*slanguages/*/peer", end ? (int)(end - argv[0]) + 1 : 0,
             argv[0]);
    tcase_set_timeout(tc, 120);
    tcase_add_loop_test(tc, each_publishes_to_all, 0, SAMPLES);
    tcase_add_test(tc, each_asks_each);
    suite_add_tcase(suite, tc);
    return suite_run(suite, argc, argv);
}
