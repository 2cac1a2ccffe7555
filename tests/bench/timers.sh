#!/usr/bin/env bash
# timers.sh KIND=SIZE... counts the instructions of a bus's periodic work (timers.c) at SIZE and at ten times SIZE, and
# fails if they grow more than fifteenfold. Called by `make bench-check`. B is the build folder.
set -euo pipefail
shopt -s inherit_errexit
B=${B:-build}
allowed=15

tmp=$(mktemp -d)
trap 'rm -rf "$tmp"' EXIT

# Left out: the timer of group_share.c, which fires every 200 ms of real time and so depends on the machine's load, and
# the search for timers after a step of the clock.
count() ( # count KIND SIZE
    redis-server --port 0 --unixsocket "$tmp/redis.sock" --dir "$tmp" --save '' >/dev/null &
    trap 'kill $!; wait' EXIT
    timeout --foreground 600 valgrind -q --tool=callgrind --instr-atstart=no --callgrind-out-file="$tmp/out" \
        --toggle-collect='evb_group_share_on_timer*' --toggle-collect=event_base_foreach_event --collect-atstart=yes \
        "$B/bench/timers" "$tmp/redis.sock" "$@"
    sed -n 's/^totals: //p' "$tmp/out"
)

row() { printf '%-16s %6s %12s %12s%s\n' "$@"; }

status=0
row timers size instructions 'at 10 times'
for item; do
    kind=${item%=*} size=${item#*=} verdict=
    small=$(count "$kind" "$size")
    large=$(count "$kind" $((10 * size)))
    if ((large > allowed * small)); then
        verdict="  WORSE: over $allowed times as many" status=1
    elif ((small == 0)); then
        verdict='  nothing was counted' status=1
    fi
    row "$kind" "$size" "$small" "$large" "$verdict"
done
exit $status
