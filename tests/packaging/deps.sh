#!/usr/bin/env bash
# `make check` starts with install-deps.sh --server, which refuses a server that the tests cannot use.
# The script also names programs that are too old, and that apt cannot replace.
set -u
. tests/harness/check.sh
bin=$(mktemp -d) || exit 1
trap 'rm -rf "$bin"' EXIT

check_server() { # check_server OUTPUT: with a server that prints this for --version
    printf '#!/bin/sh\necho "%s"\n' "$1" >"$bin/redis-server"
    chmod +x "$bin/redis-server"
    PATH=$bin:$PATH pkgconfig/install-deps.sh --server 2>&1
}

refuses() { # refuses OUTPUT MESSAGE
    local said
    said=$(check_server "$1") && return 1
    echo "$said"
    [[ $said == *"$2"* ]]
}

names_old() { # names_old PROGRAM OUTPUT OPTION MESSAGE: the program prints this for --version
    local said
    mkdir "$bin/$1" && printf '#!/bin/sh\necho "%s"\n' "$2" | install /dev/stdin "$bin/$1/$1" || return
    said=$(PATH=$bin/$1:$PATH pkgconfig/install-deps.sh --check --build "$3" 2>&1) && return 1
    echo "$said"
    [[ $said == *"$4"* ]]
}

for version in 6.2.0 7.0.15 10.0.0; do
    check "accepts $version" check_server "Redis server v=$version sha=00000000:0"
done
for version in 5.0.14 6.0.16; do
    check "refuses $version" refuses "Redis server v=$version sha=00000000:0" "is version $version"
done
check 'refuses a server that does not start' refuses 'error while loading shared libraries' 'prints no version'
check 'names a Node.js that is too old' names_old node v24.9.0 --bench 'Node.js 26'
check 'names a CMake that is too old' names_old cmake 'cmake version 4.3.4' --packages 'CMake 4.4'
summary
