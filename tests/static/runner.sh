#!/usr/bin/env bash
# What tests/run.sh and tests/flaky.sh print and count, with scripts in place of test programs; what tests/pauses.py
# stops; what the make targets select; the number of CPUs.
set -u
. tests/harness/check.sh
. tests/harness/servers.sh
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
fails: a.c:1:F:a:b:0: wrong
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
check 'a name without a program is reported' reports 1 absent absent/one <<'END'
FAIL absent 0 passed, 1 failed
FAIL absent/one 0 passed, 1 failed
== absent
FAILED: no test program is named absent, or this target does not build it
== absent: exit status 1
== absent/one
FAILED: no test program is named absent, or this target does not build it
== absent/one: exit status 1
absent: FAILED: no test program is named absent, or this target does not build it
absent/one: FAILED: no test program is named absent, or this target does not build it
failed: absent absent/one
0 passed, 2 failed, 0 skipped
END
EVB_TEST_TIMEOUT=0.1 check 'a program that hangs is stopped' reports 1 hangs <<'END'
FAIL hangs 0 passed, 1 failed
== hangs

== hangs: stopped after N s
failed: hangs
0 passed, 1 failed, 0 skipped
END

# shellcheck disable=SC2016
program leaks 'echo "SUMMARY: AddressSanitizer: 1 byte(s) leaked" >"${ASAN_OPTIONS##*log_path=}.7"' 'echo "1 passed, 0 failed"'
CPPFLAGS=-fsanitize=address check "a sanitizer's report fails a program whose tests pass" reports 1 leaks passes <<'END'
FAIL leaks 1 passed, 1 failed
ok passes 3 passed
== leaks
1 passed, 0 failed

FAILED: a sanitizer reported an error in process 7
SUMMARY: AddressSanitizer: 1 byte(s) leaked
== leaks: exit status 1
leaks: FAILED: a sanitizer reported an error in process 7
failed: leaks
4 passed, 1 failed, 0 skipped
END

program ignores_child "$work/asserts" 'echo "1 passed, 0 failed"'
reports_assertion() {
    B=$work CPPFLAGS=-fsanitize=address tests/run.sh ignores_child | grep 'FAILED: a sanitizer reported'
}
if gcc -fsanitize=address -include assert.h -x c -o "$work/asserts" - <<<'int main(void) { assert(0); }'; then
    check 'a failed assertion in a child counts as a report' reports_assertion
else
    skip 'a failed assertion in a child counts as a report' 'needs gcc with its address sanitizer'
fi

# With this sleep(1), the limit passes when the script says so.
mkdir "$work/bin"
program bin/sleep "[ \$1 = 300 ] || exec /bin/sleep \$1" "until rm $work/limit; do /bin/sleep 0.05; done"
# shellcheck disable=SC2016
program slow '. tests/harness/check.sh' 'check one true' "touch $work/limit" \
    'while [ -e "$EVB_TEST_PROGRESS" ]; do sleep 0.05; done' 'check two true' summary
PATH=$work/bin:$PATH EVB_TEST_TIMEOUT=300 check 'a script that makes progress may exceed the limit' reports 0 slow <<'END'
ok slow 2 passed
2 passed, 0 failed, 0 skipped
END

program cases "printenv CK_RUN_CASE | grep -qx one && echo '1 passed, 0 failed'"
check 'NAME/CASE selects a case' reports 0 cases/one <<'END'
ok cases/one 1 passed
1 passed, 0 failed, 0 skipped
END

# shellcheck disable=SC2016
program functions '[ -z "$CK_RUN_CASE" ] || printf "Running suite(s):"' \
    'echo "100%: Checks: $(grep -cx /one <<<"$CK_RUN_CASE/$EVB_TEST_FUNCTION"), Failures: 0, Errors: 0"'
check 'NAME/FUNCTION selects a test, and an unknown name is reported' reports 1 functions/one functions/two <<'END'
ok functions/one 1 passed
FAIL functions/two 0 passed, 1 failed
== functions/two
FAILED: no case or test function is named two, or this target leaves it out
== functions/two: exit status 1
functions/two: FAILED: no case or test function is named two, or this target leaves it out
failed: functions/two
1 passed, 1 failed, 0 skipped
END

