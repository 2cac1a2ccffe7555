#!/usr/bin/env bash
# Redis with redis.conf and users.acl of examples/deploy/ keeps its data through their installation, a restart and a
# replica's promotion. B is the build folder.
set -u
B=$(cd "${B:-build}" && pwd)
folder=$PWD/examples/deploy
work=$(mktemp -d) || exit 1
trap 'exec 2>/dev/null; kill -9 $(jobs -p); wait; rm -rf "$work"' EXIT
unset "${!EVBUS_@}" "${!REDIS_@}" REDISCLI_AUTH ENABLE_REDIS_EVENTS EVENT_CHANNEL_PREFIX

. tests/harness/check.sh
. tests/harness/servers.sh

declare -A pids
read -r port < <(free_ports 1)

admin() { # admin SERVER COMMAND...
    REDISCLI_AUTH=ADMIN-PASSWORD redis-cli -s "$work/$1/socket" --user admin "${@:2}"
}

app() { # app SERVER ARGUMENT...
    EVBUS_REDIS_PASSWORD_FILE=$folder/redis-password "$B/evbus" -s "$work/$1/socket" --user app "${@:2}"
}

reports() { # reports SERVER LINE: of INFO
    admin "$1" info | tr -d '\r' | grep -x "$2"
}

start() { # start SERVER OPTION...
    mkdir -p "$work/$1"
    redis-server "$folder/redis.conf" --aclfile "$folder/users.acl" --dir "$work/$1" --unixsocket "$work/$1/socket" \
        --bind 127.0.0.1 --port 0 --repl-diskless-sync-delay 0 "${@:2}" >>"$work/log" 2>&1 &
    pids[$1]=$!
    until_true reports "$1" loading:0 || cat "$work/log"
}

stop() { # stop SERVER
    kill "${pids[$1]}"
    wait "${pids[$1]}"
}

has_group() {
    app "$1" groups --json | grep workers
}

create_group() { # create_group SERVER
    EVBUS_REDIS_PASSWORD_FILE=$folder/redis-password "$B/evbus" -s "$work/$1/socket" --user app sub --group workers job &
    until_true has_group "$1" && kill $! && wait $!
}

publish() { # publish SERVER: 10 jobs, and a scheduled event
    seq 10 | app "$1" pub -W 15s --lines job && app "$1" pub -W 15s --delay 1h remind '{}'
}

has_data() { # has_data SERVER ROUNDS: of publish()
    local jobs events scheduled
    jobs=$(app "$1" groups -W 15s --json | sed -nE 's/.*"waiting":([0-9]+).*/\1/p')
    events=$(admin "$1" xlen 'evbus:history:{0}')
    scheduled=$(admin "$1" zcard 'evbus:later:{0}')
    echo "$jobs jobs, $events events, $scheduled scheduled"
    [ "$jobs $events $scheduled" = "$((10 * $2)) $((10 * $2)) $2" ] && ! grep CRITICAL "$work/log"
}

has_jobs() { # has_jobs SERVER COUNT
    admin "$1" xlen 'evbus:group:{0}:workers:evbus:events:job' | grep -x "$2"
}

refuses_default_user() { # refuses_default_user SERVER
    redis-cli -s "$work/$1/socket" dbsize | grep NOAUTH &&
        redis-cli -s "$work/$1/socket" auth default any | grep WRONGPASS &&
        redis-cli -s "$work/$1/socket" auth default '' | grep WRONGPASS
}

default_user_matches_the_manual() {
    grep -xF "$(sed -n 's/^ACL SETUSER default /user default /p' man/evbus_acl.7.md)" "$folder/users.acl"
}

is_in_sync() { # the replica has written its own file, and has all that the master has
    local offset
    offset=$(reports master 'master_repl_offset:.*') && reports replica master_link_status:up &&
        reports replica "$offset" && reports replica aof_rewrite_in_progress:0 && reports replica aof_rewrite_scheduled:0
}

# ---- "Redis on a host" of README.md, with $work/host for /etc/redis ----

start_host() {
    redis-server "$work/host/redis.conf" >>"$work/log" 2>&1 &
    pids[host]=$!
    until_true test -S "$work/host/socket"
}

