#!/usr/bin/env bash
# The examples that users copy, compiled from the installed files with `pkg-config evbus` alone. They start before a Redis
# that has TLS and a private CA, and run through outages, kills and SIGTERM. B is the build folder; CC, CPPFLAGS, CFLAGS
# and LDFLAGS are those of the library.
set -u
B=${B:-build}
work=$(realpath "$(mktemp -d)") || exit 1
trap 'exec 2>/dev/null; kill -9 $(jobs -p); wait; rm -rf "$work"' EXIT
unset "${!EVBUS_@}" "${!REDIS_@}" REDISCLI_AUTH MAKEFLAGS MFLAGS MAKEOVERRIDES MAKELEVEL
unset DESTDIR BINDIR INCLUDEDIR LIBDIR PKGCONFIGDIR CMAKEDIR MANDIR DOCDIR
. tests/harness/check.sh
. tests/harness/servers.sh
prefix=$work/prefix
installed=$prefix/share/doc/libevbus/examples
port=$(free_ports 1)
export "${patient_settings[@]}" EVBUS_REDIS_URL=rediss://127.0.0.1:$port EVBUS_TLS_CA_FILE=$work/ca.pem \
    EVBUS_RECONNECT_BACKOFF_MAX=200ms EVBUS_GROUP_RETRY_DELAY=10ms EVBUS_LEASE_TTL=3s
declare -A pids

evbus() { "$prefix/bin/evbus" "$@" --timeout 40s; }

redis() { redis-cli -s "$work/redis.sock" "$@"; }

make_certificates() {
    local key=(-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes)
    openssl req -x509 "${key[@]}" -keyout "$work/ca.key" -subj /CN=authority -days 2 -out "$work/ca.pem" &&
        openssl req -new "${key[@]}" -keyout "$work/redis.key" -subj /CN=redis |
        openssl x509 -req -CA "$work/ca.pem" -CAkey "$work/ca.key" -CAcreateserial -days 2 \
            -extfile <(echo subjectAltName=IP:127.0.0.1) -out "$work/redis.pem"
}

compile() { # compile NAME EXAMPLE [SED_SCRIPT]
    sed "s/, 8000)/, 40000)/; ${3-}" "$installed/$2.c" >"$work/$1.c" || return
    # shellcheck disable=SC2046,SC2086
    ${CC:-cc} ${CPPFLAGS-} ${CFLAGS-} -Wall -Wextra -Werror "$work/$1.c" -o "$work/$1" ${LDFLAGS-} \
        -Wl,-rpath,"$prefix/lib" $(PKG_CONFIG_PATH=$prefix/lib/pkgconfig:${PKG_CONFIG_PATH-} pkg-config --cflags --libs evbus)
}

start() { # start NAME PROGRAM [ARGUMENT...]
    "$work/$2" "${@:3}" >"$work/$1.out" 2>&1 &
    pids[$1]=$!
}

start_redis() {
    redis-server --port 0 --bind 127.0.0.1 --tls-port "$port" --tls-cert-file "$work/redis.pem" \
        --tls-key-file "$work/redis.key" --tls-auth-clients no --unixsocket "$work/redis.sock" --dir "$work" --save '' \
        --appendonly yes --appendfsync always >>"$work/redis.out" 2>&1 &
    pids[redis]=$!
    check 'Redis starts' until_true evbus health
}

crash() { { kill -9 "${pids[$1]}" && wait "${pids[$1]}"; } 2>/dev/null; } # crash NAME

has_ended() { ! kill -0 "$1"; }

stop() { # stop NAME
    kill "${pids[$1]}"
    until_true has_ended "${pids[$1]}" || kill -9 "${pids[$1]}"
    wait "${pids[$1]}"
    check "$1 exits with status 0 after SIGTERM" test $? = 0
}

prints() { until_true grep -e "$2" "$work/$1.out" || ! cat "$work/$1.out"; } # prints NAME PATTERN

never_printed() { ! grep -e "$2" "$work/$1.out"; } # never_printed NAME PATTERN

shows() { "${@:2}" | grep -e "$1"; } # shows PATTERN COMMAND...

