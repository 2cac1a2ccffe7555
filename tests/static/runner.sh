#!/usr/bin/env bash
# What tests/run.sh prints and counts, with scripts in place of test programs.
set -u
. tests/harness/check.sh
work=$(mktemp -d) || exit 1
trap 'rm -rf "$work"' EXIT
unset V

program() { # program NAME LINE...
    printf '%s\n' '#!/usr/bin/env bash' "${@:2}" >"$work/$1"
    chmod +x "$work/$1"
}

reports() { # reports STATUS PROGRAM...: the expected output, without times, is on standard input
    B=$work EVB_TEST_JOBS=1 tests/run.sh "${@:2}" >"$work/output" 2>&1
    local status=$?
    diff - <(sed -E 's/ +[0-9]+\.[0-9] s / /; s/after [0-9]+ s/after N s/; s/ +/ /g' "$work/output") &&
        { [ "$status" = "$1" ] || ! echo "exit status $status, not $1"; }
}

program passes 'echo "FAILED: expected noise"' 'echo "100%: Checks: 3, Failures: 0, Errors: 0"'
program fails 'echo "a.c:1:F:a:b:0: wrong"' 'echo "50%: Checks: 4, Failures: 1, Errors: 1"' 'exit 1'
program skips 'echo "SKIPPED: one: needs root"' 'echo "100%: Checks: 3, Failures: 0, Errors: 0"'
program skips_all 'echo "SKIPPED: all tests: needs curl"'
program script '. tests/harness/check.sh' "check outer $work/skips" 'skip two "needs curl"' summary
program crashes 'echo "1 passed, 0 failed"' 'exit 3'
program silent true
program hangs 'exec sleep 60'

check 'only the output of failures is printed' reports 1 passes fails <<'END'
ok passes 3 passed
FAIL fails 2 passed, 2 failed
== fails
a.c:1:F:a:b:0: wrong
50%: Checks: 4, Failures: 1, Errors: 1
== fails: exit status 1
failed: fails
5 passed, 2 failed, 0 skipped
END
V=1 check 'V=1 prints all output' reports 0 passes <<'END'
== passes
FAILED: expected noise
100%: Checks: 3, Failures: 0, Errors: 0
ok passes 3 passed
3 passed, 0 failed, 0 skipped
END
check 'skipped tests are named, and do not count as passed' reports 0 skips skips_all script <<'END'
ok skips 2 passed, 1 skipped
skip skips_all 0 passed, 1 skipped
ok script 1 passed, 2 skipped
skipped: skips: one: needs root
skipped: skips_all: all tests: needs curl
skipped: script: outer: one: needs root
skipped: script: two: needs curl
3 passed, 0 failed, 4 skipped
END
check 'a program that crashes or reports nothing has failed' reports 1 crashes silent <<'END'
FAIL crashes 1 passed, 1 failed
FAIL silent 0 passed, 1 failed
== crashes
1 passed, 0 failed
== crashes: exit status 3
== silent
== silent: exit status 0
failed: crashes silent
1 passed, 2 failed, 0 skipped
END
EVB_TEST_TIMEOUT=0.1 check 'a program that hangs is stopped' reports 1 hangs <<'END'
FAIL hangs 0 passed, 1 failed
== hangs

== hangs: stopped after N s
failed: hangs
0 passed, 1 failed, 0 skipped
END
summary
