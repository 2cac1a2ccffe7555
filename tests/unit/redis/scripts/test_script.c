/* test_script.c - the server-side scripts, run by a real redis-server: what they do, answer, refuse
 * and let go. */
#include "base/list.h"
#include "redis/conn/error.h"
#include "fixtures/script.h"
#include "harness/until.h"

/* What follows the server's time in the reply to a call. */
static const char *results(const char *reply)
{
    char *end;
    unsigned long long ms = strtoull(reply + 1, &end, 10);
    ck_assert_msg(*reply == '{' && ms > 1700000000000 && *end == ' ', "%s", reply);
    return end + 1;
}

/* Of all that is in the stream, a word each: "n=channel/event ". */
static const char *entries(void)
{
    static char text[4000];
    char *got = server_text(server, "XRANGE s - +"), *rest, *line;
    text[0] = '\0';
    for (line = strtok_r(got, "\n", &rest); line; line = strtok_r(NULL, "\n", &rest)) {
        char *added = strstr(line, ",\"position\":\"");
        if (added) /* it is the entry's own */
            memcpy(added, "}", 2);
        char *dash = strchr(line, '-');
        size_t at = strlen(text);
        if (dash && strspn(line, "0123456789-") == strlen(line))
            snprintf(text + at, sizeof text - at, "%s=", dash + 1);
        else if (strcmp(line, "c") != 0 && strcmp(line, "e") != 0)
            snprintf(text + at, sizeof text - at, "%s%s", line, *line == '{' ? " " : "/");
    }
    free(got);
    return text;
}

/* ---- commands ---- */

/* Redis calls a script by the digest of its text: ours is the one that it finds, too. */
START_TEST(digests)
{
    for (int script = 0; script < EVB_SCRIPTS; script++) {
        struct evb_buf words, load;
        evb_buf_init(&words);
        evb_script_begin(&scripts, &words, (enum evb_script)script, false, 1);
        evb_script_number(&words, 0);
        ck_assert_int_eq(strncmp(words.data, "*3\r\n$7\r\nEVALSHA\r\n$40\r\n", 22), 0);
        ck_assert_int_eq(strncmp(send_words(&words), "!NOSCRIPT ", 10), 0);

        evb_buf_init(&words);
        evb_script_begin(&scripts, &words, (enum evb_script)script, true, 1);
        ck_assert_int_eq(strncmp(words.data, "*3\r\n$4\r\nEVAL\r\n$", 15), 0);
        evb_buf_init(&load);
        evb_buf_text(&load, "*3\r\n$6\r\nSCRIPT\r\n$4\r\nLOAD\r\n");
        evb_buf_text(&load, words.data + 14);
        ck_assert_str_eq(send_words(&load), scripts.digest[script]);
        evb_buf_fini(&words);
    }
}
END_TEST

/* Every amount of padding, and input in two parts. */
START_TEST(sha1_agrees_with_redis)
{
    char text[140] = "", hex[EVB_SHA1_TEXT];
    for (size_t length = 1; length < sizeof text; length++) {
        struct evb_sha1 sha;
        text[length - 1] = (char)(0x80 + length % 100);
        evb_sha1_init(&sha);
        evb_sha1_add(&sha, text, length / 3);
        evb_sha1_add(&sha, text + length / 3, length - length / 3);
        evb_sha1_end(&sha, hex);
        char *expected = server_text(server, "EVAL %s 0 %s", "return redis.sha1hex(ARGV[1])", text);
        ck_assert_str_eq(hex, expected);
        free(expected);
    }
}
END_TEST

START_TEST(words_are_bytes)
{
    struct evb_buf words;
    evb_buf_init(&words);
    evb_script_word(&words, "a\0\r\n", 4);
    evb_script_number(&words, INT64_MIN);
    evb_script_word(&words, "", 0);
    static const char want[] = "$4\r\na\0\r\n\r\n$20\r\n-9223372036854775808\r\n$0\r\n\r\n";
    ck_assert_uint_eq(words.length, sizeof want - 1);
    ck_assert_int_eq(memcmp(words.data, want, words.length), 0);
    evb_buf_fini(&words);
}
END_TEST

/* ---- append ---- */

START_TEST(appends_once)
{
    ck_assert_str_eq(results(APPEND("0", "1", "a", "{1", "b", "{2")), "0 0 0}");
    ck_assert_str_eq(results(APPEND("2", "3", "a", "{3")), "2 0}");
    ck_assert_str_eq(results(APPEND("0", "1", "a", "{1", "b", "{2")), "3 -1 -1}"); /* again */
    ck_assert_str_eq(results(APPEND("0", "3", "a", "{3", "a", "{4")), "3 -1 0}");
    ck_assert_str_eq(entries(), "1=a/{1} 2=b/{2} 3=a/{3} 4=a/{4} ");
    ck_assert_str_eq(ask("GET m", NULL), "4");
    ck_assert_str_eq(results(APPEND("4", "9", "a", "{5")), "4 0}"); /* 5 to 8 went by PUBLISH */
    ck_assert_int_gt(server_command(server, "PTTL m"), 0);
    ck_assert_int_le(server_command(server, "PTTL m"), 60000);
}
END_TEST

START_TEST(never_before_what_is_missing)
{
    ck_assert_str_eq(APPEND("1", "2", "a", "{2"), "!ORDER an event before these is missing");
    ck_assert_str_eq(results(APPEND("0", "1", "a", "{1")), "0 0}");
    ck_assert_str_eq(APPEND("2", "3", "a", "{3"), "!ORDER an event before these is missing");
    ck_assert_str_eq(results(APPEND("1", "2", "a", "{2")), "1 0}");
    server_command(server, "DEL m"); /* somebody else did */
    ck_assert_str_eq(APPEND("2", "3", "a", "{3"), "!ORDER an event before these is missing");
    ck_assert_str_eq(entries(), "1=a/{1} 2=a/{2} ");
}
END_TEST

/* A connection that has subscribed to channel a; `wire` stays the other one. */
static int listen_to_a(void)
{
    int mouth = wire, ear;
    dial();
    ear = wire;
    ck_assert_int_eq(write(ear, "SUBSCRIBE a\r\n", 13), 13);
    story[0] = '\0';
    take_reply();
    wire = mouth;
    return ear;
}

static void expect_heard(int ear, const char *envelope)
{
    char want[200];
    int mouth = wire;
    snprintf(want, sizeof want, "{message a %s}", envelope);
    story[0] = '\0';
    wire = ear;
    take_reply();
    wire = mouth;
    ck_assert_str_eq(story, want);
}

