#!/usr/bin/env bash
# A shop made of publisher.c, worker.c and durable.c, started in that order, loses no accepted order in an outage of 90
# seconds in which its publisher is killed and replaced. The programs keep their settings, and Redis has the files of
# examples/deploy/. B is the build folder; CC, CPPFLAGS, CFLAGS and LDFLAGS are those of the library.
set -u
B=$(realpath "${B:-build}")
work=$(mktemp -d) || exit 1
trap 'exec 2>/dev/null; kill -9 $(jobs -p); wait; rm -rf "$work"' EXIT
unset "${!EVBUS_@}" "${!REDIS_@}" REDISCLI_AUTH
. tests/harness/check.sh
. tests/harness/servers.sh
export EVBUS_REDIS_PATH=$work/socket EVBUS_REDIS_USERNAME=app EVBUS_REDIS_PASSWORD=APP-PASSWORD
outage_s=90 orders=0
declare -A pids inputs

compile() { # compile EXAMPLE
    cp "examples/$1.c" "$work" || return
    # shellcheck disable=SC2086
    ${CC:-cc} ${CPPFLAGS-} ${CFLAGS-} -pthread -Iinclude "$work/$1.c" -o "$work/$1" -L"$B" -Wl,-rpath,"$B" -levbus \
        ${LDFLAGS-}
}

start_redis() {
    redis-server examples/deploy/redis.conf --aclfile "$work/users.acl" --port 0 --unixsocket "$work/socket" \
        --dir "$work" >>"$work/redis.log" 2>&1 &
    pids[redis]=$!
    check 'Redis starts' until_true "$B/evbus" health
}

start() { # start NAME PROGRAM [ARGUMENT...]: with an input that stays open
    local input
    mkfifo "$work/$1.in"
    exec {input}<>"$work/$1.in"
    "$work/$2" "${@:3}" <&"$input" >"$work/$1.out" 2>"$work/$1.log" &
    pids[$1]=$! inputs[$1]=$input
}

crash() { { kill -9 "${pids[$1]}" && wait "${pids[$1]}"; } 2>/dev/null; } # crash NAME

has_ended() { ! kill -0 "$1"; }

stop() { # stop NAME
    kill "${pids[$1]}"
    until_true has_ended "${pids[$1]}" || kill -9 "${pids[$1]}"
    wait "${pids[$1]}"
    check "$1 exits with status 0 after SIGTERM" test $? = 0
}

order() { # order PUBLISHER COUNT
    seq $((orders + 1)) $((orders + $2)) >&"${inputs[$1]}"
    orders=$((orders + $2))
}

order_until() { # order_until PUBLISHER SECOND: ten orders a second, until that second of the outage
    while [ $((SECONDS - outage_start)) -le "$2" ]; do
        order "$1" 10
        sleep 1
    done
    check "$1 accepts its orders" until_true is_complete accepted
}

accepted() { sed -n 's/^order \(.*\) accepted$/\1/p' "$work"/publisher?.out; }

invoiced() { sed -n 's/^invoice for order //p' "$work/worker.out"; }

projected() { grep -rlx order.paid "$work/orders" | sed 's|.*/||'; }

followed_up() { "$B/evbus" history --type invoice.sent --limit 10000 --json | grep -oP '"data":\{"id":\K\d+'; }

is_complete() { # is_complete LIST
    local missing
    missing=$(comm -23 <(seq $orders | sort) <("$1" | sort -u) | wc -l)
    echo "$missing of $orders orders are not $1"
    [ "$missing" = 0 ]
}

completes() { until_true is_complete "$1" || is_complete "$1"; } # completes LIST

has_orders_in_redis() { [ "$("$B/evbus" history --type order.paid --limit 10000 --json | wc -l)" = $orders ]; }

for name in publisher worker durable; do
    check "$name compiles" compile $name
done
[ "$failed" = 0 ] || { summary; exit; }
rule=$(grep -o '&evbus:events:[a-z.*]*' examples/durable.c)
sed "/^user app /s/\$/ \\$rule/" examples/deploy/users.acl >"$work/users.acl"
mkdir "$work/outbox" "$work/orders"

start_redis
start publisher1 publisher "$work/outbox"
order publisher1 40
check 'orders reach Redis before any subscriber runs' until_true has_orders_in_redis
start worker worker
check 'the worker handles them' completes invoiced
start durable durable "$work/orders"
check 'so does the projection' completes projected

order publisher1 40 # in flight when Redis is killed
crash redis
outage_start=$SECONDS
order_until publisher1 $((outage_s / 3))
crash publisher1
start publisher2 publisher "$work/outbox"
order_until publisher2 $((outage_s * 2 / 3))

# A deploy that overlaps: the new copy gets another file, and must send the old one's too.
start publisher3 publisher "$work/outbox"
order_until publisher3 $((outage_s * 5 / 6))
stop publisher2
order_until publisher3 $outage_s

start_redis
order publisher3 40
for list in accepted invoiced projected followed_up; do
    check "every order is ${list/_/ }" completes $list
done
check 'the history has each order once' has_orders_in_redis
for name in publisher3 worker durable; do
    stop $name
done
echo "$orders orders"
[ "$failed" = 0 ] || tail -n 10 "$work"/*.log
summary
