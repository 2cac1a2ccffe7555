#!/usr/bin/env bash
# evbus_protocol(7) is enough for a client without the library: the one that it names, examples/protocol/peer.py, works
# with the evbus tool through an outage. B is the build folder.
set -u
B=$(cd "${B:-build}" && pwd)
work=$(mktemp -d) || exit 1
trap 'exec 2>/dev/null; kill -9 $(jobs -p); wait; rm -rf "$work"' EXIT
unset "${!EVBUS_@}" "${!REDIS_@}" REDISCLI_AUTH
export EVBUS_REDIS_URL=unix://$work/redis
. tests/harness/check.sh

redis() { redis-cli -s "$work/redis" "$@"; }

within() { # within COMMAND...: 60 s
    local end=$((SECONDS + 60))
    until "$@" >/dev/null 2>&1; do
        [ $SECONDS -lt $end ] || { echo "not within 60 s: $*" && tail "$work"/*.log && return 1; }
        sleep 0.05
    done
}

lines() { [ "$(grep -c "$2" "$work/$1.log")" = "$3" ]; } # lines LOG PATTERN COUNT

subscribed() { [ "$(redis pubsub numpat)" -ge "$1" ]; }

paid() { "$B/evbus" pub order.paid "{\"id\":$1}"; }

answers() { [ "$("$B/evbus" request invoice.count)" = "$1" ]; }

outage() { # outage COMMAND...: what happens while the peer has no connection
    kill -STOP "$peer"
    redis client kill type pubsub
    "$@"
    kill -CONT "$peer"
}

paid_and_trimmed() {
    paid 5 && paid 6 && redis xtrim 'evbus:history:{0}' maxlen 1
}

python=python3 # Debian's python3-redis is for Debian's python3, not for another one in PATH
$python -c 'import redis' 2>/dev/null || python=/usr/bin/python3
$python -c 'import redis' || {
    echo 'The example needs python3-redis: run "make deps-all".'
    exit 1
}

redis-server --port 0 --unixsocket "$work/redis" --dir "$work" --save '' --appendonly no >"$work/redis.out" 2>&1 &
check 'a redis-server' within redis ping
"$B/evbus" sub --json 'invoice.created' >"$work/sub.log" 2>&1 &
"$B/evbus" reply --exec 'tr -dc 0-9' price.get >"$work/reply.log" 2>&1 &
check 'the tool answers' within redis --raw eval 'assert(#redis.call("pubsub", "channels", "*price.get") == 1)' 0
$python examples/protocol/peer.py "$EVBUS_REDIS_URL" >"$work/peer.log" 2>&1 &
peer=$!
check 'the peer subscribes' within subscribed 1

paid 7
check 'it receives' within lines peer "order.paid {'id': 7}" 1
check 'it asks, and publishes as a bus does' within \
    lines sub '^{"node":"[0-9a-f]*","eventId":"[^"]*","type":"invoice.created".*"data":{"number": 1, "eur": 7}}$' 1
check 'it answers' answers 1
redis publish evbus:events:bad 'no JSON' >"$work/out"
redis publish evbus:events:invoice.count '{"node":"0123456789abcdef","replyTo":7,"position":"x"}' >"$work/out"
outage paid 8 >"$work/out"
check 'it reads what it missed' within lines peer "order.paid {'id': 8}" 1
check 'it publishes again' within lines sub '"number": 2, "eur": 8' 1
outage paid_and_trimmed >"$work/out"
check 'it knows that events are lost' within lines peer '^events are lost before ' 1
check 'it goes on behind them' within answers 3
check 'it recognises its own events' lines peer 'invoice.created\|price.get' 0
check 'it has received each event once' lines peer '^order.paid' 3
summary
