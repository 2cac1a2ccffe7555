/* test_store.c - the Redis inside test programs answers as a real one does: the same random commands to both. */
#include "fixtures/unit.h"
#include "harness/server.h"
#include "harness/suite.h"
#include "testing/store.h"
#include <ctype.h>
#include <hiredis/hiredis.h>

/*
 * %k: a key (each kind of data has its own letter in front, so that some commands meet the wrong one), %f a field,
 * %n a small number, %s a position in a stream, %c a consumer, %v a text. ~: times in the answer may differ a little;
 * =: the order in the answer does not count.
 */
static const char *const forms[] = {
    "SET k%k %v",
    "SET k%k %v PX 100000",
    "SET k%k %v NX",
    "SET k%k %v XX",
    "SET k%k %v KEEPTTL",
    "GET k%k",
    "GET h%k",
    "DEL k%k h%k",
    "EXISTS z%k",
    "TYPE x%k",
    "PEXPIRE h%k 0",
    "~PEXPIRE h%k 100000",
    "PERSIST h%k",
    "UNLINK k%k",
    "ZSCORE z%k %f",
    "=SCAN 0 MATCH z* COUNT 1000",
    "PUBSUB CHANNELS",
    "~PTTL h%k",
    "~TTL k%k",
    "HSET h%k %f %v",
    "HSET h%k %f %v %f %v",
    "HSET z%k %f %v",
    "HSET h%k %f",
    "HSETNX h%k %f %v",
    "HGET h%k %f",
    "HGET h%k",
    "HMGET h%k %f %f %f",
    "HDEL h%k %f %f",
    "HLEN h%k",
    "=HGETALL h%k",
    "=HSCAN h%k 0 COUNT 10",
    "=HSCAN h%k 0 MATCH [a-b]* COUNT 5",
    "=HSCAN h%k 0 MATCH ?",
    "=HSCAN h%k 0 MATCH [^a]",
    "=KEYS h*",
    "ZADD z%k %n %f",
    "ZADD z%k %n %f %n %f",
    "ZADD z%k NX %n %f",
    "ZADD z%k XX %n %f",
    "ZADD z%k word %f",
    "ZADD z%k %n",
    "ZCARD z%k",
    "ZCARD h%k",
    "ZRANGE z%k 0 -1",
    "ZRANGE z%k 0 -1 WITHSCORES",
    "ZRANGE z%k %n -%n REV",
    "ZRANGE z%k -%n %n",
    "ZRANGE z%k -inf (%n BYSCORE LIMIT %n 2 WITHSCORES",
    "ZRANGE z%k (%n +inf BYSCORE",
    "ZRANGE z%k +inf %n BYSCORE REV LIMIT 0 -1",
    "ZRANGE z%k %n %n BYSCORE",
    "ZRANGE l%k - + BYLEX",
    "ZRANGE l%k (%f [%f BYLEX",
    "ZRANGE l%k [%f + BYLEX LIMIT 0 1",
    "ZRANGE l%k + (%f BYLEX REV",
    "ZRANGE l%k + - BYLEX",
    "ZRANGE l%k %f + BYLEX",
    "ZADD l%k 0 %f 0 %f",
    "ZADD l%k 0 %f%f",
    "ZRANGE z%k 0 1 WORD",
    "ZREMRANGEBYSCORE z%k %n (%n",
    "ZREMRANGEBYSCORE z%k -inf %n",
    "XADD x%k %s e %v",
    "XADD x%k %s e %v",
    "XADD x%k %s e %v f %v",
    "XADD x%k %s e",
    "XADD x%k 99-* e %v",
    "XADD x%k NOMKSTREAM %s e %v",
    "XADD x%k MAXLEN = 8 %s e %v",
    "XLEN x%k",
    "XLEN k%k",
    "XRANGE x%k - +",
    "XRANGE x%k (%s + COUNT 2",
    "XRANGE x%k %s %s",
    "XRANGE x%k %n %n",
    "XREVRANGE x%k + - COUNT %n",
    "XREVRANGE x%k (%s -",
    "XRANGE x%k word +",
    "XDEL x%k %s",
    "XDEL x%k %s %s %s",
    "XTRIM x%k MAXLEN 9",
    "XTRIM x%k MINID = %s",
    "XTRIM x%k WORD 1",
    "XGROUP CREATE x%k g 0",
    "XGROUP CREATE x%k g $ MKSTREAM",
    "XGROUP CREATE x%k g %s",
    "XGROUP DESTROY x%k g",
    "XGROUP CREATECONSUMER x%k g %c",
    "XGROUP DELCONSUMER x%k g %c",
    "XREADGROUP GROUP g %c COUNT %n STREAMS x%k >",
    "XREADGROUP GROUP g %c COUNT 1 STREAMS x%k >",
    "XREADGROUP GROUP g %c COUNT 3 STREAMS x%k x%k > >",
    "XREADGROUP GROUP g %c STREAMS x%k 0",
    "XREADGROUP GROUP g %c NOACK STREAMS x%k >",
    "XREADGROUP GROUP g %c COUNT 2 STREAMS x%k %s",
    "XREADGROUP GROUP g %c STREAMS x%k",
    "XACK x%k g %s",
    "XACK x%k g %s %s",
    "XACK x%k h %s",
    "XPENDING x%k g",
    "~XPENDING x%k g - + 9",
    "~XPENDING x%k g %s + 2 %c",
    "~XPENDING x%k g IDLE 0 - + 9",
    "~XPENDING x%k g IDLE 90000 - + 9",
    "XCLAIM x%k g %c 0 %s",
    "XCLAIM x%k g %c 0 %s %s JUSTID",
    "XCLAIM x%k g %c 90000 %s",
    "XCLAIM x%k g %c 0 %s RETRYCOUNT 7",
    "XCLAIM x%k g %c 0 %s IDLE 1000 JUSTID",
    "XCLAIM x%k g %c 0 %s FORCE",
    "XINFO GROUPS x%k",
    "~XINFO CONSUMERS x%k g",
    "XINFO CONSUMERS x%k other",
    "XINFO GROUPS h%k",
    "PING",
    "PING %v",
    "PUBLISH %f %v",
    "PUBSUB NUMSUB",
    "PUBSUB NUMSUB %f %f",
    "SELECT 0",
    "WAIT 0 0",
    "ROLE",
    "EVAL",
    "EVALSHA 0123456789012345678901234567890123456789 0",
};

