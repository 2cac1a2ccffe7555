# shellcheck shell=bash disable=SC2154
# Sourced by recipes.sh, which has started Redis. Without a log, no recipe or example writes to standard error while
# Redis is healthy. Two inputs show a failure: the stale job, and the dead letter, which the worker causes.
remove_log='s/log\.stderr=yes//; s/"log\.stderr", "yes"/"log.level", "warning"/'
declare -A quiet_pids

compile_example() { # compile_example NAME SOURCE [OPTION...]
    sed "$remove_log; $patient; $line_buffered" "$2" >"$work/quiet_$1.c"
    compile "quiet_$1" "$work/quiet_$1.c" "${@:3}"
}

start_quiet() { # start_quiet NAME [ARGUMENT...]
    EVBUS_GROUP_RETRY_DELAY=10ms ASK_TIMEOUT_MS=40000 "$work/quiet_$1" "${@:2}" \
        <>"$work/input" >"$work/$1.out" 2>>"$work/$1.err" &
    quiet_pids[$1]=$!
}

run_quiet() { ASK_TIMEOUT_MS=40000 timeout 100 "$work/quiet_$1" "${@:2}" 2>>"$work/$1.err"; } # NAME [ARGUMENT...]

is_quiet() { [ -e "$work/$1.err" ] && ! grep -a . "$work/$1.err"; } # is_quiet NAME

check 'Redis is emptied' redis flushall
for name in "${!headings[@]}"; do
    check "$name compiles without a log" build "quiet_$name" "${headings[$name]}" \
        "$remove_log; $impatient; $line_buffered; ${edits[$name]-}"
    start_quiet "$name" "$work/quiet.db" tea rice
done
check 'the requester compiles without a log' build quiet_requester 'The requester' "$patient"
for source in examples/*.c; do
    [ "$source" != examples/worker.c ] || continue # it is running as a recipe
    check "$source compiles without a log" compile_example "$(basename "$source" .c)" "$source"
done
check 'the reminders compile without a log' compile_example reminders examples/testing/main.c \
    -Iexamples/testing examples/testing/reminders.c
start_quiet ask serve
start_quiet async_worker
start_quiet cache_invalidation
start_quiet durable "$work/projection"
start_quiet failover 100000
start_quiet leader "$work/pending"
start_quiet publisher "$work/outbox"
start_quiet queue_poll
start_quiet reminders
start_quiet service
start_quiet task_scheduler coordinator "$work/quiet_tasks"
start_quiet work_queue work

for group in "${recipe_groups[@]}"; do
    check "the group $group is created without a log" within has_group "$group"
done
for name in "${!headings[@]}"; do
    [ "$name" != letters ] || continue
    check "$name gets its input without a log" supply_input "$name"
    check "$name handles it without a log" within printed "$name" '/^closed$/d'
done
check 'ask is ready without a log' within has_line ask '^serving'
check 'ask replies without a log' run_quiet ask hello
for name in requester hello own_loop tracing batch_analytics; do
    check "$name runs without a log" run_quiet "$name"
done
EVBUS_REDIS_URL=memory:// check 'hello runs on memory://' run_quiet hello
check 'the worker is quiet until a job fails' is_quiet worker
check 'durable handles the order without a log' within has_line durable '^order 7'
kill "${quiet_pids[durable]}" # it would report the invalid order too
check 'durable ends without a log' within has_ended "${quiet_pids[durable]}"
unset 'quiet_pids[durable]'
check 'a job fails' supply_input letters
check 'the worker reports that' within grep 'failure in the handler' "$work/worker.err"
check 'so does the handler of the stale job' within grep stale "$work/expiry.err"
check 'letters handles it without a log' within printed letters

kill "${quiet_pids[@]}" 2>/dev/null
for name in "${!quiet_pids[@]}"; do
    check "$name ends without a log" within has_ended "${quiet_pids[$name]}"
done
check 'replay runs without a log' run_quiet replay
for name in "${!headings[@]}" requester reminders examples/*.c; do
    [[ $name =~ ^(worker|examples/worker.c|expiry)$ ]] ||
        check "$name writes nothing without a log" is_quiet "$(basename "$name" .c)"
done
