#!/usr/bin/env bash
# `make check` starts with install-deps.sh --server, which refuses a server that the tests cannot use.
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

for version in 6.2.0 7.0.15 10.0.0; do
    check "accepts $version" check_server "Redis server v=$version sha=00000000:0"
done
for version in 5.0.14 6.0.16; do
    check "refuses $version" refuses "Redis server v=$version sha=00000000:0" "is version $version"
done
check 'refuses a server that does not start' refuses 'error while loading shared libraries' 'prints no version'
summary