/* Of scripts: the text, and the words behind it. */
static const char *const scripts[][2] = {
    {"return {1, 2.9, -2.9, 'three', true, false, {4, nil, 5}, redis.status_reply('FINE')}", "0"},
    {"return redis.call('GET', KEYS[1])", "1 k%k"},
    {"return redis.pcall('GET', KEYS[1])", "1 h%k"},
    {"return redis.call('HGETALL', 'no such key')", "0"},
    {"return {KEYS[1], ARGV[1], ARGV[2], #KEYS, #ARGV}", "1 a b c"},
    {"return redis.error_reply('MINE it is')", "0"},
    {"return redis.call('SET', KEYS[1], 12.5)", "1 k%k"},
    {"return redis.call('ZADD', KEYS[1], 3, 'three', 1e15, 'much')", "1 z%k"},
    {"return redis.call('ZRANGE', KEYS[1], 0, -1, 'WITHSCORES')", "1 z%k"},
    {"return redis.call('XREADGROUP', 'GROUP', 'g', 'c1', 'BLOCK', 0, 'STREAMS', KEYS[1], '>')",
     "1 x%k"},
    {"return {redis.sha1hex(''), type(redis.call('PING')), redis.call('PING').ok, "
     "tostring(redis.call('GET', 'none'))}",
     "0"},
    {"return redis.call('GET', KEYS[1])", "9 k%k"},
    {"return {string.format('%.0f', 1e15), table.concat({1, 2}, ','), math.floor(2.5), "
     "tonumber('0x10')}",
     "0"},
};

enum { WORDS = 24, WORD = 160, COMMANDS = 40000 };

struct line {
    char word[WORDS][WORD];
    const char *words[WORDS];
    size_t lengths[WORDS];
    int count;
};

static uint32_t dice;
static redisContext *real;
static struct evb_store *inside;

static int below(int most)
{
    return (int)(roll(&dice) % (uint32_t)most);
}

