#!/usr/bin/env bash
# Compares figures that the machine's load does not change with COUNTS, a file of "name value" lines:
#   PATH           instructions for one event on a path without I/O, under valgrind (count.c)
#   lua-floats     instructions for publishing 100 fractions in LuaJIT's interpreter (values/count.lua)
#   tool-text      instructions for an event with 16 KiB of text in `evbus history`
#   commands-KIND  commands that Redis runs for an event, listing or heartbeat (commands.c); no increase is allowed
#   bus-bytes      memory that opening a local bus allocates (count.c)
#   STORE-bytes    memory for an event with 128 bytes of data in the outbox or in a backlog (local.c)
#   library-bytes  size of the stripped shared library
# Called by `make bench-check`; by `make bench-baseline` with --renew, to write that file. B is the build folder, CC and
# CFLAGS built it.
set -euo pipefail
shopt -s inherit_errexit
B=${B:-build}
COUNTS=${COUNTS:-tests/bench/counts.txt}
allowed=3  # percent
events=100 # for count_marginal

# The C library chooses by the processor how it copies and compares: here always the same way.
export GLIBC_TUNABLES=glibc.cpu.hwcaps=-AVX512F,-AVX2,-AVX,-AVX_Fast_Unaligned_Load,-BMI2,-ERMS,-FSRM,-SSSE3,-SSE4_1,-SSE4_2

tmp=$(mktemp -d)
trap 'rm -rf "$tmp"' EXIT

built_by() { # what the numbers depend on besides the source
    local compiler
    compiler=$(echo __VERSION__ | "${CC:-cc}" -E -P - | tr -d '"')
    echo "compiler $compiler, $(getconf GNU_LIBC_VERSION), $(uname -m), ${CFLAGS:-}"
}

count() { # count PATH: instructions for one event
    local events sum
    events=$(valgrind -q --tool=callgrind --instr-atstart=no --callgrind-out-file="$tmp/out" "$B/bench/count" "$1" |
        sed -n 's/^events \([0-9]*\).*/\1/p')
    sum=$(sed -n 's/^totals: //p' "$tmp/out")
    echo $((sum / events))
}

instructions_of() { # instructions_of COMMAND...
    valgrind -q --tool=callgrind --callgrind-out-file="$tmp/out" "$@" >/dev/null
    sed -n 's/^totals: //p' "$tmp/out"
}

count_marginal() { # count_marginal NAME COMMAND...: its last argument will be a number of events. The start cancels out.
    local few many
    few=$(instructions_of "${@:2}" 1)
    many=$(instructions_of "${@:2}" $((1 + events)))
    echo "$1 $(((many - few) / events))"
}

count_with_redis() (
    redis-server --port 0 --unixsocket "$tmp/redis.sock" --dir "$tmp" --save '' >/dev/null &
    trap 'kill $!; wait' EXIT
    "$B/bench/commands" "$tmp/redis.sock"

    export EVBUS_REDIS_URL=unix://$tmp/redis.sock LD_LIBRARY_PATH=$B
    for ((i = 0; i <= events; i++)); do printf '"%16384s"\n' "$i"; done | "$B/evbus" pub --lines sample
    count_marginal tool-text "$B/evbus" history --type sample --limit
)

count_all() {
    local path paths instructions store
    paths=$("$B/bench/count")
    for path in $paths; do
        instructions=$(count "$path")
        echo "$path $instructions"
    done
    EVBUS_LIBRARY=$B/libevbus.so LUA_PATH='examples/lua/?.lua;;' \
        count_marginal lua-floats luajit -joff tests/bench/values/count.lua
    count_with_redis
    "$B/bench/count" memory
    for store in outbox backlog; do
        "$B/bench/local" store "$store" | awk -v store="$store" '{ printf "%s-bytes %d\n", store, $2 }'
    done
    strip -o "$tmp/stripped" "$B/libevbus.so"
    echo "library-bytes $(wc -c <"$tmp/stripped")"
}

if [ "${1-}" = --renew ]; then
    count_all >"$tmp/counts"
    { echo "# $(built_by)" && cat "$tmp/counts"; } >"$COUNTS"
    cat "$COUNTS"
    exit
fi

[ "$(head -n 1 "$COUNTS")" = "# $(built_by)" ] || {
    echo "$COUNTS is of another compiler, C library or machine, whose counts cannot be compared:"
    echo "  there:  $(head -n 1 "$COUNTS" | cut -c3-)"
    echo "  here:   $(built_by)"
    echo 'Run "make bench-baseline COUNTS=FILE" at the commit to compare with, then "make bench-check COUNTS=FILE" here.'
    exit 1
} >&2
count_all >"$tmp/counts"
awk -v allowed="$allowed" '
    BEGIN { printf "%-16s %10s %10s %8s\n", "count", "baseline", "now", "change" }
    /^#/ { next }
    NR == FNR { was[$1] = $2; next }
    !($1 in was) { printf "%-16s %10s %10d           not in the baseline: run \"make bench-baseline\"\n", $1, "-", $2; bad = 1; next }
    {
        change = ($2 / was[$1] - 1) * 100
        margin = $1 ~ /^commands-/ ? 0 : allowed
        word = change > margin ? "  WORSE" : change < -margin ? "  better: run \"make bench-baseline\"" : ""
        printf "%-16s %10d %10d %+7.1f%%%s\n", $1, was[$1], $2, change, word
        bad = bad || change > margin
        delete was[$1]
    }
    END {
        for (path in was) {
            printf "%-16s is no longer counted: run \"make bench-baseline\"\n", path
            bad = 1
        }
        if (bad)
            printf "More commands, over %d %% slower or larger, or not comparable.\nIf that is wanted, \"make bench-baseline\" makes it the baseline.\n", allowed
        exit bad
    }' "$COUNTS" "$tmp/counts"
