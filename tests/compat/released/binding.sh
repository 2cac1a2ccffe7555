#!/usr/bin/env bash
# Runs a release's own tests of one binding with the library in B. Called through a link, whose name selects the run:
#   binding_LANGUAGE_RELEASE   with the binding and the headers of that release
#   programs_LANGUAGE_RELEASE  with those of this tree; also runs the program of the release's README
# exceptions.txt lists the tests that need an upgrade step.
# EVB_TEST_CHANGED_ONLY=yes leaves out the released tests that this tree has unchanged, because check-languages runs them.
set -u
. tests/harness/check.sh
B=$(realpath "${B:-build}")
IFS=_ read -r kind language release <<<"${0##*/}"
exceptions=tests/compat/released/exceptions.txt
released=$B/released/$release
work=$released/$kind/$language
package=$work/examples/$language
[ "$kind" = binding ] && source=$released || source=$PWD

unset "${!EVBUS_@}" "${!REDIS_@}" PYTHONPATH
export PKG_CONFIG_PATH=$work LD_LIBRARY_PATH=$B EVBUS_LIBRARY=$B/libevbus.so.0

# Each language sets:
#   tests    the test files in its package, as a glob
#   failure  matches the line that reports a failed test, and captures the name
#   end      matches a line that only a complete run prints
#   run      runs the tests in the package
#   run_one  then runs one test again; takes its name, and has the settings in the environment
#   singles  optional: a glob of the test files on which no other depends
# What compares a package with the sources and version of its own tree, or imports Node's private modules, is left out.
singles=
case $language in
cpp)
    tests=test.cpp failure='^TEST CASE: +(.*)' end='^\[doctest\] test cases: +[1-9]'
    run() {
        "${CXX:-c++}" -std=c++17 -I. -I"$source/include" test.cpp -L"$B" -levbus -pthread -o test && ./test
    }
    run_one() { ./test --test-case="${1//,/\\,}"; }
    ;;
go)
    tests='*_test.go' failure='^--- FAIL: ([^ ]+).*' end='^(PASS|FAIL)$'
    GOCACHE=$(go env GOCACHE) # the README's program runs in another home
    export GOCACHE GOFLAGS='' GOPROXY=off
    run() { go test -c -o test . && ./test; }
    run_one() { ./test -test.run "^$1\$"; }
    ;;
lua)
    tests=spec failure='^not ok [0-9]+ - (.*)' end='^1\.\.[1-9]'
    run() { busted --lua=luajit --lpath='./?.lua' --output=TAP "$@"; }
    run_one() { run --filter="${1//[^[:alnum:]]/.}"; }
    ;;