static void add_value(char *out, char kind)
{
    static const char *const texts[] = {"", "one", "two words", "\xc3\xbc", "12", "\r\n$5"};
    char text[32];
    if (kind == 'v')
        snprintf(text, sizeof text, "%s", texts[below(6)]);
    else if (kind == 's')
        snprintf(text, sizeof text, below(4) ? "%d-%d" : "%d", 1 + below(40), below(4));
    else
        snprintf(text, sizeof text,
                 kind == 'f'   ? "%c"
                 : kind == 'c' ? "c%d"
                               : "%d",
                 kind == 'f' ? 'a' + below(5) : below(kind == 'k' ? 2 : 5));
    strcat(out, text);
}

/* The words of a form, with random values. */
static void fill(struct line *line, const char *form)
{
    while (*form) {
        char *word = line->word[line->count];
        word[0] = '\0';
        while (*form && *form != ' ') {
            if (*form == '%') {
                add_value(word, form[1]);
                form += 2;
            } else {
                strncat(word, form++, 1);
            }
        }
        form += *form == ' ';
        line->words[line->count] = word;
        line->lengths[line->count++] = strlen(word);
    }
}

static void add_text(struct line *line, const char *text)
{
    snprintf(line->word[line->count], WORD, "%s", text);
    line->words[line->count] = line->word[line->count];
    line->lengths[line->count] = strlen(text);
    line->count++;
}

static redisReply *ask_inside(const struct line *line)
{
    struct evb_said answer;
    void *reply = NULL;
    ck_assert(evb_store_ask(inside, 1, line->words, line->lengths, (size_t)line->count, &answer));
    ck_assert_ptr_nonnull(answer.bytes);
    redisReader *reader = redisReaderCreate();
    ck_assert_int_eq(redisReaderFeed(reader, answer.bytes, answer.length), REDIS_OK);
    ck_assert_int_eq(redisReaderGetReply(reader, &reply), REDIS_OK);
    redisReaderFree(reader);
    ck_assert_ptr_nonnull(reply);
    return reply;
}

static int by_text(const void *a, const void *b)
{
    const redisReply *const *left = a, *const *right = b;
    return (*left)->str && (*right)->str ? strcmp((*left)->str, (*right)->str) : 0;
}

static time_t started; /* no two idle times can differ by more than the test has taken */

/* Of errors their code; of those with the code ERR, too, Redis's words are its own. */
static bool same(redisReply *one, redisReply *other, char how)
{
    if (one->type != other->type || one->elements != other->elements)
        return false;
    if (one->type == REDIS_REPLY_INTEGER)
        return one->integer == other->integer ||
               (how == '~' &&
                llabs(one->integer - other->integer) < (time(NULL) - started + 5) * 1000);
    if (one->type == REDIS_REPLY_ERROR)
        return strcspn(one->str, " ") == strcspn(other->str, " ") &&
               memcmp(one->str, other->str, strcspn(one->str, " ")) == 0;
    if (how == '=' && one->elements > 0) {
        qsort(one->element, one->elements, sizeof *one->element, by_text);
        qsort(other->element, other->elements, sizeof *one->element, by_text);
    }
    for (size_t i = 0; i < one->elements; i++)
        if (!same(one->element[i], other->element[i], how))
            return false;
    return one->len == other->len && (one->len == 0 || memcmp(one->str, other->str, one->len) == 0);
}

static void print(const redisReply *reply, char *out, size_t room)
{
    size_t at = strlen(out);
    if (reply->type == REDIS_REPLY_INTEGER)
        snprintf(out + at, room - at, "%lld ", reply->integer);
    else if (reply->type != REDIS_REPLY_ARRAY)
        snprintf(out + at, room - at, "%s ", reply->str ? reply->str : "nil");
    for (size_t i = 0; i < reply->elements; i++) {
        strncat(out, i ? "" : "[", room - strlen(out) - 1);
        print(reply->element[i], out, room);
    }
    if (reply->type == REDIS_REPLY_ARRAY)
        strncat(out, reply->elements ? "] " : "[] ", room - strlen(out) - 1);
}

