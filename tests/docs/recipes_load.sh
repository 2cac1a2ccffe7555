# shellcheck shell=bash disable=SC2154
# Sourced by recipes.sh, which has built the programs and started Redis. Each recipe gets hundreds of jobs, with fast and
# slow handlers and several workers. The workers append to one file, so its lines are in the order of their work.
load=300

lines() { grep -ae "$1" "$work/load.out"; } # lines PATTERN

has_lines() { diff <(lines "$1" | wc -l) <(echo "$2"); } # has_lines PATTERN COUNT

all_differ() { ! lines "$1" | sort | uniq -d | grep .; }

each_once() { within has_lines "$1" $load && all_differ "$1"; } # each_once PATTERN

spawn() { # spawn COUNT PROGRAM [ARGUMENT...]
    for _ in $(seq "$1"); do
        "$work/$2" "${@:3}" >>"$work/load.out" 2>>"$work/load.err" &
        spawned+=($!)
    done
}

has_members() { [ "$(evbus groups --json | grep -o silent_ms | wc -l)" = "$1" ]; } # of all groups

workers() { spawn "$1" "$2" && within has_members "${3-$1}"; } # workers COUNT PROGRAM [MEMBERS]

has_no_jobs() { evbus groups --json >"$work/groups" && ! grep -E '"(waiting|in_hand|dead)":[1-9]' "$work/groups"; }

all_acknowledged() { within has_no_jobs; }

publish_numbered() { seq -f "{\"$2\":%g}" $load | evbus pub -l "$1"; } # publish_numbered TYPE FIELD

all_succeed() { # all_succeed PID...
    local pid status=0
    for pid; do
        within has_ended "$pid" || kill -9 "$pid"
        wait "$pid" || status=1
    done
    return $status
}

under_load() { # under_load JOB_MS SCENARIO
    local -x JOB_MS=$1 EVBUS_GROUP_RETRY_DELAY=10ms
    local spawned=() status=0
    redis flushall
    truncate -s 0 "$work"/load.{out,err}
    "$2" || status=1
    rm -f "$work"/{hold,deadline}
    kill "${spawned[@]}"
    all_succeed "${spawned[@]}" || status=1
    tail "$work/load.err"
    return $status
}

sends_each_invoice_once() {
    workers 3 worker && publish_numbered order.paid id && each_once ^invoice && all_acknowledged &&
        has_events invoice.sent $load
}

records_each_dead_letter() {
    spawn 2 worker && workers 2 letters 4 && publish_numbered order.paid other && each_once '^its handler failed'
}

answers_each_request() {
    workers 3 responder &&
        seq -f '{"item":%g}' $load | xargs -d '\n' -n 1 -P 12 "$B/evbus" request -W 40s price.get >>"$work/load.out" &&
        each_once ^asked && has_lines '"eur":3' $load
}

# Each of ten requesters sees 100 replies, of which ten are its own.
collects_only_its_own_replies() {
    local name requesters=()
    for name in north south {3..10}; do
        EVBUS_BUS_NAME=$name spawn 1 stock
    done
    within shows '^10$' redis pubsub numsub evbus:events:stock.query || return
    for _ in {1..10}; do
        "$work/requester" >>"$work/load.out" 2>>"$work/load.err" &
        requesters+=($!)
    done
    within has_lines ^reply 100
    touch "$work/deadline"
    all_succeed "${requesters[@]}" && has_lines ^reply 100 && has_lines '^reply from north' 10
}

uses_each_time_slot_once() {
    workers 3 rate && evbus pub api.call --count $load && each_once ^calling && all_acknowledged
}

overlaps_slow_calls() {
    touch "$work/hold"
    workers 1 rate && evbus pub api.call --count $load && within has_lines ^calling 16 && all_differ ^calling
}

reaches_and_keeps_the_concurrency_limit() {
    local slot
    touch "$work/hold"
    workers 3 slots || return
    for slot in {1..5}; do
        evbus pub export.csv --attr "slot=$slot" --count $((load / 5))
    done
    within has_lines ^exporting 5 && rm "$work/hold" && within has_lines ^end $load &&
        awk '/^end/ { running[$NF]-- } /^exporting/ && running[$NF]++ { exit 1 }' "$work/load.out"
}

keeps_only_the_last_edits() {
    workers 3 debounce && seq $load | awk '{ print "{\"id\":" $1 % 10 "}" }' | evbus pub -l doc.edited &&
        within has_lines ^end $load && all_acknowledged &&
        seq -f '{"id":%g}' 0 9 | evbus pub -l doc.edited --correlation last-edit && all_acknowledged &&
        evbus history --waiting --json >>"$work/load.out" && has_lines doc.settled 10 && has_lines last-edit 10 &&
        has_lines '"data":{"id":[0-9]}' 10
}