START_TEST(publishes_with_the_position)
{
    int ear = listen_to_a();
    char want[200];
    ck_assert_str_eq(results(APPEND("0", "1", "a", "{\"x\":1", "b", "{", "a", "{\"x\":3")),
                     "0 1 0 1}");
    long long ms = strtoll(story + 1, NULL, 10);
    for (int n = 1; n <= 3; n += 2) {
        snprintf(want, sizeof want, "{\"x\":%d,\"position\":\"%lld-%d\"}", n, ms, n);
        expect_heard(ear, want);
    }
    for (int n = 2; n <= 3; n++) {
        snprintf(want, sizeof want, "%lld-%d", ms, n);
        ck_assert_str_eq(ask("HGET l %s", n == 3 ? "a" : "b"), want);
    }
    close(ear);
}
END_TEST

static char refusal[200]; /* in the server's own words */

static void allow_a_only(void)
{
    server_command(server, "ACL SETUSER default resetchannels &a");
    snprintf(refusal, sizeof refusal, "%s",
             ask("EVAL %s 0", "return redis.pcall('PUBLISH', 'b', '')"));
    ck_assert_msg(evb_error_is(refusal, EVB_ERROR_PERMISSION), "%s", refusal);
    ck_assert_int_eq(evb_error_right(refusal), EVB_RIGHT_CHANNEL);
}

/* The text with the refusal in place of each '?'. */
static const char *told(const char *text)
{
    static char out[1000];
    size_t at = 0;
    for (; *text; text++) {
        size_t length = *text == '?' ? strlen(refusal) : 1;
        ck_assert_uint_lt(at + length, sizeof out);
        memcpy(out + at, *text == '?' ? refusal : text, length);
        at += length;
    }
    out[at] = '\0';
    return out;
}

START_TEST(one_is_refused)
{
    allow_a_only();
    ck_assert_str_eq(results(APPEND("0", "1", "a", "{1", "b", "{2", "a", "{3")), told("0 0 ? 0}"));
    ck_assert_str_eq(entries(), "1=a/{1} 2=a/{3} ");
}
END_TEST

/* The answer is lost, and whoever asks again may publish there now: what was refused is not done
 * for all that, until its answer has come. */
START_TEST(a_refusal_is_told_again)
{
    allow_a_only();
    APPEND("0", "1", "a", "{1", "b", "{2", "a", "{3");
    ck_assert_str_eq(ask("GET m", NULL), told("3|2,|?"));
    APPEND("3", "4", "b", "{4"); /* sent behind it, without waiting */
    server_command(server, "ACL SETUSER default allchannels");
    ck_assert_str_eq(results(APPEND("4", "5", "a", "{5")), "2 0}");
    ck_assert_str_eq(
        results(APPEND("0", "1", "a", "{1", "b", "{2", "a", "{3", "b", "{4", "a", "{5", "b", "{6")),
        told("3 -1 ? -1 ? -1 0}"));
    ck_assert_str_eq(results(APPEND_TOLD("0", "3", "2", "a", "{3", "b", "{4")), told("4 -1 ?}"));
    ck_assert_str_eq(ask("GET m", NULL), told("6|4,|?"));
    ck_assert_str_eq(results(APPEND_TOLD("6", "7", "6", "a", "{7")), "4 0}");
    ck_assert_str_eq(ask("GET m", NULL), "7");
    ck_assert_int_gt(server_command(server, "PTTL m"), 0);
    ck_assert_str_eq(entries(), "1=a/{1} 2=a/{3} 3=a/{5} 4=b/{6} 5=a/{7} ");
}
END_TEST

/* Published, but not kept: the call is done for all that. No two events share a position, not even
 * with one that was published and is not there. */
START_TEST(cannot_keep)
{
    int ear = listen_to_a();
    server_command(server, "SET s x");
    server_command(server, "HSET t last 99999999999999-5");
    const char *reply =
        results(APPEND("0", "1", "a", "{\"x\":1", "a", "{\"x\":2", "a", "{\"x\":3"));
    ck_assert_int_eq(strncmp(reply, "5 KEEP WRONGTYPE ", 17), 0);
    const char *second = strstr(reply + 5, "KEEP WRONGTYPE ");
    ck_assert(second && strstr(second + 5, "KEEP WRONGTYPE "));
    expect_heard(ear, "{\"x\":1,\"position\":\"99999999999999-6\"}");
    expect_heard(ear, "{\"x\":2}");
    expect_heard(ear, "{\"x\":3}");
    close(ear);
    ck_assert_str_eq(ask("GET m", NULL), "3");
    ck_assert_int_eq(server_command(server, "EXISTS l"), 0);
    server_command(server, "DEL s");
    ck_assert_str_eq(APPEND("3", "4", "a", "{"), "{99999999999999 6 0}");
    ck_assert_str_eq(entries(), "7=a/{} ");
}
END_TEST

static const char *const denied[] = {"-evalsha -eval", "-set",  "-get",
                                     "-hmget",         "-time", "resetkeys ~s ~t ~l"};

/* Refused as a whole, before anything has happened. */
START_TEST(lacks_a_right)
{
    char rules[200];
    snprintf(rules, sizeof rules, "ACL SETUSER default %s", denied[_i]);
    ck_assert_str_eq(ask(rules, NULL), "OK");
    const char *reply = APPEND("0", "1", "a", "{1");
    ck_assert_msg(*reply == '!' && evb_error_is(reply + 1, EVB_ERROR_PERMISSION), "%s", reply);
    close(wire);
    server_command(server, "ACL SETUSER default allkeys +@all");
    dial();
    ck_assert_str_eq(entries(), "");
    ck_assert_int_eq(server_command(server, "EXISTS m"), 0);
}
END_TEST

START_TEST(out_of_memory)
{
    server_command(server, "CONFIG SET maxmemory 1");
    const char *reply = APPEND("0", "1", "a", "{1");
    ck_assert_msg(*reply == '!' && strstr(reply, "OOM "), "%s", reply);
    ck_assert_int_eq(server_command(server, "EXISTS m s t l"), 0);
    server_command(server, "CONFIG SET maxmemory 0");
    ck_assert_str_eq(results(APPEND("0", "1", "a", "{1")), "0 0}");
}
END_TEST

/* No barrier runs here. The types of the history's events must all stay. */
START_TEST(index_of_types_follows_the_history)
{
    enum { EVENTS = 3000, MOST = 20 };
    int per_call = _i ? MOST : 1;
    for (int n = 1; n <= EVENTS; n += per_call) {
        char first[12], types[MOST][24];
        const char *words[12 + 2 * MOST] = {"5", "s",   "t", "m",     "l",   "g",
                                            "0", first, "0", "60000", "300", "1000000"};
        snprintf(first, sizeof first, "%d", n);
        for (int i = 0; i < per_call; i++) {
            snprintf(types[i], sizeof types[i], "order.%d", n + i);
            words[12 + 2 * i] = types[i];
            words[13 + 2 * i] = "{";
        }
        ck_assert_int_eq(*run_words(EVB_SCRIPT_APPEND, words, 12 + 2 * (size_t)per_call), '{');
    }
    long long length = server_command(server, "XLEN s");
    ck_assert_int_lt(length, 500);
    ck_assert_int_le(server_command(server, "HLEN l"), 2 * length + 64);
    for (long long n = EVENTS - length + 1; n <= EVENTS; n++)
        ck_assert_int_eq(server_command(server, "HEXISTS l order.%lld", n), 1);
}
END_TEST

