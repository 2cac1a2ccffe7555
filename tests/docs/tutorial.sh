#!/usr/bin/env bash
# Follows the tutorial, evbus(7), block by block, on a free port. A block whose first line names a file is saved, a diff
# is applied, `sh` is run, and the lines of `text` must then appear in the output. B is the build folder; CC, CPPFLAGS,
# CFLAGS and LDFLAGS are those of the library. It begins with the README's program.
set -u
top=$PWD
build=$(cd "${B:-build}" && pwd) || exit 1
work=$(mktemp -d) || exit 1
trap 'exec 2>/dev/null; kill -9 $(jobs -p); wait; rm -rf "$work"' EXIT
trap 'exit 1' HUP INT TERM
unset "${!EVBUS_@}" "${!REDIS_@}"
. tests/harness/check.sh
. tests/harness/servers.sh
. tests/harness/markdown.sh

check 'the worker of evbus_recipes(7) is examples/worker.c' diff <(fenced man/evbus_recipes.7.md c) examples/worker.c

# The build folder stands in for an installation.
export PATH=$build:$PATH LD_LIBRARY_PATH=$build${LD_LIBRARY_PATH:+:$LD_LIBRARY_PATH} PKG_CONFIG_PATH=$work
printf '%s\n' 'Name: evbus' 'Description: the build' 'Version: 0' "Cflags: -I$top/include" "Libs: -L$build -levbus" \
    >"$work/evbus.pc"
# shellcheck disable=SC2086
cc() { command ${CC:-cc} ${CPPFLAGS-} ${CFLAGS-} -Wall -Wextra -Werror "$@" ${LDFLAGS-}; }
evbus() { command evbus "$@" --timeout 40s; }
export "${patient_settings[@]}"

apply() { # apply DIFF: of one line
    local old new file text
    old=$(sed -n 's/^-//p' "$1") new=$(sed -n 's/^+//p' "$1")
    file=$(grep -lxF "$old" ./*.c) && text=$(<"$file") && echo "${text/"$old"/"$new"}" >"$file"
}

run() { # run COMMANDS: in this shell, which keeps their variables and jobs
    status=0
    : >output
    trap 'status=1' ERR
    eval "$1" >>output 2>&1
    trap - ERR
}

printed() { # printed TEXT; a query is repeated, because it may have come before the service had finished
    local line
    while read -r line; do
        grep -q -e "${line//.../.*}" output && continue
        [[ ! $commands =~ ^evbus.*\ (history|list) ]] || run "$commands"
        return 1
    done <"$1"
}

or_output() { "$@" || ! cat output; }
logs_nothing() { ! grep 'Z warning evbus' output | grep -vF "$stall_warning"; }

# The handler of the README's program waits for the end of its input, which comes only after closing has timed out.
build_slow_hello() {
    # shellcheck disable=SC2046
    fenced README.md c | sed 's/(void)sub, (void)user;/& getchar();/' | sed '/^evbus_subscribe/,$d' >"$work/hello.c" &&
        cc "$work/hello.c" $(pkg-config --cflags --libs evbus) -o "$work/hello"
}

slow_hello_finishes() { # slow_hello_finishes URL
    local said errors=$work/hello.err timed_out='still closing after'
    : >"$errors"
    # shellcheck disable=SC2094
    said=$(EVBUS_REDIS_URL=$1 "$work/hello" < <(until_true grep "$timed_out" "$errors" >/dev/null) 2>>"$errors")
    [[ $? = 1 && $said = 'task.created 7' ]] && grep -q "$timed_out" "$errors" || ! cat "$errors"
}

check "the README's program compiles" build_slow_hello
check 'it reports the timeout, and lets a slow handler finish' slow_hello_finishes ''
check 'also if the handler delays the reply of Redis' slow_hello_finishes memory://

export EVBUS_REDIS_URL=unix://$work/no-server # the README leaves a URL in the shell
mkdir "$work/blocks" && cd "$work" || exit 1
sed -n "s/6390/$(free_ports 1)/; /^## Description/,/^## See also/p" "$top/man/evbus.7.md" |
    awk '/^```/ { file = file ? "" : sprintf("blocks/%02d.%s", ++n, substr($0, 4)); next } file { print >file }'
for block in blocks/*; do
    read -r first <"$block"
    if [[ $first =~ ^(/\*|#)\ ([a-z]+\.[a-z]+) ]]; then
        [[ $block != *.c ]] || lengthen_timeouts "$block"
        cp "$block" "${BASH_REMATCH[2]}"
        continue
    fi
    case $block in
    *.diff) check "the change of $first" apply "$block" ;;
    *.text) check "the output $first" or_output until_true printed "$block" ;;
    *.sh)
        commands=$(<"$block")
        run "$commands"
        check "$commands" or_output test "$status" = 0
        [[ $commands != *doctor ]] || check 'doctor logs nothing' or_output logs_nothing
        ;;
    *) check "$block is a file, a diff, commands or output" false ;;
    esac
    [ -z "${V-}" ] || [[ $block != *.text ]] || cat output
    [ "$failed" = 0 ] || break
done
check 'no process is left running' test -z "$(jobs -rp)"
summary