program sometimes "mkdir $work/once || exec echo '1 passed, 0 failed'" 'echo "a.c:1:F:a:b:0: wrong"' \
    'echo "a.c:1:F:a:b:1: wrong"' 'exit 1'
rates() {
    ! B=$work ROUNDS=4 LOAD=1 PAUSE=0.05 EVERY=0.2 tests/flaky.sh passes sometimes crashes >"$work/output" && diff - <(grep % "$work/output")
}
check 'flaky.sh prints the failure rate of each test' rates <<'END'
100 %  4 of 4  crashes
 25 %  1 of 4  sometimes:b
END

is_stopped() { grep -q '^State:.T' "/proc/$1/status"; }
is_running() { grep -q '^State:.[RSD]' "/proc/$1/status"; }
# It repeats its signal, which a pause cancels if it is still pending.
# shellcheck disable=SC2016
program family "$(declare -f is_stopped)" "mkfifo $work/pid" "(sleep 300 & echo \$! >$work/pid; wait) &" \
    "read -r grandchild <$work/pid" 'sleep 300 & stopped=$!' \
    'until is_stopped $stopped; do kill -STOP $stopped; sleep 0.01; done' "echo \$grandchild \$stopped >$work/pids" \
    "while [ -s $work/pids ]; do sleep 0.05; done" 'kill -KILL $grandchild $stopped' 'exit 7'
pauses() {
    local pauser grandchild stopped result status
    tests/pauses.py --pause 0.15 --every 0.3 "$work/family" &
    pauser=$!
    until_true test -s "$work/pids" && read -r grandchild stopped <"$work/pids" &&
        until_true is_running "$grandchild" && until_true is_stopped "$grandchild" &&
        until_true is_running "$grandchild" && until_true is_stopped "$grandchild" &&
        until_true is_running "$grandchild" && { is_stopped "$stopped" || ! echo 'a stopped process was resumed'; }
    result=$?
    rm -f "$work/pids"
    wait "$pauser"
    status=$?
    [ "$result" = 0 ] && { [ "$status" = 7 ] || ! echo "exit status $status, not 7"; }
}
check "pauses.py stops a grandchild, resumes no stopped process, and returns the command's status" pauses

program stays "trap 'sleep 0.3; touch $work/cleaned; exit' TERM" "touch $work/started" 'while :; do sleep 0.05; done'
terminates() {
    local runner status
    B=$work EVB_TEST_JOBS=1 tests/run.sh stays passes >"$work/output" 2>&1 &
    runner=$!
    until_true test -e "$work/started"
    kill "$runner"
    wait "$runner"
    status=$?
    ! grep . "$work/output" && ls "$work/cleaned" && [ "$status" = 130 ]
}
check 'a terminated run waits for its programs, and prints nothing' terminates

program stages 'set -eu' '. tests/harness/stages.sh' 'stage first ONLY tests/run.sh passes fails crashes' \
    'stage second - false' 'stage third - true' stages_summary
lists_failures() {
    ! B=$work EVB_TEST_JOBS=1 "$work/stages" >"$work/output" && diff - <(tail -n 11 "$work/output" | sed -E 's/^ *[0-9]+ s +//')
}
check 'stages continue after a failure, and end with the failures and the commands to rerun' lists_failures <<'END'
third
total
FAILED: first
  fails: a.c:1:F:a:b:0: wrong
  fails: 50%: Checks: 4, Failures: 1, Errors: 1
  fails: == fails: exit status 1
  crashes: 1 passed, 0 failed
  crashes: == crashes: exit status 3
  rerun: tests/run.sh passes fails crashes ONLY=crashes\ fails
FAILED: second
  rerun: false
END

program background 'set -eu' '. tests/harness/stages.sh' 'start_background_stage expr 0' 'stage first - true' \
    'finish_background_stage second' stages_summary
fails_in_background() {
    ! "$work/background" >"$work/output" && grep -qx 0 "$work/output" && grep -qx '  rerun: expr 0' "$work/output"
}
check 'a failed background stage prints its output, and fails the run' fails_in_background

