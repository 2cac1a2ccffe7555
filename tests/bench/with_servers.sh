#!/usr/bin/env bash
# with_servers.sh COMMAND...: runs the command with a current redis-server and nats-server first in PATH, and prints their
# versions. It downloads them into $B/servers/ once. With BENCH_SERVERS=system, it uses the installed ones.
set -eu
B=${B:-build}

add_server() { # add_server FOLDER RELEASE PACKAGE NAME: see bring.sh
    local folder=$B/servers/$1
    if [ ! -x "$folder/bin/$4" ]; then
        echo "Downloading $3 from $2."
        mkdir -p "$B/servers"
        tests/variants/servers/bring.sh "$folder" "${@:2}" >"$folder.log" 2>&1 || {
            echo "Cannot download $4: $(tail -n 1 "$folder.log"). BENCH_SERVERS=system uses the installed servers." >&2
            exit 1
        }
    fi
    PATH=$(realpath "$folder/bin"):$PATH
}

case ${BENCH_SERVERS:-current} in
current)
    add_server redis-current conda-forge redis-server redis-server
    add_server nats-current sid nats-server nats-server
    ;;
system) PATH=$PATH:/usr/sbin ;;
*)
    echo "BENCH_SERVERS=$BENCH_SERVERS: use current or system." >&2
    exit 2
    ;;
esac

for server in redis-server nats-server; do
    ! command -v $server >/dev/null || $server --version # the command reports a missing one
done
exec "$@"