/* A part of a call that was cut off by a kill: entries are there, and the state does not know. */
START_TEST(fence_finds_what_the_state_missed)
{
    APPEND("0", "1", "a", "{1");
    char *last = strdup(ask("HGET t last", NULL));
    APPEND("1", "2", "a", "{2", "a", "{3");
    server_command(server, "HSET t last %s", last);
    free(last);
    ck_assert_ptr_nonnull(strstr(FENCE("60000"), "-3 "));
    ck_assert_ptr_nonnull(strstr(ask("HGET t last", NULL), "-3"));
    ck_assert_ptr_nonnull(strstr(APPEND("3", "4", "a", "{4"), " 3 0}"));
    ck_assert_str_eq(entries(), "1=a/{1} 2=a/{2} 3=a/{3} 4=a/{4} ");
}
END_TEST

/* The state is gone, the stream is not; the clock went back. */
START_TEST(goes_on_behind_what_is_there)
{
    server_command(server, "XADD s 99999999999999-41 c a e {}");
    ck_assert_str_eq(APPEND("0", "1", "a", "{1"), "{99999999999999 41 0}");
    ck_assert_str_eq(APPEND("1", "2", "a", "{2"), "{99999999999999 42 0}");
    ck_assert_str_eq(ask("HGET t last", NULL), "99999999999999-43");
}
END_TEST

/* The same, and nothing is left in the stream: it still takes nothing older than it had. */
START_TEST(goes_on_behind_what_was_there)
{
    server_command(server, "XADD s 99999999999999-41 c a e {}");
    server_command(server, "XTRIM s MAXLEN 0");
    ck_assert_ptr_nonnull(strstr(facts("60000"), "last 41, first none, 0 there"));
    server_command(server, "DEL t");
    ck_assert_str_eq(APPEND("0", "1", "a", "{1"), "{99999999999999 41 0}");
    ck_assert_str_eq(entries(), "42=a/{1} ");
}
END_TEST

/* The stream has entries that the state does not know, as after a kill in the midst of a call, and
 * no fence came since. A new connection looks; another one has published a position that is taken,
 * and gives out none of those that are behind it. */
START_TEST(no_position_twice)
{
    APPEND("0", "1", "a", "{1");
    server_command(server, "XADD s 99999999999999-2 c a e {}");
    server_command(server, "XADD s 99999999999999-3 c a e {}");
    ck_assert_str_eq(APPEND("0", "2", "a", "{2"), "{99999999999999 3 0}");
    server_command(server, "XADD s 99999999999999-5 c a e {}");
    server_command(server, "XADD s 99999999999999-6 c a e {}");
    ck_assert_int_eq(strncmp(APPEND("2", "3", "a", "{3"), "{99999999999999 4 KEEP ", 23), 0);
    ck_assert_str_eq(APPEND("3", "4", "a", "{4"), "{99999999999999 6 0}");
    ck_assert_str_eq(entries(), "1=a/{1} 2=a/{} 3=a/{} 4=a/{2} 5=a/{} 6=a/{} 7=a/{4} ");
}
END_TEST

/* ---- fence ---- */

START_TEST(tells_what_there_is)
{
    ck_assert_str_eq(facts("60000"), "heard 0, last 0, first none, -1 there, 0 before");
    char *epoch = server_text(server, "HGET t epoch");
    for (int i = 1; i <= 3; i++) {
        char first[12];
        snprintf(first, sizeof first, "%d", i);
        APPEND("0", first, "a", "{");
    }
    ck_assert_str_eq(facts("60000"), "heard 0, last 3, first 1, 3 there, 0 before");
    char *last = server_text(server, "HGET t last");
    server_command(server, "XTRIM s MAXLEN 1");
    ck_assert_str_eq(facts("60000"), "heard 0, last 3, first 3, 1 there, 0 before");
    server_command(server, "DEL s");
    ck_assert_str_eq(facts("60000"), "heard 0, last 3, first none, -1 there, 3 before");
    APPEND("3", "4", "a", "{");
    ck_assert_str_eq(facts("60000"), "heard 0, last 4, first 4, 1 there, 3 before");
    ck_assert_str_eq(ask("HGET t epoch", NULL), epoch);
    ck_assert_str_ne(ask("HGET t last", NULL), last);
    server_command(server, "FLUSHALL");
    ck_assert_str_eq(facts("60000"), "heard 0, last 0, first none, -1 there, 0 before");
    ck_assert_str_ne(ask("HGET t epoch", NULL), epoch);
    free(epoch);
    free(last);
}
END_TEST

START_TEST(fence_is_refused)
{
    server_command(server, "ACL SETUSER default resetchannels");
    ck_assert_msg(evb_error_is(FENCE("1000") + 1, EVB_ERROR_PERMISSION), "%s", story);
    ck_assert_int_eq(evb_error_right(story), EVB_RIGHT_CHANNEL);
    static const char *const needed[] = {"xadd", "set", "get", "xinfo|stream", "memory|usage"};
    for (size_t i = 0; i < EVB_COUNT(needed); i++) {
        char rules[100], want[100];
        snprintf(rules, sizeof rules, "ACL SETUSER default allchannels +@all -%s", needed[i]);
        server_command(server, rules);
        snprintf(want, sizeof want, "!NOPERM the user needs +%s for s", needed[i]);
        ck_assert_str_eq(FENCE("1000"), want);
    }
}
END_TEST

/* ---- read ---- */

static void fill(int count)
{
    char id[40], event[20];
    for (int i = 1; i <= count; i++) {
        snprintf(id, sizeof id, "1000-%d", i);
        snprintf(event, sizeof event, "{%d}", i);
        server_command(server, "XADD s %s c a e %s", id, event);
    }
    server_command(server, "HSET t epoch E last 1000-%d", count);
}

