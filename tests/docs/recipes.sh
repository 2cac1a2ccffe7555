#!/usr/bin/env bash
# The programs of evbus_recipes(7) and evbus_cookbook(7) start before Redis and do what the pages say, two of them
# across kill -9. They and examples/*.c survive unexpected events, and SIGTERM under a backlog. B is the build folder; CC,
# CPPFLAGS, CFLAGS and LDFLAGS are those of the library.
set -u
B=${B:-build}
work=$(mktemp -d) || exit 1
trap 'exec 2>/dev/null; kill -9 $(jobs -p); wait; rm -rf "$work"' EXIT
unset "${!EVBUS_@}" "${!REDIS_@}" REDISCLI_AUTH
export EVBUS_REDIS_URL=unix://$work/redis
. tests/harness/check.sh
. tests/harness/markdown.sh
. tests/harness/servers.sh
export "${patient_settings[@]}"

evbus() { "$B/evbus" "$@" --timeout 40s; }

redis() { redis-cli -s "${EVBUS_REDIS_URL#unix://}" "$@"; }

within() { # within COMMAND...: 30 s
    local end=$((SECONDS + 30))
    until "$@" >/dev/null 2>&1; do
        [ $SECONDS -lt $end ] || { echo "not within 30 s: $*" && "$@"; return; }
        sleep 0.05
    done
}

section() { awk -v heading="$1" '/^##+ / { on = $0 ~ "^#+ " heading } on' man/evbus_{recipes,cookbook}.7.md; }

code() { fenced <(section "$1") c; } # code HEADING

program() { # program HEADING: an excerpt gets the headers and the main() that the page names
    local text main_from=Priorities
    text=$(code "$1")
    [[ $text != *'*start('* ]] || main_from=Description
    [[ $text == *'#include'* ]] || code Description | grep '^#include'
    echo "$text"
    [[ $text == *'int main('* ]] || code "$main_from" | sed -n '/^int main/,$p'
}

index_is_complete() {
    diff <(section Description | sed -nE 's/^- \[([^]]*)\].*/\1/p') \
        <(sed -n 's/^## //p' man/evbus_cookbook.7.md | sed '1d; $d')
}

compile() { # compile NAME SOURCE [OPTION...]
    local packages
    packages="$(sed -n 's/^PKGS := //p' Makefile) sqlite3 jansson"
    # shellcheck disable=SC2046,SC2086
    ${CC:-cc} ${CPPFLAGS-} ${CFLAGS-} -pthread -Wall -Wextra -Werror -Iinclude "${@:3}" -o "$work/$1" "$2" \
        -L"$B" -Wl,-rpath,"$(realpath "$B")" -levbus ${LDFLAGS-} $(pkg-config --cflags --libs $packages)
}

build() { # build NAME HEADING SED_SCRIPT [OPTION...]
    program "$2" | sed "$3" >"$work/$1.c"
    compile "$1" "$work/$1.c" "${@:4}"
}

stored() { # stored TYPE SED_PATTERN: what its group matches, for each event in the history
    redis --raw xrange 'evbus:history:{0}' - + | sed -nE "/\"type\":\"$1\"/ s/.*$2.*/\\1/p"
}

# ---- a start without Redis ----

declare -A early_pids
declare -A headings=([worker]='A worker' [responder]=Load-balanced [loop]='A foreign' [prefork]='A prefork'
    [letters]='A dead-letter' [relay]='A transactional' [schedule]=Recurring [stock]='The responder' [rate]='A rate'
    [slots]='A concurrency' [debounce]=Debouncing [expiry]=Expiring [priorities]=Priorities [batches]='Handling jobs'
    [cancel]=Cancelling)
# The scheduled event must not fall due, and hundreds of calls or commits must not take a minute.
declare -A edits=([debounce]='s/60000/&00/' [rate]='s/SLOT_MS 100/SLOT_MS 10/'
    [relay]='s/sqlite3_busy_timeout.*/& sqlite3_exec(db, "PRAGMA synchronous=OFF", 0, 0, 0);/')
