#!/usr/bin/env bash
# The files of examples/deploy/ work as they are: Redis, Prometheus, the gateway and the service run with them here.
# B is the build folder.
set -u
B=$(cd "${B:-build}" && pwd)
folder=examples/deploy
work=$(mktemp -d) || exit 1
trap 'exec 2>/dev/null; kill -9 $(jobs -p); wait; rm -rf "$work"' EXIT
unset "${!EVBUS_@}" "${!REDIS_@}" REDISCLI_AUTH ENABLE_REDIS_EVENTS EVENT_CHANNEL_PREFIX SERVICE_NAME LOG_LEVEL OTEL_SERVICE_NAME

. tests/harness/check.sh
. tests/harness/servers.sh

for program in promtool prometheus curl; do
    command -v $program >/dev/null || {
        echo "FAILED: $program is missing: run \"make deps-all\"."
        failed=$((failed + 1))
    }
done
[ "$failed" = 0 ] || {
    summary
    exit 1
}

words() { # every word that matches the pattern, in all files of the folder
    grep -rhoE -e "$1" $folder | sort -u
}

# ---- what needs no server ----

yaml_parses() { # Debian's python3-yaml is for Debian's python3, not for another one in PATH
    local python=python3
    $python -c 'import yaml' 2>/dev/null || python=/usr/bin/python3
    $python -c 'import sys, yaml
for path in sys.argv[1:]:
    assert all(isinstance(part, dict) for part in yaml.safe_load_all(open(path))), path' $folder/*.y*ml
}

mounted_files_exist() {
    local file bad=0
    while IFS= read -r file; do
        [ -f "$folder/$file" ] || { echo "compose.yaml names $file" && bad=1; }
    done < <(sed -nE 's/^ +(- |file: )\.\/([^:]+).*/\2/p' $folder/compose.yaml)
    return $bad
}

settings_exist() {
    local name key bad=0
    for name in $(words 'EVBUS_[A-Z_]+'); do
        key=${name#EVBUS_}
        key=${key//_/.}
        "$B/evbus" config "${key,,}" >/dev/null || bad=1
    done
    return $bad
}

rights_are_those_of_the_manual() {
    local rules
    # shellcheck disable=SC2016 # backquotes are Markdown
    rules=$(sed -n '/^ACL SETUSER app /,/^```/{/^```/q;p}' man/evbus_acl.7.md | xargs)
    grep -xF -e "user app on >APP-PASSWORD ${rules#ACL SETUSER app on >secret }" $folder/users.acl
}

next_steps_exist() { # the sections and commands that the alerts name
    local text name bad=0
    text=$(tr -s ' \n' ' ' <$folder/alerts.yaml)
    while IFS= read -r name; do
        case $name in
        'evbus '*) eval "$B/$name --help" | grep -qw -e "${name##* }" || { echo "no $name" && bad=1; } ;;
        Evbus*) grep -q "alert: $name " <<<"$text" || { echo "no alert $name" && bad=1; } ;;
        [A-Z]*) sed -n 's/^### //p' man/evbus_troubleshooting.7.md | grep -qxF -e "$name" ||
            { echo "evbus_troubleshooting(7) has no section \"$name\"" && bad=1; } ;;
        esac
    done < <(grep -oE '"[^"{}]+"' <<<"$text" | tr -d '"' | sort -u)
    return $bad
}

unit_is_understood() {
    sed "s|^ExecStart=[^ ]*|ExecStart=$B/work_queue|" $folder/evbus-example.service >"$work/evbus-example.service"
    systemd-analyze verify --man=no "$work/evbus-example.service" 2>&1 | grep -F evbus-example && return 1 || return 0
}

# ---- what runs ----

# In a network namespace, which stands for the pod.
pod_answers() { # pod_answers ADDRESS...
    local listen address bad=0
    listen=$(sed -n 's/.*name: EVBUS_HTTP_LISTEN, value: "\(.*\)".*/\1/p' examples/deploy/kubernetes.yaml)
    ip link set lo up || return
    EVBUS_HTTP_LISTEN=$listen "$B/work_queue" work &
    for address; do
        until_true curl -gfs --noproxy '*' "http://$address:9101/health/live" || bad=1
    done
    kill -9 $! && wait $! 2>/dev/null
    return $bad
}

# The servers start in this shell, which ends them; a check runs in another one.

start_redis() {
    redis-server $folder/redis.conf --aclfile "$PWD/$folder/users.acl" --port 0 --unixsocket "$work/redis" \
        --dir "$work" >"$work/redis.log" 2>&1 &
}

redis_answers() { # as the health check of compose.yaml asks
    until_true sh -c "redis-cli -s '$work/redis' --user probe --pass any --no-auth-warning ping | grep PONG" ||
        { cat "$work/redis.log" && return 1; }
}