rejects_only_stale_jobs() {
    workers 3 expiry &&
        seq -f '{"type":"code.send","eventId":"old%g","data":1,"timestamp":"2020-01-01T00:00:00.000Z"}' $load |
        evbus pub --envelope && evbus pub code.send --count $load && each_once ^sending &&
        within has_events code.send.dead $load && has_lines old 0
}

# Odd jobs would run for days. Some are running when they are cancelled; the third worker starts after that.
cancels_waiting_and_running_jobs() {
    workers 2 cancel &&
        seq $load | awk '{ printf "{\"type\":\"book.render\",\"eventId\":\"%d\",\"data\":{\"pages\":%d}}\n", $1, $1 % 2 * 1e8 + 1 }' |
        evbus pub --envelope && within shows '"in_hand":[1-9]' evbus groups --json &&
        seq -f '{"job":"%g"}' 1 2 $load | evbus pub -l book.cancel && spawn 1 cancel && each_once '^\(cancelled\|finished\)' &&
        has_lines '^cancelled .*[13579]$' $((load / 2)) && has_lines '^finished .*[02468]$' $((load / 2)) && all_acknowledged
}

publish_mail() { evbus pub mail.bulk --count $load && evbus pub mail.urgent --count $load; }

handles_both_priorities() {
    workers 3 priorities 6 && publish_mail && within has_lines '^sending mail.urgent' $load &&
        within has_lines '^sending mail.bulk' $load && all_acknowledged
}

takes_all_urgent_jobs_first() {
    workers 1 priorities_prefetched 2 && publish_mail && within has_lines ^sending $((2 * load)) &&
        diff <(lines ^sending | uniq) <(printf 'sending mail.%s\n' urgent bulk)
}

stores_each_row_once() {
    workers 3 batches && evbus pub row.added --count $((10 * load)) && all_acknowledged &&
        diff <(lines ^storing | awk '{ sum += $2 } END { print sum }') <(echo $((10 * load)))
}

fills_its_batches() {
    workers 1 batches_prefetched && evbus pub row.added --count $load && within has_lines '^storing 100' $((load / 100))
}

resizes_each_image_once() { workers 3 loop && publish_numbered image.added id && each_once ^resizing; }

relays_each_row_once() {
    local relays=()
    rm -f "$work/db"
    for _ in 1 2 3; do
        "$work/relay" "$work/db" {1..100} &
        relays+=($!)
    done
    all_succeed "${relays[@]}" && has_events order.placed 300 && one_event_for_each_row
}

has_accepted() { # has_accepted PORT COUNT
    curl -sS --noproxy '*' -m 40 "http://127.0.0.1:$1/metrics" | grep -x "evbus_events_accepted_total{.*} $2"
}

# Each child publishes worker.started and 100 events, and 100 more between the signal and closing.
counts_and_sends_the_events_of_each_child() { # [SIGNAL]
    local ports port
    read -ra ports < <(free_ports 3)
    PORTS=$(printf '%6d' "${ports[@]}") spawn 1 prefork_serving
    for port in "${ports[@]}"; do
        within has_accepted "$port" 101 || return
    done
    kill -"${1-TERM}" "${spawned[@]}" && within has_ended "${spawned[@]}" && has_events client.served 600
}

closes_each_child_after_sigint() { counts_and_sends_the_events_of_each_child INT; }

start_schedulers() { FIRST_SECOND=$(($(date +%s) + 1)) spawn "$1" schedule_counted; } # start_schedulers COUNT

reports_each_period_once() { start_schedulers 3 && each_once ^report && all_acknowledged && has_events report.due $load; }

# A report that blocked the loop would also stop the renewal of its job, and another process would repeat it.
keeps_its_schedule_during_a_long_report() {
    touch "$work/hold"
    start_schedulers 1 && within has_events report.due $load && rm "$work/hold" && each_once ^report
}

with_outage_settings() { # with_outage_settings OUTBOX_NAME COMMAND...
    local key value
    while read -r key _ value; do
        key=${key^^}
        local -x "EVBUS_${key//./_}=${value/\/var\/lib\/shop/$work/outage/$1}"
    done < <(fenced <(section Surviving) ini)
    mkdir -p "$work/outage/$1" && EVBUS_OUTBOX_BYTES=1MiB "${@:2}"
}

start_persistent_redis() { # sets server
    redis-server --port 0 --unixsocket "$work/outage/redis" --dir "$work/outage" --save '' --appendonly yes \
        --appendfsync always >>"$work/outage/log" 2>&1 &
    server=$!
    within shows PONG redis ping
}