# After printing, a job lasts while the file "hold" exists, and 100 ms longer if "slow" does. With the variable JOB_MS,
# it takes that long and then repeats its line after "end".
cat >"$work/pace.h" <<END
#include <evbus.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>
static __attribute__((unused)) int pace(int result)
{
    while (access("$work/hold", F_OK) == 0)
        poll(NULL, 0, 20);
    poll(NULL, 0, access("$work/slow", F_OK) == 0 ? 100 : 0);
    poll(NULL, 0, getenv("JOB_MS") ? atoi(getenv("JOB_MS")) : 0);
    return result;
}
#undef printf
#define printf(...) (pace(printf(__VA_ARGS__)), getenv("JOB_MS") ? printf("end " __VA_ARGS__) : 1)
#define await_jobs(queue, count) while (evbus_queue_stat(queue, "queued") < count) { poll(NULL, 0, 20); }
END
mkfifo "$work/input"
patient='s/, \(5000\|8000\|10000\))/, 40000)/'
# A program that gave up after a timeout would do so at once. The prefork workers get a free port each.
read -r first_port second_port < <(free_ports 2)
impatient="s/\\(evbus_sub_wait\\|evbus_wait_connected\\)(\\([a-z]*\\), [0-9]*)/\\1(\\2, 0)/
    $patient; s/9460 + slot/slot ? $first_port : $second_port/"
line_buffered='/^int main/,/^{/ s/^{$/{ setvbuf(stdout, NULL, _IOLBF, 0);/'

start_early() { # start_early NAME COMMAND...
    EVBUS_LOG_STDERR=yes EVBUS_RECONNECT_BACKOFF_MAX=200ms EVBUS_GROUP_RETRY_DELAY=10ms EVBUS_OUTBOX_AGE=1h \
        "${@:2}" <>"$work/input" >"$work/$1.out" 2>&1 &
    early_pids[$1]=$!
}

has_line() { grep -ae "$2" "$work/$1.out" || ! tail -n 20 "$work/$1.out"; } # has_line NAME PATTERN

supply_input() { # supply_input NAME: the commands after its program, except those that build and start it
    eval "$(fenced <(section "${headings[$1]}") sh | sed '/^cc /,/^\.\//d')"
}

printed() { # printed NAME [SED_SCRIPT]: the lines that the page shows; ... is any text
    local line
    while read -r line; do
        has_line "$1" "^${line//.../.*}\$" || return
    done < <(fenced <(section "${headings[$1]}") text | sed "${2-}")
}

has_group() { "$B/evbus" groups --json | grep -F "\"$1\""; }

has_events() { [ "$(stored "$1" '("type")' | wc -l)" = "$2" ]; } # has_events TYPE COUNT

shows() { "${@:2}" | grep -e "$1"; } # shows PATTERN COMMAND...

# ---- unexpected events, and SIGTERM under a backlog ----

declare -A types=([worker]=order.paid [responder]=price.get [loop]=image.added [letters]=order.paid.dead
    [schedule]=report.due [stock]=stock.query [rate]=api.call [slots]=export.csv [debounce]=doc.edited
    [expiry]=code.send [priorities]=mail.bulk [batches]=row.added [work_queue]=job [ask]=text.upper [failover]=demo.tick
    [async_worker]=order.packed [service]=config.changed [durable]=order.shipped
    [cancel]=book.render [cache_invalidation]=config.template.invalidated [task_scheduler]=task.created [queue_poll]=any.type)

publish_unexpected() { # publish_unexpected TYPE
    evbus pub "$1" && evbus pub "$1" '{}' && printf '\377"%%s\0\1' | evbus pub "$1" --bytes --file - &&
        redis publish "evbus:events:$1" 'not JSON'
}

has_no_null() { ! grep -aF '(null)' "$work/$1.out"; }

has_ended() { ! kill -0 "$1"; }

# Examples that end at once publish the same events to themselves before they close.
declare -A brief_types=([hello]=task.created [own_loop]=clock.tick [tracing]=order.paid
    [batch_analytics]=analytics.events.batch)
cat >"$work/unexpected.h" <<'END'
#include <evbus.h>
#include <stdlib.h>
static evbus *disturb(evbus *bus)
{
    evbus_event *binary = evbus_event_new(TYPE);
    if (evbus_publish(bus, TYPE, NULL) < 1 || evbus_publish(bus, TYPE, "{}") < 1 ||
        evbus_event_set_bytes(binary, "\377\"%s\0\1", 6) < 0 || evbus_publish_event(bus, binary, 0) < 1)
        abort();
    evbus_event_unref(binary);
    return bus;
}
#define evbus_flush(bus, ms) evbus_flush(bus, 40000)
#define evbus_close(bus, ms) evbus_close(disturb(bus), 40000)
#define evbus_close_async(bus, ...) evbus_close_async(disturb(bus), __VA_ARGS__)
END

runs_cleanly() { timeout 100 "${@:2}" >"$work/$1.out" && has_no_null "$1"; } # runs_cleanly NAME COMMAND...

# ---- failures are reported ----