#define HEAD "E 1000-3 0"
static const struct {
    const char *from, *back, *till, *most, *bytes, *reply;
} pages[] = {
    {"-", "1", "+", "9", "1000", "{end " HEAD " 1000-1 a {1} 1000-2 a {2} 1000-3 a {3}}"},
    {"(1000-1", "1", "+", "9", "1000", "{end " HEAD " 1000-2 a {2} 1000-3 a {3}}"},
    {"1000-2", "1", "+", "9", "1000", "{end " HEAD " 1000-2 a {2} 1000-3 a {3}}"},
    {"(1000-3", "1", "+", "9", "1000", "{end " HEAD "}"},
    {"-", "1", "1000-2", "9", "1000", "{end " HEAD " 1000-1 a {1} 1000-2 a {2}}"},
    {"+", "-1", "-", "9", "1000", "{end  0-0 0 1000-3 a {3} 1000-2 a {2} 1000-1 a {1}}"},
    {"(1000-3", "-1", "1000-2", "9", "1000", "{end  0-0 0 1000-2 a {2}}"},
    {"-", "1", "+", "2", "1000", "{more " HEAD " 1000-1 a {1} 1000-2 a {2}}"},
    {"-", "1", "+", "3", "1000", "{more " HEAD " 1000-1 a {1} 1000-2 a {2} 1000-3 a {3}}"},
    {"-", "1", "+", "9", "1", "{more " HEAD " 1000-1 a {1}}"}, /* one at least */
    {"-", "1", "+", "9", "69", "{more " HEAD " 1000-1 a {1} 1000-2 a {2}}"},
};

START_TEST(reads)
{
    ck_assert_str_eq(READ("-", "1", "+", "9", "1000"), "{end  0-0 0}"); /* nothing is there */
    fill(3);
    ck_assert_str_eq(
        READ(pages[_i].from, pages[_i].back, pages[_i].till, pages[_i].most, pages[_i].bytes),
        pages[_i].reply);
}
END_TEST

/* How many there were before the stream: where the first one is not the next, and Redis knows. */
START_TEST(reads_what_is_behind_a_hole)
{
    fill(5);
    server_command(server, "XTRIM s MAXLEN 2");
    ck_assert_str_eq(READ("(1000-3", "1", "+", "1", "1000"), "{more E 1000-5 0 1000-4 a {4}}");
    ck_assert_str_eq(READ("(1000-1", "1", "+", "1", "1000"), "{more E 1000-5 0 1000-4 a {4}}");
    server_command(server, "DEL s");
    ck_assert_str_eq(READ("(1000-5", "1", "+", "9", "1000"), "{end E 1000-5 0}");
    ck_assert_str_eq(READ("(1000-1", "1", "+", "9", "1000"), "{end E 1000-5 5}");
    server_command(server, "XADD s 1000-6 c a e {6}");
    server_command(server, "HSET t last 1000-6");
    ck_assert_str_eq(READ("(1000-1", "1", "+", "9", "1000"), "{end E 1000-6 5 1000-6 a {6}}");
    ck_assert_str_eq(READ("(1000-5", "1", "+", "9", "1000"), "{end E 1000-6 0 1000-6 a {6}}");
    ck_assert_str_eq(READ("+", "-1", "-", "9", "1000"), "{end  0-0 0 1000-6 a {6}}");
}
END_TEST

START_TEST(reads_from_a_time)
{
    fill(2);
    server_command(server, "XADD s 3000-3 c a e {3}");
    server_command(server, "HSET t last 3000-3");
    ck_assert_str_eq(READ("(2000-0", "1", "+", "9", "1000"), "{end E 3000-3 -1 3000-3 a {3}}");
    server_command(server, "XTRIM s MAXLEN 1");
    ck_assert_str_eq(READ("(2000-0", "1", "+", "9", "1000"), "{end E 3000-3 0 3000-3 a {3}}");
    server_command(server, "HSET t gone 1000-2");
    ck_assert_str_eq(READ("(2000-0", "1", "+", "9", "1000"), "{end E 3000-3 -1000 3000-3 a {3}}");
}
END_TEST

/* Read in pieces inside: none is left out or comes twice, either way. */
START_TEST(reads_many)
{
    static const char *const heads[] = {"{more E 1000-100 0 ", "{more  0-0 0 "};
    fill(100);
    for (int back = 0; back < 2; back++) {
        const char *head = heads[back];
        READ(back ? "+" : "-", back ? "-1" : "1", back ? "-" : "+", "80", "1000000");
        ck_assert_int_eq(strncmp(story, head, strlen(head)), 0);
        char *rest, *word = strtok_r(story + strlen(head), " ", &rest);
        for (int i = 1; i <= 80; i++) {
            ck_assert_ptr_nonnull(word);
            ck_assert_int_eq(atoi(strchr(word, '-') + 1), back ? 101 - i : i);
            strtok_r(NULL, " ", &rest);
            strtok_r(NULL, " ", &rest);
            word = strtok_r(NULL, " ", &rest);
        }
        ck_assert_ptr_null(word);
    }
}
END_TEST

/* Somebody else's entries, and somebody else's key. */
START_TEST(reads_strange_things)
{
    server_command(server, "XADD s 5-1 x y");
    server_command(server, "XADD s 5-2 c a e {} z 1");
    ck_assert_str_eq(READ("-", "1", "+", "9", "1000"), "{end  0-0 0 5-1 y  5-2 a {}}");
    server_command(server, "SET s x");
    const char *reply = READ("-", "1", "+", "9", "1000");
    ck_assert_msg(*reply == '!' && strstr(reply, "WRONGTYPE "), "%s", reply);
}
END_TEST

/* ---- lease ---- */

#define LEASE(verb, owner, ms) run(EVB_SCRIPT_LEASE, "1", "k", verb, owner, ms, NULL)

START_TEST(lease)
{
    ck_assert_str_eq(LEASE("take", "a", "100000"), "{1  0}");
    ck_assert_str_eq(LEASE("take", "a", "200000"), "{1 a 0}");
    ck_assert_int_gt(server_command(server, "PTTL k"), 100000);
    ck_assert_int_eq(strncmp(LEASE("take", "b", "300000"), "{0 a ", 5), 0);
    ck_assert_int_gt(strtol(story + 5, NULL, 10), 100000);
    ck_assert_int_eq(strncmp(LEASE("done", "b", "300000"), "{0 a ", 5), 0);
    ck_assert_int_eq(strncmp(LEASE("release", "b", "300000"), "{0 a ", 5), 0);
    ck_assert_str_eq(LEASE("release", "a", "0"), "{1 a 0}");
    ck_assert_int_eq(server_command(server, "EXISTS k"), 0);
    ck_assert_str_eq(LEASE("done", "a", "300000"), "{1  0}");
    ck_assert_int_eq(strncmp(LEASE("take", "b", "1"), "{2 done ", 8), 0);
    server_command(server, "SET k 1");
    ck_assert_str_eq(LEASE("take", "b", "1"), "{0 1 -1}");
    server_command(server, "DEL k");
    server_command(server, "HSET k f 1");
    ck_assert_ptr_nonnull(strstr(LEASE("take", "b", "1"), "WRONGTYPE"));
}
END_TEST

/* ---- names ---- */

#define CURSOR(owner, place, how)                                                                  \
    run(EVB_SCRIPT_CURSOR, "2", "d", "witnesses", owner, place, "E", how, "60000", "60000", NULL)
