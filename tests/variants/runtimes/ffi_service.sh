#!/usr/bin/env bash
# ffi_service.sh java|dotnet: the service of examples/ffi/ compiles without warnings, starts before Redis, and loses no
# job through a restart of Redis and SIGTERM. test.sh puts the runtime on PATH. B is the build folder.
set -u
. tests/harness/check.sh
. tests/harness/servers.sh
B=$(realpath "${B:-build}")
language=$1
examples=$PWD/examples/ffi
work=$(mktemp -d) && cd "$work" || exit 1
trap 'exec 2>/dev/null; kill -9 $(jobs -p); wait; rm -rf "$work"' EXIT
export HOME=$work TMPDIR=$work LD_LIBRARY_PATH=$B EVBUS_REDIS_URL=unix://$work/redis "${patient_settings[@]}"
export EVBUS_RECONNECT_BACKOFF_MAX=200ms EVBUS_GROUP_RETRY_DELAY=10ms EVBUS_OUTBOX_AGE=1h EVBUS_LOG_LEVEL=info

# Each language first compiles the file as it is. In the copy that then runs, timeouts are longer, closing prints
# "closing", and a job prints "held" and waits before its request while the file "hold" exists.

build_java() {
    local hold='for (int i = 0; new java.io.File("hold").exists(); i++) { if (i == 0) System.out.println("held");'
    hold+=' java.util.concurrent.locks.LockSupport.parkNanos(20_000_000); }'
    local closing='subscribe("evbus.stopping", "", event -> System.out.println("closing"));'
    javac --release 22 -Xlint:all -Werror -d out "$examples/Service.java" &&
        sed -E "s/\b[58]000\b/40000/; /String price =/i $hold
            /this::quotePrice/i $closing" "$examples/Service.java" >Service.java && javac -d out Service.java
}

build_dotnet() {
    local hold='for (int i = 0; System.IO.File.Exists("hold"); i++) { if (i == 0) Console.WriteLine("held");'
    hold+=' await Task.Delay(20); }'
    local closing='Subscribe("evbus.stopping", "", _ => Console.Out.WriteLineAsync("closing"));'
    local build=(dotnet build service -o out --disable-build-servers -warnaserror -p:LangVersion=12 -p:NuGetAudit=false)
    echo '<configuration><packageSources><clear/></packageSources></configuration>' >NuGet.Config
    dotnet new console -o service --no-restore --no-update-check &&
        cp "$examples/Service.cs" service/Program.cs && "${build[@]}" &&
        sed -E "s/\b8000\b/40000/; s/=5s/=40s/; /string\? price =/i $hold
            /, QuotePrice/i $closing" "$examples/Service.cs" >service/Program.cs && "${build[@]}"
}

case $language in
java)
    service=(java --enable-native-access=ALL-UNNAMED -XX:-UsePerfData -cp out Service)
    status_after_sigterm=143
    ;;
dotnet)
    service=(dotnet out/service.dll)
    status_after_sigterm=0
    # No telemetry and no other use of the network. Invariant globalization needs no ICU.
    export DOTNET_CLI_TELEMETRY_OPTOUT=1 DOTNET_CLI_WORKLOAD_UPDATE_NOTIFY_DISABLE=1 DOTNET_NOLOGO=1 \
        DOTNET_SKIP_WORKLOAD_INTEGRITY_CHECK=1 DOTNET_GENERATE_ASPNET_CERTIFICATE=false \
        DOTNET_SYSTEM_GLOBALIZATION_INVARIANT=1
    ;;
esac

evbus() { "$B/evbus" -q "$@" --timeout 40s; }

start_redis() { # sets server
    redis-server --port 0 --unixsocket "$work/redis" --dir "$work" --save '' --appendonly yes --appendfsync always \
        >>redis.log 2>&1 &
    server=$!
}

shows() { "${@:2}" | grep -e "$1"; } # shows PATTERN COMMAND...

has_lines() { [ "$(grep -c "$1" output)" -ge "$2" ]; } # has_lines PATTERN COUNT

publish_orders() { seq -f '{"id":%g}' "$1" "$2" | evbus pub -l order.paid --correlation checkout-7; } # FIRST LAST

has_invoices() { # has_invoices COUNT: in Redis, for each order up to COUNT, with the order's correlation id
    evbus history --type invoice.sent --correlation checkout-7 --limit 1000 --json | grep -oP '"data":\{"id":\K\d+' |
        sort -nu | diff - <(seq "$1")
}

traces_follow_up() { evbus history --trace checkout-7 --limit 1000 >trace 2>&1 && ! grep 'records its cause' trace; }

has_no_jobs() { evbus groups --json >groups.json && ! grep -E '"(waiting|in_hand)":[1-9]' groups.json; }

has_one_dead_letter() { evbus dead list --json >letters && [ "$(wc -l <letters)" = 1 ] && grep 'has no id' letters; }

reports_bad_setting() {
    ! EVBUS_OUTBOX_EVENTS=x timeout 60 "${service[@]}" 2>error && grep EVBUS_OUTBOX_EVENTS error
}

has_ended() { ! kill -0 "$pid"; }

check 'it compiles without warnings' "build_$language"
[ "$failed" = 0 ] || exit 1
check 'it reports a bad setting' reports_bad_setting

"${service[@]}" >output 2>log &
pid=$!
check 'it starts without Redis, and logs that' until_true grep -i 'redis.*No such file' log
kill -STOP "$pid"
start_redis
check 'Redis starts' until_true evbus health
check '100 orders are published' publish_orders 1 100
kill -CONT "$pid"
check 'it joins its group afterwards' until_true shows invoices evbus groups --json
check 'it handles them' until_true has_invoices 100
check 'its requests get replies' has_lines '^order [0-9]* costs {"eur":3}$' 100
check 'its subscription gets the follow-ups' until_true has_lines '^invoice [0-9]* sent, .* checkout-7$' 100
check 'a follow-up records its cause' traces_follow_up

touch hold
check '100 more orders are published' publish_orders 101 200
check 'eight jobs run at once' until_true has_lines ^held 8
{ kill -9 "$server" && wait "$server"; } 2>/dev/null
rm hold
check 'the running jobs finish during the outage' until_true has_lines ^order 108
start_redis
check 'all 200 orders have an invoice' until_true has_invoices 200

check 'an invalid order is published' evbus pub order.paid '{}'
check 'it becomes the only dead letter' until_true has_one_dead_letter
check 'all jobs are acknowledged' until_true has_no_jobs

held=$(grep -c ^held output)
touch hold
check 'eight more orders are published' publish_orders 201 208
check 'their jobs are running' until_true has_lines ^held $((held + 8))
kill "$pid"
check 'SIGTERM starts closing' until_true has_lines '^closing$' 1
rm hold
check 'it exits' until_true has_ended
has_ended 2>/dev/null || kill -9 "$pid"
wait "$pid"
status=$?
check "its status is $status_after_sigterm (got $status)" test $status = "$status_after_sigterm"
check 'it has freed the bus' has_lines '^stopped$' 1
check 'the running jobs have finished' has_invoices 208
check 'they are acknowledged' has_no_jobs

[ "$failed" = 0 ] || tail -n 20 output log
summary