counts() { [ "$("${@:3}" | grep -ce "$2")" = "$1" ]; } # counts NUMBER PATTERN COMMAND...

# ---- publisher.c ----

publish() { printf '%b' "$1" | "$work/publisher" "${2-$work/outbox}" >"$work/publisher.out" 2>&1; } # INPUT [FOLDER]

refuses() { ! publish "${@:2}" && prints publisher "$1"; } # refuses PATTERN INPUT [FOLDER]

check_publisher_in_outage() {
    check 'publisher needs its folder' refuses outbox.file '1\n' "$work/missing"
    check 'publisher refuses invalid and unfinished lines' refuses 'line 5 refused' '\n1 2\n-1\n1234567890123456789\n1'
    check 'and accepts none of them' never_printed publisher accepted
    EVBUS_OUTBOX_EVENTS=2 check 'publisher reports a full outbox' refuses 'order 103 refused' '101\n102\n103\n'
    check 'after it has accepted what fits' counts 2 accepted cat "$work/publisher.out"

    mkfifo "$work/input"
    "$work/publisher" "$work/outbox" <>"$work/input" >"$work/publisher.out" 2>&1 &
    pids[publisher]=$!
    echo 104 >"$work/input"
    check 'publisher accepts an order without Redis' prints publisher '^order 104 accepted'
    stop publisher
}

check_publisher() {
    check 'publisher ends with its input' publish '0105\r\n'
    check 'it has sent the accepted orders of earlier copies' counts 4 order.paid evbus history --type order.paid
    check 'an order has its correlation id' shows order.paid evbus history --trace checkout-101
}

# ---- service.c ----

last_mode_is() { [ "$(grep ^mode: "$work/service.out" | tail -n 1)" = "mode: $1" ]; }

check_service() {
    check 'service subscribes' until_true shows '^1$' redis pubsub numsub evbus:events:config.changed
    evbus pub config.changed '{"version":1}' --correlation deploy-1
    check 'service handles an event' prints service '^version 1, correlation id deploy-1$'
    check 'its follow-up has the correlation id' until_true shows config.applied evbus history --trace deploy-1

    crash redis
    check 'service reports the outage' prints service '^mode: degraded$'
    kill -STOP "${pids[service]}"
    start_redis
    evbus pub config.changed '{"version":2}'
    kill -CONT "${pids[service]}"
    check 'service recovers an event from the outage' prints service '^version 2,'
    check 'service reports the connection' until_true last_mode_is hybrid
}

check_gaps() {
    kill -STOP "${pids[service]}" "${pids[durable]}"
    redis client kill type pubsub >/dev/null
    evbus pub config.changed '{"version":3}'
    evbus pub order.paid '{"id":9}'
    redis flushall >/dev/null
    kill -CONT "${pids[service]}" "${pids[durable]}"
    check 'service reports a gap' prints service '^gap: [a-zA-Z]'
    check 'durable reports a gap' prints durable 'may be incomplete: [a-zA-Z]'
}

# ---- durable.c ----

has_status() { until_true grep -x "$2" "$work/orders/$1"; } # has_status ID TYPE

check_durable() {
    evbus pub order.paid '{"id":"../escaped"}'
    evbus pub order.paid '{"id":1}'
    check 'durable works after an outage, and skips an invalid event' has_status 1 order.paid
    check 'durable writes only into its folder' test ! -e "$work/escaped"

    mkdir "$work/orders/2" # a file cannot replace it
    evbus pub order.paid '{"id":2}'
    evbus pub order.paid '{"id":3}'
    check 'durable reports a failed write' prints durable 'Is a directory'
    check 'later events wait' test ! -e "$work/orders/3"
    rmdir "$work/orders/2"
    check 'durable retries the write' has_status 2 order.paid
    check 'and continues' has_status 3 order.paid

    stop durable
    evbus pub order.shipped '{"id":1}'
    start durable durable "$work/orders"
    check 'durable resumes after SIGTERM' has_status 1 order.shipped
    check 'at its checkpoint' never_printed durable 'order [12]: order.paid'

    crash durable
    evbus pub order.shipped '{"id":2}'
    start durable durable "$work/orders"
    check 'durable resumes after a kill' has_status 2 order.shipped
}