fails_with() { # fails_with PATTERN COMMAND...: exit status 1 and that error message
    timeout -s KILL 30 "${@:2}" 2>"$work/error"
    [ $? = 1 ] && grep -qe "$1" "$work/error"
}

replay_saves_only_written_events() {
    fails_with 'standard output' "$B/replay" "$work/position" >/dev/full && [ ! -e "$work/position" ]
}

replay_fails_if_it_cannot_save() { fails_with missing/position "$B/replay" "$work/missing/position" >/dev/null; }

queue_poll_publishes_an_unterminated_line() {
    printf 'a 1\nb 2' | EVBUS_BUS_MODE=local-only "$B/queue_poll" | diff - <(printf 'a 1\nb 2\n')
}

queue_poll_skips_all_of_a_long_line() {
    printf 'a %8190stail 1\nb 2\n' x | EVBUS_BUS_MODE=local-only "$B/queue_poll" 2>"$work/error" |
        diff - <(echo 'b 2') &&
        grep 'too long' "$work/error"
}

# ---- the transactional outbox ----

# The process kills itself at step KILL_AT: before each SQL statement, and before and after each event and flush.
cat >"$work/steps.h" <<'END'
#include <evbus.h>
#include <signal.h>
#include <sqlite3.h>
#include <stdlib.h>
static int step(int result)
{
    static int steps;
    if (++steps == atoi(getenv("KILL_AT")))
        raise(SIGKILL);
    return result;
}
static int on_statement(unsigned kind, void *user, void *statement, void *sql)
{
    return (void)kind, (void)user, (void)statement, (void)sql, step(0);
}
#define sqlite3_busy_timeout(db, ms) \
    sqlite3_exec(db, "PRAGMA synchronous=OFF", 0, 0, 0), sqlite3_trace_v2(db, SQLITE_TRACE_STMT, on_statement, 0)
#define evbus_publish_event(...) (step(0), step(evbus_publish_event(__VA_ARGS__)))
#define evbus_flush(...) (step(0), step(evbus_flush(__VA_ARGS__)))
END

kill_at_every_step() { # kill_at_every_step PROGRAM: each killed run is followed by one that only relays
    local at status
    redis flushall && rm -f "$work/db"
    for ((at = 1; at < 100; at++)); do
        KILL_AT=$at timeout 60 "$work/$1" "$work/db" "tea's" rice
        status=$?
        [ $status = 137 ] || break
        KILL_AT=0 timeout 60 "$work/$1" "$work/db" || return
    done
    [ $status = 0 ] && [ $at -gt 15 ]
}