# A redelivered job repeats its follow-up.
has_invoices() { diff <(stored invoice.sent '"data":\{"id":([0-9]+)' | sort -nu) <(seq "$1"); } # has_invoices COUNT

# Redis is killed with jobs in flight and waiting. Three publishers then wait a week for it, and are killed too.
run_outage() {
    local n
    touch "$work/hold"
    for n in 1 2 3; do
        with_outage_settings "worker$n" spawn 1 worker
    done
    within has_members 3 && publish_numbered order.paid id && within lines ^invoice || return
    kill -9 "$server"
    wait "$server"
    rm "$work/hold"
    for n in 1 2 3; do
        with_outage_settings "shop$n" "$work/week" publish $((n * load + 1)) $((n * load + load))
        [ $? = 137 ] || return
    done
    start_persistent_redis || return
    for n in 1 2 3; do
        with_outage_settings "shop$n" spawn 1 worker
    done
    within has_invoices $((4 * load)) && all_acknowledged && has_events order.paid $((4 * load)) &&
        diff <(lines ^invoice | cut -d ' ' -f 4 | sort -nu) <(seq $((4 * load)))
}

loses_nothing_while_redis_is_down_for_a_week() {
    local -x EVBUS_REDIS_URL=unix://$work/outage/redis EVBUS_RECONNECT_BACKOFF_MAX=200ms
    local server status=0
    rm -rf "$work/outage"
    mkdir "$work/outage" && start_persistent_redis && run_outage || status=1
    kill "${spawned[@]}" # before Redis, which they need for closing
    all_succeed "${spawned[@]}" || status=1
    spawned=("$server")
    return $status
}

loses_nothing_while_subscribers_are_down_for_a_week() {
    EVBUS_REDIS_URL=memory:// with_outage_settings resume "$work/week" resume $load >>"$work/load.out" &&
        has_lines ^group $load && has_lines ^durable $load && all_differ got
}

refuses_events_when_its_outbox_is_full() {
    EVBUS_REDIS_URL=unix://$work/no-redis EVBUS_OUTBOX_EVENTS=100 \
        with_outage_settings full fails_with outbox.events "$work/week" publish 1 $load
}

variant() { # variant NAME HEADING SED_SCRIPT
    check "$1 compiles" build "$1" "$2" "$patient; $line_buffered; $3" -include "$work/pace.h"
}

# No verdict may depend on time: a file ends the requester's wait, and the other two begin with all jobs prefetched.
variant requester 'The requester' "s|time(NULL) >= deadline|deadline \\&\\& access(\"$work/deadline\", F_OK) == 0|"
variant priorities_prefetched Priorities "s/for (int rc/await_jobs(high, $load); await_jobs(low, 1); &/"
variant batches_prefetched 'Handling jobs' "s/for (int n/await_jobs(queue, $load); &/"

serve='for (int i = 0; i < 100; i++) { evbus_publish(bus, "client.served", NULL); pace(0); }'
variant prefork_serving 'A prefork' "s/WORKERS = 2/WORKERS = 3/; s/9460 + slot/atoi(getenv(\"PORTS\") + 6 * slot)/
    s/sigwait(stop, &number);/$serve & ${serve/pace(0);/}/"
# This clock advances by the program's own pause, so a delayed process skips no period. It stops after $load periods.
variant schedule_counted Recurring "s/3600000LL/10LL/; s|clock_gettime(.*|static long long ns; \\
    now = (struct timespec){atoll(getenv(\"FIRST_SECOND\")) + ns / 1000000000, ns % 1000000000}; \\
    if (ns < ($load - 2) * PERIOD_MS * 1000000) { ns += pause.tv_nsec; }|"
check 'week compiles' compile week tests/docs/recipes_week.c

for scenario in sends_each_invoice_once records_each_dead_letter answers_each_request collects_only_its_own_replies \
    uses_each_time_slot_once reaches_and_keeps_the_concurrency_limit keeps_only_the_last_edits rejects_only_stale_jobs \
    cancels_waiting_and_running_jobs \
    handles_both_priorities stores_each_row_once resizes_each_image_once counts_and_sends_the_events_of_each_child \
    reports_each_period_once loses_nothing_while_redis_is_down_for_a_week; do
    for job_ms in 0 15; do
        check "a recipe ${scenario//_/ }, with jobs of $job_ms ms" under_load $job_ms $scenario
    done
done
for scenario in overlaps_slow_calls takes_all_urgent_jobs_first fills_its_batches relays_each_row_once \
    closes_each_child_after_sigint keeps_its_schedule_during_a_long_report \
    loses_nothing_while_subscribers_are_down_for_a_week refuses_events_when_its_outbox_is_full; do
    check "a recipe ${scenario//_/ }" under_load 0 $scenario
done