start_service() {
    EVBUS_GROUP_RETRIES=0 "$B/work_queue" work >"$work/service.log" 2>&1 &
    service=$!
}

service_is_ready() {
    until_true grep -x ready "$work/service.log" || { cat "$work/service.log" && return 1; }
}

as_admin() {
    EVBUS_HTTP_LISTEN='' EVBUS_REDIS_USERNAME=admin EVBUS_REDIS_PASSWORD_FILE='' EVBUS_REDIS_PASSWORD=ADMIN-PASSWORD \
        exec "$@"
}

start_gateway() {
    openssl rand -hex 16 >"$work/token"
    echo "$(<"$work/token") metrics" >"$work/tokens"
    as_admin "$B/evbus-gateway" --quiet --listen "$gateway" --tokens "$work/tokens" 2>"$work/gateway.log" &
}

start_stuck_reader() { # it has room for one of the stored jobs, and takes none
    (as_admin env EVBUS_HTTP_LISTEN="$reader" EVBUS_LIBRARY="$B/libevbus.so" PYTHONPATH=examples/python python3 -B -c '
import evbus, signal
bus = evbus.Bus()
jobs = bus.events("job", **{"from": "all", "size": 1, "stall": "1s"})
signal.pause()') &
    stuck_reader=$!
}

# The alerts do not wait here; promtool checks their times. The gateway's job is that of README.md.
start_prometheus() {
    sed '/^ *for: /d; s/\(_lag_seconds)*\) > 300/\1 > 0/' $folder/alerts.yaml >"$work/alerts.yaml"
    printf '%s\n' 'global: {scrape_interval: 500ms, scrape_timeout: 500ms, evaluation_interval: 500ms}' \
        'rule_files: [alerts.yaml]' 'scrape_configs:' \
        "  - {job_name: evbus, static_configs: [{targets: ['$EVBUS_HTTP_LISTEN', '$reader']}]}" >"$work/prometheus.yml"
    sed -n "s|GATEWAY-HOST:8080|$gateway|; s|/etc/prometheus/evbus-token|$work/token|; /job_name/,/targets/p" \
        $folder/README.md >>"$work/prometheus.yml"
    prometheus --config.file="$work/prometheus.yml" --storage.tsdb.path="$work/tsdb" \
        --web.listen-address="$prometheus" >"$work/prometheus.log" 2>&1 &
}

prometheus_has_rates() { # it takes two looks at the bus
    until_true sh -c "curl -s '$prometheus/api/v1/query' --data-urlencode \
        'query=rate(evbus_connects_total[10s])' | grep '\"value\"'" || { cat "$work/prometheus.log" && return 1; }
}

queries_have_answers() { # the second run prints what is missing
    local ask=(python3 tests/packaging/deploy/queries.py "$prometheus" "$folder"/*)
    until_true "${ask[@]}" || "${ask[@]}"
}

prometheus_finds() { # prometheus_finds QUERY
    curl -s "$prometheus/api/v1/query" --data-urlencode "query=$1" | grep '"value"'
}

fires() { # fires ALERT LABEL
    until_true prometheus_finds "ALERTS{alertname='$1',alertstate='firing',$2}" ||
        { cat "$work/gateway.log" && return 1; }
}

clears() { # clears ALERT ARGUMENT...: after this command of the tool
    (as_admin "$B/evbus" "${@:2}" -W 30s) && until_true prometheus_finds "absent(ALERTS{alertname='$1'})"
}

leaves_a_durable() {
    EVBUS_HTTP_LISTEN='' EVBUS_LIBRARY=$B/libevbus.so PYTHONPATH=examples/python python3 -B -c 'import evbus
with evbus.Bus() as bus:
    bus.on("job", durable="audit")(print)
    bus.wait(15)'
}

job_becomes_a_dead_letter() { # five of them also make the subscription fail, which gives that gauge a sample
    "$B/evbus" pub --wait --count 5 job '{"broken":true}' && until_true grep '^given up' "$work/service.log"
}

keda_may_fall_back() { # some versions of KEDA reject a fallback if the trigger leaves the metric's type to the default
    grep -qE '^      metricType: AverageValue\b' $folder/keda.yaml && grep -qE 'KEDA 2\.[0-9]+ or later' $folder/keda.yaml
}

keda_sees_the_backlog() {
    local query
    query=$(sed -n '/query: >-/,/threshold:/p' $folder/keda.yaml | sed '1d; $d')
    until_true prometheus_finds "$query == 1001"
}

pages_answer() {
    local page bad=0
    for page in /metrics $(words '/health/[a-z]+'); do
        curl -fsS -m 5 -o "$work/page" "http://$EVBUS_HTTP_LISTEN$page" || { echo "no $page" && bad=1; }
    done
    return $bad
}

metrics_are_clean() { # promtool also says what is against the conventions of Prometheus
    curl -fsS -m 5 "http://$EVBUS_HTTP_LISTEN/metrics" >"$work/metrics" && promtool check metrics <"$work/metrics" &&
        curl -fsS -m 10 --oauth2-bearer "$(<"$work/token")" "http://$gateway/fleet/metrics" >"$work/metrics" &&
        promtool check metrics <"$work/metrics"
}

doctor_is_content() { # -q prints what could be better
    local advice
    advice=$(as_admin "$B/evbus" -q doctor 2>&1) && [ -z "$advice" ] && return
    echo "$advice"
    return 1
}

job_is_done() {
    "$B/evbus" pub --wait job '{"n":1}' && until_true grep -F 'done {"n":1}' "$work/service.log"
}

nothing_was_refused() {
    local refused
    refused=$(redis-cli -s "$work/redis" --user admin --pass ADMIN-PASSWORD --no-auth-warning acl log)
    [ -z "$refused" ] || { echo "$refused" && return 1; }
}

read -r port other third fourth < <(free_ports 4)
reader=127.0.0.1:$fourth
prometheus=127.0.0.1:$other gateway=127.0.0.1:$third
export EVBUS_REDIS_PATH=$work/redis EVBUS_REDIS_USERNAME=app EVBUS_REDIS_PASSWORD_FILE=$folder/redis-password \
    EVBUS_HTTP_LISTEN=127.0.0.1:$port

check 'Prometheus understands its configuration and the alerts' promtool check config $folder/prometheus.yml
check 'each alert fires on its fault, and none on a healthy bus' promtool test rules tests/packaging/deploy/alerts.yaml
check 'the alerts name sections and commands that exist' next_steps_exist
check 'the YAML files can be read' yaml_parses
check 'keda.yaml names its metric type and its minimum version' keda_may_fall_back
check 'compose.yaml mounts files that exist' mounted_files_exist
check 'all variables are settings' settings_exist
check 'users.acl has the rights of evbus_acl(7)' rights_are_those_of_the_manual
if command -v systemd-analyze >/dev/null; then
    check 'systemd understands the unit' unit_is_understood
else
    skip 'systemd understands the unit' 'systemd-analyze is not installed'
fi
if [ "$(id -u)" = 0 ] && command -v systemd-nspawn >/dev/null && [ -e /lib/systemd/system/redis-server.service ]; then
    check 'Redis and the service run under systemd by the commands of README.md' tests/packaging/deploy/systemd.sh "$B"
else
    skip 'the service runs under systemd' 'needs root, systemd-container and the redis-server of Debian'
fi
if unshare -rn sh -c 'ip link set lo up && ip -6 address show lo | grep ::1' >/dev/null 2>&1; then
    B=$B check 'the pod answers its probes over IPv4 and IPv6' \
        unshare -rn bash -c "$(declare -f until_true pod_answers); pod_answers 127.0.0.1 '[::1]'"
else
    skip 'the pod answers its probes over IPv4 and IPv6' 'needs a network namespace with IPv6, and iproute2'
fi

start_redis
check 'Redis starts with redis.conf and users.acl' redis_answers
start_service
check 'the service starts with the rights of users.acl' service_is_ready
start_gateway
start_prometheus
check 'a durable subscription starts and ends' leaves_a_durable
check 'evbus doctor finds nothing to improve in redis.conf' doctor_is_content
check 'a job reaches the service' job_is_done
check 'a broken job becomes a dead letter' job_becomes_a_dead_letter
check 'Redis has refused nothing' nothing_was_refused
check 'the pages of the probes answer' pages_answer
check 'promtool finds nothing amiss in the metrics' metrics_are_clean
check 'Prometheus reads the metrics' prometheus_has_rates
start_stuck_reader
check 'EvbusDegraded fires for a reader that has stalled' fires EvbusDegraded "instance='$reader'"
check 'every query has an answer' queries_have_answers
kill "$stuck_reader"
kill "$service"
wait "$service"
check 'the service ends well on SIGTERM' [ $? = 0 ]
check 'jobs are published with no worker running' "$B/evbus" pub --count 1001 job 1
for alert in EvbusGroupWithoutMembers EvbusGroupBehind EvbusDeadLetters; do
    check "$alert fires with no worker running" fires $alert "group='workers'"
done
check 'EvbusDurableBehind fires with no worker running' fires EvbusDurableBehind "name='audit'"
check 'the query of keda.yaml returns the backlog' keda_sees_the_backlog
check 'retrying clears EvbusDeadLetters' clears EvbusDeadLetters dead retry --all --group workers
check 'deleting the durable clears EvbusDurableBehind' clears EvbusDurableBehind durables delete audit --yes
check 'deleting the group clears EvbusGroupWithoutMembers' clears EvbusGroupWithoutMembers groups delete job workers --yes
summary