has_ended() { ! kill -0 "$1"; }

restart_host() { # Redis refuses to stop while it writes its first append-only file
    kill "${pids[host]}"
    check 'the server stops at SIGTERM' until_true has_ended "${pids[host]}"
    kill -9 "${pids[host]}" 2>/dev/null
    wait "${pids[host]}"
    start_host
}

# The server starts with the default persistence, which is snapshots. Each key delays its rewrite.
prepare_host() {
    mkdir "$work/host" "$work/copies"
    printf '%s\n' 'port 0' "unixsocket $work/host/socket" "dir $work/host" 'rdb-key-save-delay 100000' \
        'user app on >APP-PASSWORD allkeys allchannels +@all' >"$work/host/redis.conf"
    sed "s|/etc/redis|$work/host|" "$folder/redis.conf" >"$work/copies/redis.conf"
    cp "$folder/users.acl" "$work/copies"
    start_host
}

follow_readme() {
    local steps
    # shellcheck disable=SC2016 # backquotes are Markdown
    steps=$(sed -n '/^## Redis on a host/,/^A replica/p' "$folder/README.md" | sed -n '/^```$/,/^```$/{//!p}' |
        sed "s/sudo //g; s/ -o redis//; s/systemctl restart redis-server/restart_host/; s|/etc/redis|$work/host|g
            s|redis-cli|& -s $work/host/socket|")
    cd "$work/copies" && eval "$steps"
    cd "$OLDPWD" || exit 1
}

enable_tls() { # with the commented lines of redis.conf
    openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=redis \
        -addext subjectAltName=IP:127.0.0.1 -keyout "$work/host/redis.key" -out "$work/host/redis.crt" &&
        cp "$work/host/redis.crt" "$work/host/ca.crt" &&
        sed -i -E "s/^#(port|tls-)/\1/; s/^tls-port .*/tls-port $port\nbind 127.0.0.1/" "$work/host/evbus.conf"
}

prepare_host
check 'a server has a group' create_group host
check 'and events' publish host
check "and another application's key" redis-cli -s "$work/host/socket" set cart 7
sed -i '/^user /d' "$work/host/redis.conf"
follow_readme
check 'the steps of README.md enable the append-only file' until_true reports host aof_enabled:1
check 'the server has loaded it' until_true reports host loading:0
check 'the steps keep the data' has_data host 1
check "also the other application's" test "$(admin host get cart)" = 7
check 'the TLS lines are enabled' enable_tls
restart_host
check 'a service connects over TLS' until_true "$B/evbus" --config "$folder/production.conf" -X redis.port="$port" \
    -X redis.password.file="$folder/redis-password" -X tls.enabled=yes -X tls.ca.file="$work/host/ca.crt" health
stop host

# ---- a new server ----

check 'the default user is that of evbus_acl(7)' default_user_matches_the_manual
start master
check 'nobody can log in as the default user' refuses_default_user master
check 'a group is created' create_group master
check 'events are published' publish master
stop master
start master --port "$port"
check 'a restart keeps the data' has_data master 1

start replica --replicaof 127.0.0.1 "$port" --masteruser admin --masterauth ADMIN-PASSWORD
check 'a replica connects' until_true is_in_sync
check 'more events are published' publish master
check 'the replica receives them' until_true is_in_sync
stop master
admin replica replicaof no one >/dev/null
check 'the promoted replica has the data' has_data replica 2
check 'it accepts events' publish replica
stop replica
start replica
check 'its restart keeps the data' has_data replica 3

# Restoring an older copy of the files stands for a crash before fsync.
grep -v '^redis\.' "$folder/production.conf" >"$work/service.conf"
stop replica
cp -R "$work/replica" "$work/synced"
start replica
exec 3> >(app replica --config "$work/service.conf" pub -W 60s --lines job 2>"$work/publisher.log")
publisher=$!
seq 10 >&3
check 'a process with production.conf publishes' until_true has_jobs replica 40
stop replica
rm -r "$work/replica" && mv "$work/synced" "$work/replica"
start replica 3>&-
check 'it resends what a crash of Redis loses' until_true has_jobs replica 40
exec 3>&-
wait "$publisher"
summary
