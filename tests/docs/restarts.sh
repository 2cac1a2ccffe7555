#!/usr/bin/env bash
# examples/worker.c and examples/async_worker.c are restarted twenty times under a backlog, and neither lose nor repeat a
# job. In every fourth round, the jobs are slow. B is the build folder; CC, CPPFLAGS, CFLAGS and LDFLAGS are those of the
# library.
set -u
B=${B:-build}
work=$(mktemp -d) || exit 1
trap 'exec 2>/dev/null; kill -9 $(jobs -p); wait; rm -rf "$work"' EXIT
unset "${!EVBUS_@}" "${!REDIS_@}" REDISCLI_AUTH
export EVBUS_REDIS_URL=unix://$work/redis EVBUS_WORKERS=4
. tests/harness/check.sh
. tests/harness/servers.sh
export "${patient_settings[@]}"
rounds=20 jobs_per_round=50

# A job prints "began", and lasts 10 ms. With the variable SLOW, a thread's job lasts until closing has timed out, and an
# asynchronous one 400 ms: that worker begins to close only when its jobs have finished.
cat >"$work/pace.h" <<'END'
#include <evbus.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
_Atomic int has_timed_out;
int close_early(evbus *bus)
{
    int rc;
    do
        rc = evbus_close(bus, getenv("SLOW") ? 100 : 40000);
    while (rc < 0 && !strstr(evbus_last_error(), "waiting for a handler"));
    has_timed_out = rc < 0;
    return rc;
}
void pace(void)
{
    puts("began");
    do
        poll(NULL, 0, 10);
    while (getenv("SLOW") && !has_timed_out);
}
#define WORK_MS (getenv("SLOW") ? 400 : 10)
END
edits='s/evbus_close(bus, 8000)/close_early(bus)/; s/printf("invoice/pace(); &/
    s/8000/40000/; /^enum { WORK_MS/d; s/running++;/& puts("began");/'

compile() { # compile NAME
    # shellcheck disable=SC2046,SC2086
    sed "$edits" "examples/$1.c" | ${CC:-cc} ${CPPFLAGS-} ${CFLAGS-} -pthread -Iinclude -include "$work/pace.h" \
        -o "$work/$1" -x c - -L"$B" -Wl,-rpath,"$(realpath "$B")" -levbus ${LDFLAGS-} $(pkg-config --cflags --libs libevent)
}

evbus() { "$B/evbus" "$@" --timeout 40s; }

within() { # within COMMAND...: 30 s
    local end=$((SECONDS + 30))
    until "$@" >/dev/null 2>&1; do
        [ $SECONDS -lt $end ] || { echo "not within 30 s: $*" && "$@"; return; }
        sleep 0.05
    done
}

run_until() { # run_until NAME ROUND COMMAND...: then SIGTERM must end it with status 0
    local pid status=0
    timeout --foreground -s KILL 100 "$work/$1" >"$work/$1.$2.out" 2>>"$work/$1.err" &
    pid=$!
    within "${@:3}" || status=1
    kill $pid && wait $pid && return $status
}

has_group() { evbus groups --json | grep "\"type\":\"$1\".*${2-}"; } # has_group TYPE [PATTERN]

restart() { # restart NAME TYPE ROUND
    (($3 % 4)) || local -x SLOW=1
    seq -f '{"id":%g}' $(($3 * jobs_per_round - jobs_per_round + 1)) $(($3 * jobs_per_round)) | evbus pub -l "$2" &&
        run_until "$1" "$3" grep began "$work/$1.$3.out" && has_group "$2" '"in_hand":0,"again"'
}

counts() { diff <(grep -c "$2") <(echo "$1"); } # counts NUMBER PATTERN: in standard input

check_restarts() { # check_restarts NAME TYPE FOLLOW_UP
    local round total=$((rounds * jobs_per_round))
    check 'Redis is empty' within redis-cli -s "$work/redis" flushall
    check "$1 compiles" compile "$1"
    check "$1 joins its group" run_until "$1" 0 has_group "$2"
    for ((round = 1; round <= rounds; round++)); do
        check "$1 leaves no job in flight, round $round" restart "$1" "$2" $round
    done
    check "$1 finishes the backlog" run_until "$1" last has_group "$2" '"waiting":0,"in_hand":0'
    check "$1 starts each job once" counts $total began < <(cat "$work/$1".*.out)
    check "$1 finishes each job once" diff <(sed -n 's/.* for order //p' "$work/$1".*.out | sort -n) <(seq $total)
    check "$1 publishes each follow-up" counts $total "\"type\":\"$3\"" \
        < <(redis-cli -s "$work/redis" --raw xrange 'evbus:history:{0}' - +)
}

redis-server --port 0 --unixsocket "$work/redis" --dir "$work" --save '' --appendonly no >"$work/redis.out" 2>&1 &
check_restarts worker order.paid invoice.sent
check 'worker prints each timeout' counts $((rounds / 4)) 'still closing' <"$work/worker.err"
check_restarts async_worker order.packed parcel.booked
summary
