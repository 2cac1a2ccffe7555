#!/usr/bin/env bash
# The programs of evbus_recipes(7) start before Redis and print what the page says, and two keep their promises across
# kill -9. B is the build folder; CC, CPPFLAGS, CFLAGS and LDFLAGS are those of the library.
set -u
B=${B:-build}
work=$(mktemp -d) || exit 1
trap 'exec 2>/dev/null; kill -9 $(jobs -p); wait; rm -rf "$work"' EXIT
unset "${!EVBUS_@}" "${!REDIS_@}" REDISCLI_AUTH
export EVBUS_REDIS_URL=unix://$work/redis
. tests/harness/check.sh
. tests/harness/markdown.sh
. tests/harness/servers.sh

redis() { redis-cli -s "$work/redis" "$@"; }

within() { # within COMMAND...: 30 s
    local end=$((SECONDS + 30))
    until "$@" >/dev/null 2>&1; do
        [ $SECONDS -lt $end ] || { echo "not within 30 s: $*" && "$@"; return; }
        sleep 0.05
    done
}

section() { awk -v heading="## $1" '/^## / { on = index($0, heading) == 1 } on' man/evbus_recipes.7.md; }

build() { # build NAME HEADING SED_SCRIPT [OPTION...]
    local packages
    packages="$(sed -n 's/^PKGS := //p' Makefile) sqlite3"
    fenced <(section "$2") c | sed "$3" >"$work/$1.c"
    # shellcheck disable=SC2046,SC2086
    ${CC:-cc} ${CPPFLAGS-} ${CFLAGS-} -pthread -Wall -Wextra -Werror -Iinclude "${@:4}" -o "$work/$1" "$work/$1.c" \
        "$B/libevbus.a" ${LDFLAGS-} $(pkg-config --cflags --libs $packages)
}

stored() { # stored TYPE SED_PATTERN: what its group matches, for each event in the history
    redis --raw xrange 'evbus:history:{0}' - + | sed -nE "/\"type\":\"$1\"/ s/.*$2.*/\\1/p"
}

# ---- a start without Redis ----

declare -A early_pids
declare -A headings=([worker]='A worker' [responder]=Load-balanced [loop]='A foreign' [prefork]='A prefork'
    [letters]='A dead-letter' [relay]='A transactional' [schedule]=Recurring)
# A program that gave up after a timeout would do so at once. The prefork workers get a free port each.
read -r first_port second_port < <(free_ports 2)
impatient="s/\\(evbus_sub_wait\\|evbus_wait_connected\\)(\\([a-z]*\\), [0-9]*)/\\1(\\2, 0)/
    s/evbus_close(bus, 10000)/evbus_close(bus, 40000)/; s/9460 + slot/slot ? $first_port : $second_port/"
line_buffered='/^int main/,/^{/ s/^{$/{ setvbuf(stdout, NULL, _IOLBF, 0);/'

start_early() { # start_early NAME COMMAND...
    EVBUS_LOG_STDERR=yes EVBUS_RECONNECT_BACKOFF_MAX=200ms EVBUS_GROUP_RETRY_DELAY=10ms \
        "${@:2}" >"$work/$1.out" 2>&1 &
    early_pids[$1]=$!
}

has_line() { grep -e "$2" "$work/$1.out" || ! cat "$work/$1.out"; } # has_line NAME PATTERN

supply_input() { # supply_input NAME: the commands after its program
    (
        # shellcheck disable=SC2317
        evbus() { "$B/evbus" "$@" --timeout 40s; }
        eval "$(fenced <(section "${headings[$1]}") sh)"
    )
}

printed() { # printed NAME [SED_SCRIPT]: the lines that the page shows; ... is any text
    local line
    while read -r line; do
        has_line "$1" "^${line//.../.*}\$" || return
    done < <(fenced <(section "${headings[$1]}") text | sed "${2-}")
}

has_group() { "$B/evbus" groups --json | grep -F "\"$1\""; }

has_events() { [ "$(stored "$1" '("type")' | wc -l)" = "$2" ]; } # has_events TYPE COUNT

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

for name in "${!headings[@]}"; do
    check "$name compiles" build "$name" "${headings[$name]}" "$impatient; $line_buffered" -std=c11
    start_early "$name" "$work/$name" "$work/early.db" tea rice
done
start_early work_queue "$B/work_queue" work
for name in "${!early_pids[@]}"; do
    check "$name logs the outage" within has_line "$name" 'warning.*redis'
done

redis-server --port 0 --unixsocket "$work/redis" --dir "$work" --save '' --appendonly no >"$work/redis.out" 2>&1 &
check 'a redis-server' within redis ping

for group in invoices prices resize letters reports workers; do
    check "the group $group is created when Redis starts" within has_group $group
done
check 'the prefork workers publish' within has_events worker.started 2
for name in "${!headings[@]}"; do
    check "$name gets its input" supply_input "$name"
    check "$name handles it" within printed "$name" '/^closed$/d'
done
check 'work_queue is ready' within has_line work_queue '^ready'
for name in "${!early_pids[@]}"; do
    [ "$name" = relay ] || kill "${early_pids[$name]}"
    wait "${early_pids[$name]}"
    check "$name exits with status 0" test $? = 0
done
check 'loop prints that it has closed' printed loop

check 'the outbox compiles' build orders 'A transactional outbox' '' -include "$work/steps.h"
check 'it is killed at every step' kill_at_every_step orders
check 'each committed row has one event, in order' one_event_for_each_row
check 'it compiles without publish.dedup' build unsafe 'A transactional outbox' /publish.dedup/d -include "$work/steps.h"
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