node)
    tests=test failure='^ *not ok [0-9]+ - (.*)' end='^# tests [1-9]' singles='test/*.test.js'
    # A listed test that fails leaves its bus open, which would keep the process alive.
    last_test="import { test as last } from 'node:test';
        last('the process ends', () => void globalThis.setTimeout(process.exit, 3000).unref());"
    run() { # the timeout also applies to each file as a whole
        sed -i "s/^test('version, functions/test.skip('version, functions/; /native\.js';$/d" \
            test/local.test.js && remove_unchanged && echo "$last_test" | tee -a test/*.test.js >/dev/null &&
            echo '{"type": "module"}' >test/package.json &&
            npm install --no-save --no-package-lock --no-audit --no-fund --loglevel=error &&
            node --test --test-reporter=tap --test-timeout=120000 test/*.test.js
    }
    run_one() {
        local file
        file=$(grep -F -A4 -- " - $1" "$work/log" | grep -om1 'test/[^:]*\.test\.js')
        node --test --test-reporter=tap --test-timeout=120000 --test-name-pattern='^the process ends$' \
            --test-name-pattern="^$(printf %s "$1" | sed 's/[][().*+?^$|{}\\]/\\&/g')\$" "$file"
    }
    ;;
python)
    tests=tests failure='^[A-Z]+: (\w+) \(.*' end='^Ran [1-9]' singles='tests/test_*.py'
    export PIP_NO_INDEX=1 PIP_DISABLE_PIP_VERSION_CHECK=1
    run() {
        # This test counts threads, and the first publish call now starts the one for SIGTERM.
        sed -i 's/subscribe, "starts.the.shared.threads", print)$/&; bus.publish("starts.the.sigterm.thread")/' tests/test_churn.py || return
        rm tests/test_header.py && sed -i 's/def test_every_option_of_the_library_is_a_keyword/def left_out/' tests/*.py &&
            remove_unchanged && PYTHONPATH=$PWD python3 -m unittest discover -s tests
    }
    run_one() { PYTHONPATH=$PWD python3 -m unittest discover -s tests -k "*.$1"; }
    ;;
rust)
    tests=evbus/tests failure='^test (.*) \.\.\. FAILED$' end='^test result: .* [1-9][0-9]* passed'
    [ ! -d ~/.rustup ] || export RUSTUP_HOME=${RUSTUP_HOME:-~/.rustup}
    run() { CARGO_TARGET_DIR=$work/target cargo test --locked --test bus "$@"; }
    run_one() { run -- --exact "$1"; }
    ;;
esac

assemble() { # the package of $source, with the tests of the release and the documents that they read
    # shellcheck disable=SC2086
    rm -rf "$work/examples" && mkdir -p "$work/examples" && ln -sfn "$source/include" "$work/include" &&
        cp -a "$source/examples/$language" "$package" && (cd "$package" && rm -rf $tests) &&
        (cd "$released/examples/$language" && cp -a --parents $tests ./*.md "$package") &&
        printf 'Name: evbus\nDescription: evbus\nVersion: 0\nCflags: -I%s\nLibs: -L%s -levbus\n' \
            "$source/include" "$B" >"$work/evbus.pc"
}

changed_files() { # the release's test files that differ from this tree's, except one that is left out anyway
    # shellcheck disable=SC2086
    (cd "$released/examples/$language" && find $tests -type f ! -name test_header.py) | while read -r file; do
        cmp -s "$released/examples/$language/$file" "examples/$language/$file" || echo "$file"
    done
}

remove_unchanged() { # in the package; nothing if a file that others use has changed
    local file
    [ -n "${EVB_TEST_CHANGED_ONLY-}" ] || return 0
    for file in $changed; do
        # shellcheck disable=SC2053
        [[ $file == $singles ]] || return 0
    done
    for file in $singles; do
        grep -qxF "$file" <<<"$changed" || rm "$file"
    done
}

listed() { # the entries for this run, as NAME|STEP
    sed -nE "s/^(both|$kind) +$language +(.*) \\| /\\2|/p" "$exceptions"
}

run_tests() {
    local status failures must_fail problems
    (cd "$package" && run) >"$work/log" 2>&1
    status=$?
    failures=$(sed -nE "s/$failure/\\1/p" "$work/log")
    must_fail=$(listed | cut -d'|' -f1)
    problems=$(
        grep -qE "$end" "$work/log" || echo 'The tests did not run to their end.'
        [ "$status" = 0 ] || [ -n "$failures" ] || echo "The tests ended with status $status."
        grep -vxFe "$must_fail" -e '' <<<"$failures" | sed 's/^/Failed: /'
        grep -vxFe "$failures" -e '' <<<"$must_fail" | sed "s|^|Listed in $exceptions, but did not fail: |"
    )
    if [ -n "$problems" ]; then
        cat "$work/log"
        echo "$problems"
        return 1
    fi
}

step_is_documented() { # STEP: in the changelog's entries since the release
    sed "/^## \[$release\]/q" CHANGELOG.md | tr -s ' \n' ' ' | grep -qF -- "$1"
}

passes_with() { # passes_with NAME SETTINGS
    local setting key variables=()
    for setting in $2; do
        key=${setting%%=*} key=${key^^}
        variables+=("EVBUS_${key//./_}=${setting#*=}")
    done
    (cd "$package" && export "${variables[@]}" && run_one "$1") >"$work/step.log" 2>&1 </dev/null &&
        grep -qE "$end" "$work/step.log" && return
    cat "$work/step.log"
    return 1
}

check_steps() {
    local name step setting entry entries
    mapfile -t entries < <(listed)
    for entry in "${entries[@]}"; do
        IFS='|' read -r name step <<<"$entry"
        if [[ $step =~ ^[a-z.]+= ]]; then
            for setting in $step; do
                check "$name: the changelog has $setting" step_is_documented "$setting"
            done
            check "$name: passes with $step" passes_with "$name" "$step"
        else
            check "$name: the changelog has the step \"$step\"" step_is_documented "$step"
        fi
    done
}

assemble || exit 1
changed=$(changed_files)
if [ -n "${EVB_TEST_CHANGED_ONLY-}" ] && [ -z "$changed" ]; then
    skip "the $language tests of $release" "they equal this tree's, which language_$language runs"
else
    check "the $language tests of $release" run_tests
    check_steps
fi
[ "$kind" = binding ] ||
    check "the $language program of $release's README" env README_TREE="$released" tests/harness/readme.sh "$language"
summary