# ---- leader.c ----

add_task() { touch "$work/tasks/$1.pending"; }

is_scheduled() { until_true test -e "$work/tasks/$1.scheduled"; }

scheduled_by() { until_true grep "^task $1 " "$work"/leader[12].out && grep -l "^task $1 " "$work"/leader[12].out; }

check_leader_in_outage() {
    add_task 1
    check 'a poll finds a task without an event' is_scheduled 1
    add_task 2
    check 'also the next one' is_scheduled 2
    crash redis
    add_task 3
    check 'the leader polls during an outage' is_scheduled 3
    start_redis
}

check_leader_changes() {
    local first token
    add_task 4
    first=$(basename "$(scheduled_by 4)" .out)
    token=$(<"$work/tasks/fence")
    crash "$first"
    add_task 5
    check 'another copy takes over after a kill' is_scheduled 5
    check 'with a higher fencing token' test "$(<"$work/tasks/fence")" -gt "$token"
    check 'no task is scheduled twice' test -z "$(grep -ho '^task [0-9]*' "$work"/leader[12].out | sort | uniq -d)"
    if [ "$first" = leader1 ]; then stop leader2; else stop leader1; fi

    add_task 6
    start successor unpolled "$work/tasks"
    evbus pub task.created '{"id":6}'
    check 'an event schedules its task' prints successor '^task 6 scheduled by event'
    echo 9999999999999999 >"$work/tasks/fence"
    add_task 7
    evbus pub task.created '{"id":7}'
    check 'a lower fencing token is refused' prints successor 'task 7: refused'
    check 'and changes nothing' test -e "$work/tasks/7.pending"
    stop successor
}

# ---- worker.c ----

# Two copies publish the same type for each order, and a third one handles that.
check_workers() {
    local name
    evbus pub sale.made '{"id":1}'
    for name in billing shipping mailer; do
        start $name $name
        check "$name joins its group" until_true shows "\"$name\"" evbus groups --json
    done
    seq -f '{"id":%g}' 2 3 | evbus pub -l sale.made
    check 'the follow-ups of both copies arrive, also for an earlier job' until_true counts 6 mail.sent evbus history --type mail.sent
    for name in billing shipping mailer; do
        stop $name
    done
    evbus pub sale.made '{"id":4}'
    start billing billing
    check 'a restarted worker continues' prints billing 'order 4$'
    stop billing
    check 'and repeats no job, despite from=' never_printed billing 'order [123]$'
}

check 'make install' make -s B="$B" install PREFIX="$prefix"
check 'the certificates are created' make_certificates
for name in publisher service durable leader; do
    check "$name compiles" compile $name $name
done
for name in publisher service durable; do
    check "$name has fewer than 90 lines" test "$(wc -l <"$installed/$name.c")" -lt 90
done
check 'a leader without polls compiles' compile unpolled leader 's/ poll=2s when=always//'
for name in billing shipping; do
    check "$name compiles" compile $name worker "s/invoices/$name/; s/order\\.paid/sale.made/; s/invoice\\.sent/mail.wanted/"
done
check 'mailer compiles' compile mailer worker 's/invoices/mailer/; s/order\.paid/mail.wanted/; s/invoice\.sent/mail.sent/'
[ "$failed" = 0 ] || { summary; exit; }

mkdir "$work/outbox" "$work/orders" "$work/tasks"
check_publisher_in_outage
start service service
start durable durable "$work/orders"
start leader1 leader "$work/tasks"
start leader2 leader "$work/tasks"
start early_service service
start early_durable durable "$work/orders"
start early_leader leader "$work/tasks"
for name in "${!pids[@]}"; do
    check "$name logs that Redis is unreachable" prints "$name" 'warning.*redis'
done
for name in early_{service,durable,leader}; do
    stop "$name"
done

start_redis
check_publisher
check_service
check_leader_in_outage
check_durable
check_leader_changes
check_workers
check_gaps
stop service
stop durable
summary
