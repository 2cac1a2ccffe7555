#!/usr/bin/env bash
# servers.sh TEST...: these test programs with one server after the other, and a table of what passes. B is the build
# folder, where the servers and what the tests print are kept, too; SERVERS names some of them. Called by
# `make check-servers`.
set -u
B=${B:-build}

# NAME, where tests/variants/servers/bring.sh finds it, and the only tests that can run with it. Debian has neither 6.2 nor 7.2.
servers='
redis-6.0    bullseye            redis-tools  it_names it_poll it_redis
redis-6.2    conda-forge         redis-server=6.2
redis-7.0    bookworm            redis-tools
redis-7.2    conda-forge         redis-server=7.2
redis-8.0    trixie              redis-tools
redis-8.8    conda-forge         redis-server=8.8
redict-7.3   bookworm-backports  redict-tools
valkey-8.0   bookworm-backports  valkey-tools
valkey-8.1   trixie              valkey-tools
valkey-9     testing             valkey-tools
'

try() { # try NAME RELEASE PACKAGE TEST...
    local folder=$B/servers/$1 log=$B/servers/$1.log version
    if [ ! -x "$folder/bin/redis-server" ] && ! tests/variants/servers/bring.sh "$folder" "$2" "$3" >"$log" 2>&1; then
        printf '%-12s %-8s not tested: %s\n' "$1" - "$(tail -n 1 "$log")"
        return 1
    fi
    version=$("$folder/bin/redis-server" --version | sed -E 's/.* v=([^ ]+).*/\1/')
    EVB_TEST_FAILURES='' PATH=$(realpath "$folder/bin"):$PATH tests/run.sh "${@:4}" >"$log" 2>&1
    printf '%-12s %-8s %s\n' "$1" "$version" "$(tail -n 1 "$log")"
    awk -v server="$1" -f tests/variants/servers/failures.awk tests/variants/servers/lacks.txt "$log"
}

[ $# -gt 0 ] || {
    echo "No test program is selected: check SERVER_TESTS in tests/variants/servers/servers.mk." >&2
    exit 2
}
for name in ${SERVERS-}; do
    grep -q "^$name " <<<"$servers" || {
        echo "SERVERS: there is no $name in tests/variants/servers.sh" >&2
        exit 2
    }
done
mkdir -p "$B/servers"
bad=0
while read -r name release package only; do
    [[ -n $name && " ${SERVERS:-$name} " == *" $name "* ]] || continue
    # shellcheck disable=SC2086
    try "$name" "$release" "$package" ${only:-"$@"} </dev/null && continue
    echo "$name" >>"${EVB_TEST_FAILURES:-/dev/null}"
    bad=1
done <<<"$servers"
exit "$bad"