#define LEADER(owner, how, place)                                                                  \
    run(EVB_SCRIPT_LEADER, "3", "name", "waiting", "witnesses", owner, how, "60000", "90000", "0", \
        owner, "gone", "job", place, "", NULL)

static void expect_begin(const char *reply, const char *begin)
{
    ck_assert_msg(!strncmp(reply, begin, strlen(begin)), "%s: %s", begin, reply);
}

START_TEST(names_have_one_holder)
{
    ck_assert_str_eq(CURSOR("one", "1-1", "stay"), "{1 1-1 E  }");
    expect_begin(CURSOR("two", "2-2", "stay"), "{0 one ");
    ck_assert_str_eq(CURSOR("one", "3-3", "leave"), "{1 3-3 E  }");
    ck_assert_str_eq(CURSOR("two", "", "stay"), "{1 3-3 E  }");
    expect_begin(LEADER("one", "take", ""), "{2 ");
    expect_begin(LEADER("two", "take", ""), "{0 one ");
    expect_begin(LEADER("one", "leave", "1-1"), "{1 ");
    expect_begin(LEADER("two", "take", ""), "{2 ");
    ck_assert_str_eq(strrchr(story, ' '), " 1-1}");
    ck_assert_int_eq(server_command(server, "EXISTS waiting"), 0);
}
END_TEST

START_TEST(latest_of_each_channel)
{
    APPEND("0", "1", "a", "{", "b", "{", "a", "{");
    expect_begin(run(EVB_SCRIPT_LATEST, "1", "l", "0", "[b-c]", NULL), "{0 {b ");
    ck_assert_ptr_nonnull(strstr(story, "-2}}"));
}
END_TEST

START_TEST(missing_commands)
{
    ck_assert_str_eq(run(EVB_SCRIPT_MISSING, "0", "GET", "GOT", "XADD", NULL), "{GOT}");
}
END_TEST

/* ---- groups: who gets what, and that nothing is lost or doubled by running one twice ---- */

#define STREAM "g:workers:a"

/* A member of the group on channel a. */
#define MEMBER(name, ttl_ms)                                                                       \
    run(EVB_SCRIPT_MEMBER, "3", "g", "g:" name ":a", "bell", "a", name, ttl_ms, "control",         \
        "90000", "me", "0-0", "", NULL)
#define NO_JOBS     "0-0 0-0 0-0 0 0 0 0 0 0 0 0 0-0   0 0  "
#define WITH_GROUPS "7", "s", "t", "m", "l", "g", STREAM, "g:audit:a"
#define TAGGED(...)                                                                                \
    run(EVB_SCRIPT_APPEND, WITH_GROUPS, "0", "1", "0", "60000", "100", "1000000", __VA_ARGS__, NULL)

static const char *results_or_reply(const char *reply)
{
    const char *at = strchr(reply, ' ');
    return *reply == '{' && at ? at + 1 : reply;
}

/* One entry for consumer `who`: its id, and in `story` what it holds. */
static const char *take(const char *who)
{
    static char id[64];
    char *text = server_text(server, "XREADGROUP GROUP evbus %s COUNT 1 STREAMS " STREAM " >", who);
    char *line = strchr(text, '\n');
    snprintf(story, sizeof story, "%s", line ? line + 1 : "");
    free(text);
    char *end = strchr(story, '\n');
    if (!end)
        return NULL;
    *end = '\0';
    snprintf(id, sizeof id, "%.60s", story);
    memmove(story, end + 1, strlen(end + 1) + 1);
    for (char *at = story; *at; at++)
        *at = *at == '\n' ? ' ' : *at;
    for (size_t n = strlen(story); n && story[n - 1] == ' ';)
        story[--n] = '\0';
    return id;
}

static long long pending(void)
{
    char *text = server_text(server, "XPENDING " STREAM " evbus");
    long long n = atoll(text);
    free(text);
    return n;
}

/* The server's clock has gone on by some milliseconds. */
static void nap_past(void)
{
    char *from = server_text(server, "TIME"), *now = NULL;
    long long begin = atoll(from) * 1000000 + atoll(strchr(from, '\n') + 1), at = begin;
    for (struct wait w = wait_for(5000); at < begin + 5000 && wait_more(&w);) {
        free(now);
        now = server_text(server, "TIME");
        at = atoll(now) * 1000000 + atoll(strchr(now, '\n') + 1);
    }
    free(from), free(now);
    ck_assert_int_ge(at, begin + 5000);
}

static void publish_one(const char *first)
{
    run(EVB_SCRIPT_APPEND, WITH_GROUPS, "0", first, "0", "60000", "100", "1000000", "a", "{", NULL);
}

/* Who may not see which groups there are passes none by in silence. */
START_TEST(groups_are_hidden)
{
    MEMBER("w", "60000");
    server_command(server, "ACL SETUSER default -hget");
    const char *special = TAGGED("a", "{", "1 unstored", "1");
    ck_assert_msg(strstr(special, "GROUP ") != NULL, "%s", special);
    publish_one("2"); /* it is kept, and its publisher knows of no group */
    ck_assert_int_eq(server_command(server, "XLEN s"), 1);
    server_command(server, "ACL SETUSER default +hget");
}
END_TEST

START_TEST(announces)
{
    ck_assert_str_eq(MEMBER("workers", "60000"), "{0 1 " NO_JOBS "0}");
    ck_assert_str_eq(MEMBER("workers", "60000"), "{1 0 " NO_JOBS "-1}");
    ck_assert_str_eq(MEMBER("audit", "60000"), "{0 1 " NO_JOBS "-1}");
    const char *text = ask("HGET g %s", "a");
    ck_assert_msg(!strncmp(text, "workers=", 8) && strstr(text, " audit="), "%s", text);
    ck_assert_str_eq(ask("HGET g %s", ""), "1"); /* there are groups */
    server_command(server, "DEL " STREAM);
    ck_assert_int_eq(strncmp(MEMBER("workers", "60000"), "{1 1 0-0 ", 9), 0);
    ck_assert_str_ne(ask("HGET g %s", "(lost) workers:a"), "");
    server_command(server, "SET " STREAM " x");
    ck_assert_int_eq(strncmp(MEMBER("workers", "60000"), "!WRONGTYPE", 10), 0);
    ck_assert_int_gt(server_command(server, "PTTL bell"), 0);
}
END_TEST

