#!/usr/bin/env bash
# quickstart.sh README.md: what it says under "Use" is true where the packages are installed. Works in an empty folder
# of its own, with a redis-server of its own.
set -eu
readme=$(realpath "$1")
work=$(mktemp -d)
trap 'kill $(jobs -p) 2>/dev/null; wait; rm -rf "$work"' EXIT
cd "$work"

has() { # has FILE TEXT: within 60 s
    local end=$((SECONDS + 60))
    until grep -qF -e "$2" "$1"; do
        [ $SECONDS -lt $end ] || { echo "$1 lacks: $2" && cat "$1" && return 1; }
        sleep 0.1
    done
}

mkdir examples
awk '/^```c$/ { on = 1; next } on && /^```$/ { exit } on' "$readme" >examples/hello.c
build=$(grep '^cc examples/hello.c ' "$readme")
eval "$build" >alone
has alone 'task.created 7'

redis-server --port 0 --unixsocket "$work/redis" --dir "$work" --save '' >log 2>&1 &
has log 'ready to accept connections'
export EVBUS_REDIS_URL="unix://$work/redis"
evbus sub -v 'task.*' >heard 2>&1 &
has heard listening
./hello >default
has heard '"id":7'
redis-cli -s "$work/redis" publish evbus:events:task.update '{"progress":50}' >/dev/null
has heard '"progress":50'
evbus-gateway --version | grep -F "$(evbus --version | cut -d ' ' -f 2)" >/dev/null