one_event_for_each_row() {
    diff <(stored order.placed '"data":\{"id":([0-9]+)') <(python3 -c '
import sqlite3, sys
for row in sqlite3.connect(sys.argv[1]).execute("SELECT id FROM orders ORDER BY id"):
    print(row[0])' "$work/db")
}

some_event_twice() { stored order.placed '"eventId":"([^"]+)' | sort | uniq -d | grep -q .; }

# ---- recurring events ----

start() { "$work/recurring" >>"$work/reports" & }

periods() { stored report.due '"eventId":"([0-9]+)'; }

has_periods() { [ "$(periods | wc -l)" -ge "$1" ]; }

# A busy machine may keep all processes from running for a period, so gaps alone prove nothing.
each_accepted_period_once() {
    local seen
    seen=$(periods | sort -n)
    redis --raw keys 'evbus:once:*report.due *' | cut -d ' ' -f 2 | sort -n | sed "/^${seen##*$'\n'}\$/q" |
        diff - <(echo "$seen")
}

all_handled() { ! grep -vxFf <(cut -d ' ' -f 4 "$work/reports") <<<"$1"; } # all_handled PERIODS

check 'the index lists every recipe' index_is_complete
for name in "${!headings[@]}"; do
    check "$name compiles" build "$name" "${headings[$name]}" "$impatient; $line_buffered; ${edits[$name]-}" \
        -std=c23 -include "$work/pace.h"
    start_early "$name" "$work/$name" "$work/early.db" tea rice
done
start_early failover "$B/failover" 100000
start_early queue_poll "$B/queue_poll"
start_early cache_invalidation "$B/cache_invalidation"
start_early task_scheduler "$B/task_scheduler" coordinator "$work/tasks"
start_early async_worker "$B/async_worker"
start_early work_queue "$B/work_queue" work
start_early ask env ASK_TIMEOUT_MS=40000 "$B/ask" serve
mkdir "$work/projection" "$work/pending" "$work/outbox"
start_early publisher "$B/publisher" "$work/outbox"
start_early service "$B/service"
start_early durable "$B/durable" "$work/projection"
start_early leader "$B/leader" "$work/pending"
for name in "${!early_pids[@]}"; do
    check "$name logs the outage" within has_line "$name" 'warning.*redis'
done

redis-server --port 0 --unixsocket "$work/redis" --dir "$work" --save '' --appendonly no >"$work/redis.out" 2>&1 &
check 'a redis-server' within redis ping

recipe_groups=(invoices prices resize letters reports workers api exports edits codes mail.urgent mail.bulk rows books
    parcels)
for group in "${recipe_groups[@]}"; do
    check "the group $group is created when Redis starts" within has_group "$group"
done
check 'the prefork workers publish' within has_events worker.started 2
for name in "${!headings[@]}"; do
    check "$name gets its input" supply_input "$name"
    check "$name handles it" within printed "$name" '/^closed$/d'
done
check 'work_queue is ready' within has_line work_queue '^ready'

check 'ask is ready' within has_line ask '^serving'
for type in "${types[@]}" job.dead book.cancel; do
    check "unexpected events of type $type" publish_unexpected "$type"
done
check 'ask still replies' shows HELLO env ASK_TIMEOUT_MS=40000 "$B/ask" hello
check 'work_queue gets them' within has_line work_queue '^given up {}'
check 'queue_poll gets them' within has_line queue_poll '^any.type {}'
check 'loop gets them' within has_line loop '^resizing {}'

unset 'types[stock]' # a plain subscription finishes its backlog before it closes
touch "$work/hold" "$work/slow"
for type in "${types[@]}"; do
    check "a backlog of $type" evbus pub "$type" '{"id":1,"item":1}' --attr slot=0 --count 1000
done
for name in "${!early_pids[@]}"; do
    [ "$name" = relay ] || check "$name is still running" kill "${early_pids[$name]}"
done 2>/dev/null
rm "$work/hold"
for name in "${!early_pids[@]}"; do
    within has_ended "${early_pids[$name]}" || kill -9 "${early_pids[$name]}"
    wait "${early_pids[$name]}"
    status=$?
    check "$name exits with status 0 (got $status)" test $status = 0
    check "$name prints no null pointer" has_no_null "$name"
    [ -z "${headings[$name]-}" ] || check "$name leaves its backlog" test "$(wc -l <"$work/$name.out")" -lt 200
done 2>/dev/null
check 'replay reads all these events' runs_cleanly replay "$B/replay"
for name in "${!brief_types[@]}"; do
    check "$name compiles" compile "$name" "examples/$name.c" -DTYPE="\"${brief_types[$name]}\"" -include "$work/unexpected.h"
    check "$name survives unexpected events" runs_cleanly "$name" "$work/$name"
done
for source in examples/*.c; do
    check "$source was tried" test -e "$work/$(basename "$source" .c).out"
done
check 'loop prints that it has closed' printed loop

for name in priorities batches; do
    check "$name fails if it cannot subscribe" fails_with 'option group' env EVBUS_BUS_MODE=local-only "$work/$name"
    check "$name reports a bad setting" fails_with OUTBOX_EVENTS env EVBUS_OUTBOX_EVENTS=x "$work/$name"
done
for behaviour in replay_saves_only_written_events replay_fails_if_it_cannot_save \
    queue_poll_publishes_an_unterminated_line queue_poll_skips_all_of_a_long_line; do
    check "${behaviour//_/ }" $behaviour
done

rm "$work/slow"
. tests/docs/recipes_quiet.sh
. tests/docs/recipes_load.sh

check 'the outbox compiles' build orders 'A transactional outbox' '' -include "$work/steps.h"
check 'it is killed at every step' kill_at_every_step orders
check 'each committed row has one event, in order' one_event_for_each_row
check 'it compiles without publish.dedup' build unsafe 'A transactional outbox' s/publish.dedup=7d// -include "$work/steps.h"
check 'that is killed at every step' kill_at_every_step unsafe
check 'and publishes duplicates' some_event_twice

check 'recurring events compile' build recurring 'Recurring events' 's/3600000LL/100LL/'
export EVBUS_GROUP_RECLAIM=1s
for round in 1 2 3; do
    pids=()
    for _ in 1 2 3; do
        start
        pids+=($!)
    done
    check "three processes run, round $round" within has_periods $(($(periods | wc -l) + 3))
    [ $round = 3 ] || { kill -9 "${pids[@]}" && wait "${pids[@]}"; } 2>/dev/null
done
check 'each period occurs once' within each_accepted_period_once
check 'each is handled' within all_handled "$(periods)"
summary