/* Groups that the publisher does not know: nothing is done, and it learns all that its types have. */
START_TEST(tells_who_is_missing)
{
    char want[200];
    MEMBER("workers", "60000");
    MEMBER("audit", "60000");
    server_command(server, "HSET g b w=1");
    snprintf(want, sizeof want, "{GROUPS a %s b w=1}", ask("HGET g %s", "a"));
    ck_assert_str_eq(APPEND("0", "1", "a", "{", "c", "{", "b", "{", "a", "{"), want);
    ck_assert_int_eq(server_command(server, "EXISTS s t m l"), 0);
    ck_assert_int_eq(server_command(server, "XLEN " STREAM), 0);
    publish_one("1");
    ck_assert_int_eq(server_command(server, "XLEN " STREAM), 1);
    ck_assert_str_eq(results(APPEND("0", "1", "a", "{")), "1 -1}"); /* done: they have it */
    ck_assert_int_eq(*APPEND("0", "1", "a", "{", "a", "{"), '{');
    ck_assert_ptr_nonnull(strstr(story, "GROUPS a "));
}
END_TEST

/* What the registry knows goes to each group, kept or not. */
START_TEST(hands_out)
{
    publish_one("1"); /* before there was a group */
    MEMBER("workers", "60000");
    MEMBER("audit", "60000");
    ck_assert_str_eq(results_or_reply(TAGGED("a", "{", "a", "{", "b", "{", "2 unstored", "3")),
                     "1 -1 2 0}");
    ck_assert_int_eq(server_command(server, "XLEN s"), 2); /* 1, and that of b */
    ck_assert_int_eq(server_command(server, "XLEN " STREAM), 1);
    ck_assert_int_eq(server_command(server, "XLEN g:audit:a"), 1);
    ck_assert_ptr_nonnull(take("one"));
    ck_assert_str_eq(story, "e {}"); /* without a position */
    publish_one("4");
    ck_assert_ptr_nonnull(take("one"));
    ck_assert_msg(strstr(story, "\"position\":\""), "%s", story);
    publish_one("4"); /* sent again */
    ck_assert_ptr_null(take("one"));
}
END_TEST

START_TEST(tells_whom_it_did_not_reach)
{
    MEMBER("workers", "60000");
    server_command(server, "SET " STREAM " x");
    ck_assert_int_eq(strncmp(results_or_reply(TAGGED("a", "{", "a", "{", "2 unstored", "2")),
                             "0 GROUP WRONGTYPE", 17),
                     0);
    ck_assert_msg(strstr(story, "} GROUP") || strstr(story, " GROUP WRONGTYPE"), "%s", story);
    ck_assert_int_eq(server_command(server, "XLEN s"), 1);
    server_command(server, "SET s x");
    ck_assert_str_ne(ask("GET s", NULL), "");
}
END_TEST

START_TEST(settles)
{
    MEMBER("workers", "60000");
    publish_one("1"), publish_one("2");
    char first[64], second[64];
    snprintf(first, sizeof first, "%s", take("one"));
    snprintf(second, sizeof second, "%s", take("one"));
    ck_assert_str_eq(run(EVB_SCRIPT_SETTLE, "1", STREAM, first, second, NULL), "2");
    ck_assert_str_eq(run(EVB_SCRIPT_SETTLE, "1", STREAM, first, second, NULL), "0");
    ck_assert_int_eq(server_command(server, "XLEN " STREAM), 0);
    ck_assert_int_eq(pending(), 0);
}
END_TEST

/* Only join.lua gives that stream its expiry. */
START_TEST(waking_a_reader_creates_no_key)
{
    run(EVB_SCRIPT_RING, "1", STREAM, NULL);
    ck_assert_int_eq(server_command(server, "EXISTS " STREAM), 0);
    MEMBER("workers", "60000");
    run(EVB_SCRIPT_RING, "1", STREAM, NULL);
    ck_assert_int_eq(server_command(server, "XLEN " STREAM), 1);
}
END_TEST

#define BACK(entry, how, times)                                                                    \
    run(EVB_SCRIPT_REQUEUE, "1", STREAM, entry, how, times, "60000", "control", NULL)
#define TAKEOVER(idle, from, who, leaver, patient)                                                 \
    run(EVB_SCRIPT_TAKEOVER, "1", STREAM, idle, from, who, leaver, patient, "1000",                \
        *(who) ? "2" : "0", NULL)

/* As an entry of its own, with what it had; never one that is settled, or another one's since. */
static const char *remove_job(const char *entry, const char *silence_ms)
{
    return run(EVB_SCRIPT_JOB, "5", STREAM, "retry", "reason", "line", "g", "a", "workers",
               "remove", entry, "", "", silence_ms, NULL);
}

/* The member has seen the entry 3-1 waiting. The reply's fifth item names a lost entry. */
START_TEST(a_removed_job_is_no_loss)
{
    MEMBER("workers", "60000");
    for (int i = 1; i <= 3; i++)
        server_command(server, "XADD " STREAM " %d-1 e {}", i);
    if (_i == 0)
        ck_assert_str_eq(remove_job("3-1", "1000"), "{1 }");
    else
        server_command(server, "XDEL " STREAM " 3-1");
    const char *reply = run(EVB_SCRIPT_MEMBER, "3", "g", STREAM, "bell", "a", "workers", "60000",
                            "control", "90000", "me", "3-1", "", NULL);
    ck_assert_ptr_eq(strstr(reply, _i == 0 ? "{1 0 0-0 2-1 0-0 2 " : "{1 0 0-0 2-1 3-1 2 "), reply);
}
END_TEST

START_TEST(a_job_in_flight_is_removed_only_from_a_dead_member)
{
    MEMBER("workers", "60000");
    server_command(server, "XADD " STREAM " 1-1 e {}");
    take("other");
    ck_assert_str_eq(remove_job("1-1", "3600000"), "{-3 other}");
    ck_assert_str_eq(remove_job("1-1", "0"), "{1 }");
    ck_assert_int_eq(pending() + server_command(server, "XLEN " STREAM), 0);
}
END_TEST

START_TEST(gives_back)
{
    MEMBER("workers", "60000");
    publish_one("1");
    char first[64], second[64];
    snprintf(first, sizeof first, "%s", take("one"));
    ck_assert_str_eq(BACK(first, "failed", "2"), "0");
    ck_assert_str_eq(BACK(first, "failed", "1"), "1");
    ck_assert_str_eq(BACK(first, "failed", "1"), "0");
    snprintf(second, sizeof second, "%s", take("two"));
    ck_assert_str_ne(first, second);
    ck_assert_msg(strstr(story, " a 1 d 0"), "%s", story);
    ck_assert_str_eq(BACK(second, "unstarted", "1"), "1");
    snprintf(first, sizeof first, "%s", take("two"));
    ck_assert_msg(strstr(story, " a 1 d 0"), "%s", story);
    ck_assert_str_eq(run(EVB_SCRIPT_SETTLE, "1", STREAM, first, NULL), "1");
    ck_assert_str_eq(BACK(first, "failed", "1"), "0");
    ck_assert_int_eq(server_command(server, "XLEN " STREAM), 0);
}
END_TEST

