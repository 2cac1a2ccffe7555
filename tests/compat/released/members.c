/* members.c - starts the processes of member.c and talks to them. */
#include "compat/released/members.h"
#include "harness/check.h"
#include "harness/until.h"
#include <stdarg.h>
#include <string.h>

static char folder[200];
static const char *release;

void members_locate(const char *program)
{
    const char *slash = strrchr(program, '/'), *underscore = strrchr(program, '_');
    release = underscore ? underscore + 1 : "";
    snprintf(folder, sizeof folder, "%.*sreleased/%s", slash ? (int)(slash + 1 - program) : 0,
             program, release);
}

bool release_is_at_least(const char *version)
{
    return strcmp(release, "first") != 0 && strverscmp(release, version) >= 0;
}

const char *tell(struct child *member, const char *format, ...)
{
    va_list args;
    va_start(args, format);
    vfprintf(member->to, format, args);
    va_end(args);
    fprintf(member->to, "\n");
    fflush(member->to);
    const char *answer = child_line(member);
    ck_assert_msg(answer && strncmp(answer, "error", 5) != 0, "%s: %s", format,
                  answer ? answer : "it is gone");
    return answer;
}

void member_start(struct child *member, const char *kind)
{
    char path[300];
    snprintf(path, sizeof path, "%s/member-%.*s", folder, (int)strcspn(kind, "+"), kind);
    child_start(member, (const char *const[]){path, NULL});
}

void finish(struct child *member)
{
    tell(member, "close");
    fclose(member->to);
    member->to = fopen("/dev/null", "we"); /* child_wait() closes it */
    ck_assert_int_eq(child_wait(member), 0);
}

static void add_marks(struct marks *marks, struct child *member, const char *tag, int count)
{
    int reordered = 0;
    long long fence = 0;
    const char *text = tell(member, "marks %s %d", tag, count);
    sscanf(text + count, " %d %lld", &reordered, &fence);
    marks->reordered += reordered;
    marks->fence = fence > marks->fence ? fence : marks->fence;
    for (int n = 0; n < count; n++)
        marks->came[n] += text[n] - '0';
}

struct marks await(struct child *one, struct child *other, const char *tag, int from, int to)
{
    struct marks marks;
    struct wait wait = wait_for(FAST_MS);
    do {
        memset(&marks, 0, sizeof marks);
        add_marks(&marks, one, tag, to);
        if (other)
            add_marks(&marks, other, tag, to);
        marks.least = marks.most = marks.came[from - 1];
        for (int n = from - 1; n < to; n++) {
            marks.least = marks.came[n] < marks.least ? marks.came[n] : marks.least;
            marks.most = marks.came[n] > marks.most ? marks.came[n] : marks.most;
        }
    } while (marks.least == 0 && wait_more(&wait));
    ck_assert_msg(marks.least > 0, "%s: some of %d..%d never came", tag, from, to);
    return marks;
}

void expect_once(struct child *one, struct child *other, const char *tag, int from, int to)
{
    struct marks marks = await(one, other, tag, from, to);
    ck_assert_msg(marks.most == 1, "%s: some of %d..%d came %d times", tag, from, to, marks.most);
}

int make_retries_due(struct server *server, const char *stream, int count)
{
    static const char script[] =
        "local ids = redis.call('ZRANGE', KEYS[1], 0, ARGV[1] - 1) "
        "for _, id in ipairs(ids) do redis.call('ZADD', KEYS[1], 1, id) end "
        "return #ids";
    return (int)server_command(server, "EVAL %s 1 evbus:retry:{0}:%s %d", script, stream, count);
}