release_runs() { STAGES=$1 tests/release.sh echo make 2>&1 | grep -oE '^make .*|no stage "\w+"'; }
check 'STAGES selects release checks' diff <(echo make check-hiredis NEWEST=all) <(release_runs check-hiredis)
check 'an unknown stage is refused before any runs' diff <(echo 'no stage "san"') <(release_runs 'abicheck san')
check 'a blank STAGES selects all' diff <(release_runs '') <(release_runs ' ')

plain_make() { env -u MAKEFLAGS -u ONLY make --no-print-directory B="$work/build" "$@"; }
lint_part() { plain_make --eval "lint-part: ; @echo '[\$(LINT)]'" "$@" lint-part; }
check 'make lint runs all linters, unless LINT selects some' diff <(printf '[]\n[style]\n') <(lint_part && lint_part LINT=style)

builds_and_selects() { # builds_and_selects TARGET: in a dry run, with an empty build folder
    plain_make -n "$1" ONLY=test_buf/some_case >"$work/output" 2>&1
    grep -qE -- '-o \S+/test_buf ' "$work/output" || ! echo 'It does not build the program.' || return
    grep -qE '\.sh test_buf/some_case$' "$work/output" || ! echo 'It does not run only that case.'
}
for target in check check-{only,flaky,realtime,variants,full-size,unsharded,servers,compat,beside} coverage; do
    check "make $target builds and runs what ONLY names" builds_and_selects "$target"
done

judges_server() { # judges_server STATUS PROGRAM: as check-servers does, for a server that is known to fail `fails`
    B=$work tests/run.sh "$2" | awk -v server=old -f tests/variants/servers/failures.awk <(echo 'old fails/b a reason') -
    [ $? = "$1" ]
}
check 'a known lack of a server is excused' judges_server 0 fails
check 'a program that crashes with a server is not' judges_server 1 crashes

servers_need_tests() { # The server is in place, so that nothing is downloaded.
    install -D "$work/silent" "$work/servers/redis-7.0/bin/redis-server" &&
        B=$work SERVERS=redis-7.0 tests/variants/servers.sh passes &&
        ! B=$work SERVERS=redis-7.0 tests/variants/servers.sh
}
check 'a run with other servers fails without tests' servers_need_tests

# With 1,000 of 12,000 ports, some would repeat by chance.
check 'no port is given out twice' diff <(echo 1000) <({ free_ports 500 && free_ports 500; } | tr ' ' '\n' | sort -u | wc -l)

cpus() { # cpus EXPECTED SHOWN CGROUP [FILE CONTENT]...: nproc(1) takes its result from OMP_NUM_THREADS
    local root expected=$1 shown=$2 found
    root=$(mktemp -d -p "$work") && mkdir -p "$root/proc/self" && echo "$3" >"$root/proc/self/cgroup" || return
    shift 3
    while [ $# -gt 0 ]; do
        install -D /dev/stdin "$root/sys/fs/cgroup/$1" <<<"$2" && shift 2 || return
    done
    found=$(OMP_NUM_THREADS=$shown pkgconfig/cpus.sh "$root")
    [ "$found" = "$expected" ] || ! echo "$found CPUs, not $expected"
}
check 'CPUs without a quota' cpus 6 6 0::/ cpu.max 'max 100000'
check 'CPUs have a cap' cpus 16 96 0::/
check 'a quota is rounded up' cpus 2 16 0::/ cpu.max '150000 100000'
check 'a quota above the CPUs' cpus 4 4 0::/ cpu.max '800000 100000'
check 'the quota of an ancestor' cpus 1 16 0::/a/b a/b/cpu.max '400000 100000' a/cpu.max '50000 100000'
check 'a quota in cgroup v1' cpus 3 16 4:cpu,cpuacct:/pod cpu/cpu.cfs_quota_us 300000 cpu/cpu.cfs_period_us 100000
check 'no quota in cgroup v1' cpus 8 8 4:cpu:/ cpu/cpu.cfs_quota_us -1 cpu/cpu.cfs_period_us 100000
summary