/* From one that is gone to another, alone, and to the next; how often is counted, and the first
 * time is in doubt until a second one has died over it. */
START_TEST(takes_over)
{
    char id[64], want[200];
    MEMBER("workers", "60000");
    server_command(server, "XGROUP DELCONSUMER " STREAM " evbus me");
    publish_one("1"), publish_one("2");
    snprintf(id, sizeof id, "%s", take("dead"));
    ck_assert_ptr_nonnull(take("dead"));
    ck_assert_str_eq(TAKEOVER("60000", "", "one", "", "0"), "{0 0  0}");
    ck_assert_str_eq(TAKEOVER("0", "", "", "", "0"), "{0 0 - 2}");       /* it has no room */
    ck_assert_str_eq(TAKEOVER("0", "", "one", "", "60000"), "{0 0  0}"); /* they may come back */
    snprintf(want, sizeof want, "{0 0 - 2 %s 2 0}", id);
    ck_assert_str_eq(TAKEOVER("0", "", "one", "", "0"), want);
    ck_assert_str_eq(BACK(id, "unstarted", "2"), "1"); /* it was not begun after all */
    ck_assert_str_eq(TAKEOVER("60000", "", "two", "", "60000"), want);
    ck_assert_str_eq(TAKEOVER("60000", "", "", "one", "0"), "{0 1  0}");
    ck_assert_str_eq(BACK(id, "failed", "2"), "1");
    ck_assert_ptr_nonnull(take("three"));
    ck_assert_msg(strstr(story, " a 2 d 1"), "%s", story);
    ck_assert_str_eq(TAKEOVER("60000", "", "", "three", "0"), "{0 0  0}");
    ck_assert_int_eq(pending(), 2); /* it has something in hand: it stays */
}
END_TEST

START_TEST(runs_alone_after_two_crashes)
{
    char id[64], want[200];
    MEMBER("workers", "60000");
    publish_one("1");
    snprintf(id, sizeof id, "%s", take("dead"));
    snprintf(want, sizeof want, "{0 0 - 2 %s 2 0}", id);
    ck_assert_str_eq(TAKEOVER("0", "", "dead-too", "", "0"), want);
    ck_assert_str_eq(TAKEOVER("0", "", "one", "", "0"), "{0 0 - 3}");
    snprintf(want, sizeof want, "{0 0 - 3 %s 3 0}", id);
    ck_assert_str_eq(
        run(EVB_SCRIPT_TAKEOVER, "1", STREAM, "0", "", "one", "", "0", "1000", "3", NULL), want);
}
END_TEST

#define TAKE_MANY(who, most, retries)                                                              \
    run(EVB_SCRIPT_TAKEOVER, "1", STREAM, "0", "", who, "", "0", "1000", "1", most, retries, NULL)

START_TEST(takes_over_in_bulk_after_one_crash)
{
    MEMBER("workers", "60000");
    for (int n = 1; n <= 7; n++)
        server_command(server, "XADD " STREAM " %d-1 e {} a %d d 0", n, n == 6);
    free(server_text(server, "XREADGROUP GROUP evbus dead STREAMS " STREAM " >"));
    ck_assert_str_eq(TAKE_MANY("one", "9", "1"), "{0 0 - 2}"); /* it could not run alone */
    ck_assert_str_eq(TAKE_MANY("one", "3", "2"), "{0 0 - 1 1-1 2 0 2-1 3-1}");
    ck_assert_str_eq(TAKE_MANY("one", "9", "2"), "{0 0 - 1 4-1 2 0 5-1 7-1}"); /* nor could 6-1 */
    ck_assert_str_eq(TAKE_MANY("two", "9", "2"), "{0 0 - 3}");
}
END_TEST

START_TEST(surviving_a_job_clears_it_of_crashes)
{
    char id[64];
    MEMBER("workers", "60000");
    publish_one("1");
    snprintf(id, sizeof id, "%s", take("dead"));
    free(server_text(server, "XCLAIM " STREAM " evbus one 0 %s RETRYCOUNT 3 JUSTID", id));
    ck_assert_str_eq(BACK(id, "failed", "3"), "1");
    ck_assert_ptr_nonnull(take("one"));
    ck_assert_msg(strstr(story, " a 3 d 2"), "%s", story);
}
END_TEST

/* The entry was claimed, and has been too large for the minute that BACK() set after since_us. */
static void expect_too_large_for_a_minute(const char *reply, int64_t since_us)
{
    long long ms = 0;
    ck_assert_msg(sscanf(reply, "{0 0 - %*d %*s 1 %lld}", &ms) == 1, "%s", reply);
    ck_assert_int_ge(ms, 60000);
    ck_assert_int_le(ms, 60000 + (now_us() - since_us) / 1000 + 1000);
}

/* What a member has no room for, another one with as little does not take, until it is clear that
 * none has more. */
START_TEST(too_large_for_some)
{
    char id[64];
    MEMBER("workers", "60000");
    publish_one("1");
    snprintf(id, sizeof id, "%s", take("one"));
    int64_t since_us = now_us();
    ck_assert_str_eq(BACK(id, "(>1000)", "1"), "1");
    ck_assert_str_eq(TAKEOVER("60000", "", "two", "", "0"), "{0 0  0}");
    expect_too_large_for_a_minute(TAKEOVER("20000", "", "two", "", "0"), since_us);
    ck_assert_str_eq(BACK(id, "(>999)", "1"), "1");
    expect_too_large_for_a_minute(TAKEOVER("60000", "", "two", "", "1"), since_us);
}
END_TEST

/* Somebody has deleted who had it in hand, which stands behind what others have. */
START_TEST(finds_what_nobody_has)
{
    enum { BEFORE = 600 };
    MEMBER("workers", "60000");
    for (int n = 0; n < BEFORE; n++)
        server_command(server, "XADD " STREAM " * e {}");
    free(server_text(server, "XREADGROUP GROUP evbus one COUNT 600 STREAMS " STREAM " >"));
    publish_one("1"), publish_one("2"), publish_one("3");
    ck_assert_ptr_nonnull(take("two"));
    ck_assert_ptr_nonnull(take("three"));
    ck_assert_int_eq(server_command(server, "XGROUP DELCONSUMER " STREAM " evbus two"), 1);
    char from[64] = "";
    long long found = 0;
    do {
        const char *reply = TAKEOVER("60000", from, "one", "", "0");
        found += atoll(reply + 1);
        if (sscanf(reply, "{%*d %*d %60s", from) != 1 || !strchr("?(", *from))
            *from = '\0';
    } while (*from);
    ck_assert_int_eq(found, 1);
    ck_assert_str_eq(TAKEOVER("60000", "", "one", "", "0"), "{0 0  0}");
    ck_assert_int_eq(pending(), BEFORE + 1);
    ck_assert_ptr_nonnull(take("two")); /* the third */
    ck_assert_ptr_nonnull(take("two"));
    ck_assert_msg(strstr(story, " a 0"), "%s", story);
    ck_assert_int_eq(server_command(server, "XLEN " STREAM), BEFORE + 3);
}
END_TEST

