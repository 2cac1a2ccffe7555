#!/usr/bin/env bash
# Repeats test programs beside CPU load and with pauses, and prints how often each test failed: B=build tests/flaky.sh NAME...
# Called by `make check-flaky`. The variables of run.sh apply, and runs of one program may overlap.
#
# ROUNDS  runs of each program (5)
# LOAD    busy loops beside them (one for each CPU)
# PAUSE   seconds for which all of their processes are stopped now and then (1.2; 0: never)
# EVERY   the longest time between two pauses, in seconds (3)
set -u
rounds=${ROUNDS:-5}
load=${LOAD:-$(pkgconfig/cpus.sh)}
[[ $rounds =~ ^[1-9][0-9]*$ && $load =~ ^[0-9]+$ ]] || {
    echo 'check-flaky: ROUNDS must be a positive number, and LOAD a number.' >&2
    exit 2
}
pause=${PAUSE:-1.2}
log=${B:-build}/flaky.log
loops=() runs=()
trap '[ ${#loops[@]} = 0 ] || kill "${loops[@]}"' EXIT

for ((i = 0; i < load; i++)); do
    while kill -0 $$ 2>/dev/null; do :; done &
    loops+=($!)
done
for ((i = 0; i < rounds; i++)); do
    runs+=("$@")
done
echo "$rounds runs of $# programs beside $load busy loops, with pauses of $pause s; the whole output is in $log"
tests/pauses.py --pause "$pause" --every "${EVERY:-3}" tests/run.sh "${runs[@]}" | tee "$log" | grep --line-buffered '^FAIL '
status=${PIPESTATUS[0]}

# Check prints FILE:LINE:F:CASE:TEST:INDEX: MESSAGE. A test counts once for each run of its program.
awk -v rounds="$rounds" '
    function fail(test) { if (!seen[test, run]++) failures[test]++; named = 1 }
    /^== [^ :]+$/ { program = $2; run++; named = 0 }
    /^[^ :]+:[0-9]+:[FE]:/ { split($0, field, ":"); fail(program ":" field[5]) }
    /^FAILED: / { fail(program ":" substr($0, 9)) }
    /^== [^ ]+: (exit status|stopped after) / && !named { fail(program) }
    END {
        for (test in failures)
            printf "%3d %%  %d of %d  %s\n", 100 * failures[test] / rounds, failures[test], rounds, test
    }' "$log" | sort -k1,1nr -k6
tail -n 1 "$log"
exit "$status"
