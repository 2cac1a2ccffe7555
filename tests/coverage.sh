#!/usr/bin/env bash
# coverage.sh NAME...: runs these test programs, and prints the line coverage of each folder of lib/ and of all of it.
# B is a build with --coverage; B/lines.txt gets the sources with their counts. Called by `make coverage`.
set -uo pipefail

find "$B" -name '*.gcda' -delete
tests/run.sh "$@"
status=$?
# gcov has a remark on each file that never ran.
find "$B/lib" -name '*.gcno' -exec gcov --stdout {} + >"$B/lines.txt" 2>"$B/gcov.log" || { cat "$B/gcov.log" && exit 1; }

# A header's line appears once for each file that uses it.
awk -F: '
    $3 == "Source" && $2 == 0 { file = $4; next }
    file ~ /^lib\// && $1 ~ /^ *(#####|[0-9]+\*?)$/ { ran[file, $2 + 0] += $1 !~ /#/ }
    function count(name, line) { lines[name]++; covered[name] += ran[line] > 0 }
    END {
        for (line in ran) {
            folder = line
            sub(/[^\/]*$/, "", folder)
            count(folder, line)
            count("total", line)
        }
        for (name in lines)
            printf "%-26s %5.1f%%  %6d of %6d lines\n", name, 100 * covered[name] / lines[name], covered[name], lines[name]
    }' "$B/lines.txt" | sort
echo "$B/lines.txt marks the lines that did not run with #####."
exit "$status"