#define FORGET(...) run(EVB_SCRIPT_FORGET, __VA_ARGS__, "control", "0", "60000", NULL)

START_TEST(forgets_who_has_no_members)
{
    MEMBER("workers", "1");
    MEMBER("audit", "60000");
    publish_one("1");
    nap_past();
    ck_assert_str_eq(FORGET("1", "g"), "{a workers " STREAM "}"); /* it is due */
    ck_assert_str_eq(FORGET("2", "g", "g:audit:a"), "{}");
    ck_assert_str_eq(FORGET("3", "g", "g:audit:a", STREAM), "{a workers 1}");
    ck_assert_str_eq(FORGET("2", "g", STREAM), "{}");
    ck_assert_str_eq(FORGET("1", "g"), "{}");
    ck_assert_int_eq(server_command(server, "EXISTS " STREAM " g:audit:a"), 1);
    ck_assert_int_eq(strncmp(ask("HGET g %s", "a"), "audit=", 6), 0);
    MEMBER("audit", "1");
    nap_past();
    ck_assert_str_eq(
        run(EVB_SCRIPT_FORGET, "2", "g", "g:audit:a", "control", "60000", "60000", NULL),
        "{}"); /* not yet */
    ck_assert_str_eq(FORGET("2", "g", "g:audit:a"), "{a audit 1}");
    ck_assert_str_eq(ask("HGET g %s", "a"), "");
}
END_TEST

/* Those that are due: one call tells their streams, which the next one declares. How many went. */
static int forget_some(void)
{
    const char *word[300] = {NULL, "g"};
    size_t count = 2;
    char *due = strdup(FORGET("1", "g")), *rest, number[12];
    due[strcspn(due, "}")] = '\0';
    for (char *at = strtok_r(due + 1, " ", &rest); at; at = strtok_r(NULL, " ", &rest))
        if (strncmp(at, "g:", 2) == 0)
            word[count++] = at;
    snprintf(number, sizeof number, "%zu", count - 1);
    word[0] = number;
    word[count++] = "control", word[count++] = "0", word[count++] = "60000";
    run_words(EVB_SCRIPT_FORGET, word, count);
    free(due);
    int words = 1;
    for (const char *at = story; *at; at++)
        words += *at == ' ';
    return words / 3;
}

/* More than a reply has room for go with the next calls, also those of one channel. */
START_TEST(forgets_many)
{
    enum { CHANNELS = 300, GROUPS = 300 };
    int removed[3] = {0};
    for (int i = 0; i < CHANNELS; i++)
        server_command(server, "HSET g c%d workers=1", i);
    server_command(server, "EVAL %s 0",
                   "local t = {} for i = 1, 300 do t[i] = 'g' .. i .. '=1' end "
                   "redis.call('HSET', 'g', 'many', table.concat(t, ' '))");
    for (int call = 0; call < 3; call++)
        removed[call] = forget_some();
    ck_assert_int_eq(removed[0], 256);
    ck_assert_int_eq(removed[1], 256);
    ck_assert_int_eq(removed[2], CHANNELS + GROUPS - 512);
    ck_assert_int_eq(server_command(server, "HLEN g"), 1 + CHANNELS + GROUPS); /* (seen), (ended) */

    server_command(server, "HSET g %s 1", "(ended) workers:c0");
    ck_assert_str_eq(FORGET("1", "g"), "{}");
    ck_assert_int_eq(server_command(server, "HLEN g"), CHANNELS + GROUPS);
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("redis script");
    TCase *tests = tcase_create("redis script");
    suite_add_tcase(suite, tests);
    suite_set_timeout(tests, 30);
    tcase_add_checked_fixture(tests, setup, teardown);
    tcase_add_test(tests, digests);
    tcase_add_test(tests, sha1_agrees_with_redis);
    tcase_add_test(tests, words_are_bytes);
    tcase_add_test(tests, appends_once);
    tcase_add_test(tests, never_before_what_is_missing);
    tcase_add_test(tests, publishes_with_the_position);
    tcase_add_test(tests, one_is_refused);
    tcase_add_test(tests, a_refusal_is_told_again);
    tcase_add_test(tests, cannot_keep);
    tcase_add_loop_test(tests, lacks_a_right, 0, (int)EVB_COUNT(denied));
    tcase_add_test(tests, out_of_memory);
    tcase_add_loop_test(tests, index_of_types_follows_the_history, 0, 2);
    tcase_add_test(tests, fence_finds_what_the_state_missed);
    tcase_add_test(tests, goes_on_behind_what_is_there);
    tcase_add_test(tests, goes_on_behind_what_was_there);
    tcase_add_test(tests, no_position_twice);
    tcase_add_test(tests, tells_what_there_is);
    tcase_add_test(tests, fence_is_refused);
    tcase_add_loop_test(tests, reads, 0, (int)EVB_COUNT(pages));
    tcase_add_test(tests, reads_what_is_behind_a_hole);
    tcase_add_test(tests, reads_from_a_time);
    tcase_add_test(tests, reads_many);
    tcase_add_test(tests, reads_strange_things);
    tcase_add_test(tests, lease);
    tcase_add_test(tests, names_have_one_holder);
    tcase_add_test(tests, latest_of_each_channel);
    tcase_add_test(tests, missing_commands);

    tests = tcase_create("groups");
    tcase_add_checked_fixture(tests, setup, teardown);
    tcase_set_timeout(tests, 120);
    tcase_add_test(tests, groups_are_hidden);
    tcase_add_test(tests, announces);
    tcase_add_test(tests, tells_who_is_missing);
    tcase_add_test(tests, hands_out);
    tcase_add_test(tests, tells_whom_it_did_not_reach);
    tcase_add_test(tests, settles);
    tcase_add_test(tests, waking_a_reader_creates_no_key);
    tcase_add_loop_test(tests, a_removed_job_is_no_loss, 0, 2);
    tcase_add_test(tests, a_job_in_flight_is_removed_only_from_a_dead_member);
    tcase_add_test(tests, gives_back);
    tcase_add_test(tests, takes_over);
    tcase_add_test(tests, runs_alone_after_two_crashes);
    tcase_add_test(tests, takes_over_in_bulk_after_one_crash);
    tcase_add_test(tests, surviving_a_job_clears_it_of_crashes);
    tcase_add_test(tests, too_large_for_some);
    tcase_add_test(tests, finds_what_nobody_has);
    tcase_add_test(tests, forgets_who_has_no_members);
    tcase_add_test(tests, forgets_many);
    suite_add_tcase(suite, tests);
    return suite_run(suite, argc, argv);
}
