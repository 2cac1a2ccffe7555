#!/usr/bin/env bash
# A burst outruns a Python subscriber; see burst.py. B is the build folder, which has the library.
set -u
. tests/harness/check.sh
. tests/harness/servers.sh

folder=$(mktemp -d) || exit 1
redis-server --port 0 --unixsocket "$folder/socket" --dir "$folder" --save '' >/dev/null &
server=$!
trap 'kill $server; wait; rm -rf "$folder"' EXIT
until_true redis-cli -s "$folder/socket" ping || exit 1

check 'a burst arrives whole' env LD_LIBRARY_PATH="${B:-build}" PYTHONPATH=examples/python \
    EVBUS_REDIS_URL="unix://$folder/socket" python3 -B tests/limits/burst.py
summary