static void compare(const struct line *line, char how, int number)
{
    redisReply *theirs =
        redisCommandArgv(real, line->count, (const char **)line->words, line->lengths);
    redisReply *ours = ask_inside(line);
    ck_assert_msg(theirs != NULL, "redis-server: %s", real->errstr);
    if (!same(theirs, ours, how)) {
        char text[3][2000] = {"", "", ""};
        for (int i = 0; i < line->count; i++)
            snprintf(text[0] + strlen(text[0]), sizeof text[0] - strlen(text[0]), "%s ",
                     line->words[i]);
        print(theirs, text[1], sizeof text[1]);
        print(ours, text[2], sizeof text[2]);
        ck_abort_msg("command %d: %s\nredis-server: %s\ninside:       %s", number, text[0], text[1],
                     text[2]);
    }
    freeReplyObject(theirs);
    freeReplyObject(ours);
}

static int64_t now_us(void *user)
{
    struct timespec now;
    (void)user;
    clock_gettime(CLOCK_REALTIME, &now);
    return (int64_t)now.tv_sec * 1000000 + now.tv_nsec / 1000;
}

static void send_nothing(unsigned client, const char *bytes, size_t length, void *user)
{
    (void)client, (void)bytes, (void)length, (void)user;
}

/* Collections that need several pages, and three levels of list.lua. ARGV[1] is the seed. */
static void compare_large_collections(void)
{
    static const char script[] =
        "local seed, out, cursor, call = ARGV[1] + 1, {}, '0', redis.call "
        "local function roll() seed = seed * 16807 % 2147483647 return seed % 9000 + 1 end "
        "for i = 1, 6000 do call('ZADD', 'Z', roll(), roll()) call('HSET', 'H', roll(), i) end "
        "for i = 1, 300 do local at = roll() "
        "  out[i] = {call('ZREMRANGEBYSCORE', 'Z', at, at + i), call('ZADD', 'Z', roll(), at), "
        "    call('ZRANGE', 'Z', at % 500, at % 500 + 3), call('HDEL', 'H', at)} end "
        "repeat local page = call('HSCAN', 'H', cursor, 'COUNT', 50) cursor = page[1] "
        "  for i = 1, #page[2], 2 do "
        "    if page[2][i + 1] % 2 == 0 then call('HDEL', 'H', page[2][i]) end end "
        "until cursor == '0' "
        "return {out, call('HLEN', 'H'), call('ZRANGE', 'Z', 0, -1, 'WITHSCORES')}";
    static struct line line;
    fill(&line, "EVAL script 0 %n%n%n%n%n%n");
    line.words[1] = script;
    line.lengths[1] = strlen(script);
    compare(&line, ' ', -1);
}

START_TEST(answers_as_redis_does)
{
    started = time(NULL);
    struct server *server = server_start("");
    char *about = server_text(server, "INFO server");
    bool comparable = strstr(about, "redis_version:7.0.") != NULL;
    free(about);
    if (!comparable) {
        suite_skip("libevbus-test replies like Redis 7.0, and redis-server is another version");
        server_free(server);
        return;
    }
    struct evb_store_hooks hooks = {.now_us = now_us, .send = send_nothing};
    inside = evb_store_new(&hooks);
    real = redisConnectUnix(server->socket);
    ck_assert_ptr_nonnull(inside);
    ck_assert_int_eq(real->err, 0);
    dice = suite_seed("commands");
    for (int i = 0; i < suite_scaled(COMMANDS); i++) {
        static struct line line;
        int n = below((int)(EVB_COUNT(forms) + EVB_COUNT(scripts))) - (int)EVB_COUNT(scripts);
        const char *form = n < 0 ? scripts[-1 - n][1] : forms[n];
        char how = n >= 0 && !isalpha((unsigned char)form[0]) ? form[0] : ' ';
        line.count = 0;
        if (n < 0) {
            add_text(&line, "EVAL");
            add_text(&line, scripts[-1 - n][0]);
        }
        fill(&line, form + (how != ' '));
        compare(&line, how, i);
    }
    compare_large_collections();
    redisFree(real);
    evb_store_free(inside);
    server_free(server);
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("the Redis inside tests");
    suite_add(suite, "answers", answers_as_redis_does, 120);
    return suite_run(suite, argc, argv);
}
