#!/usr/bin/env bash
# readme_traces.sh LANGUAGE...: concurrent HTTP requests yield separate, complete traces through two services. The first
# serves HTTP with the README's example that reads X-Request-Id. It publishes order.received, waits until all requests
# have arrived, and publishes order.placed, for which the second publishes invoice.sent. readme_traces.py is the client.
# B is the build folder; node needs `node.sh build`.
set -u
. tests/harness/package.sh
. tests/harness/servers.sh
trap 'exec 2>/dev/null; kill -9 $(jobs -p); wait; rm -rf "$tmp"' EXIT
export EVBUS_REDIS_URL=unix://$tmp/redis EVBUS_LIBRARY=$B/libevbus.so.0 "${patient_settings[@]}"
with_id=200
all=$((with_id + 2)) # one without an id, and one with an invalid id

example() { # example LANGUAGE
    awk '/^```/ { if (tolower(block) ~ /x-request-id/) { printf "%s", block; exit } block = ""; on = !on; next }
        on { block = block $0 "\n" }' "examples/$1/README.md"
}

# Each build_LANGUAGE wraps the code in $1, and sets `command`. With the argument "billing", that is the second service.

build_go() {
    mkdir -p "$tmp/go"
    printf 'module main\ngo 1.19\nrequire evbus v0.0.0\nreplace evbus => %s\n' "$here/examples/go" >"$tmp/go/go.mod"
    cat >"$tmp/go/main.go" <<END
package main
import ("context"; "crypto/rand"; "encoding/hex"; "net"; "net/http"; "os"; "regexp"; "sync"; "evbus")
$1
func main() {
    bus, _ := evbus.Open(nil)
    if len(os.Args) > 1 {
        bus.Handle(context.Background(), "order.placed", func(_ context.Context, order *evbus.Event) error {
            return bus.PublishEvent(&evbus.Event{Type: "invoice.sent", Data: order.Data}, 0)
        }, evbus.Group("billing"), evbus.Workers(8))
        select {}
    }
    var arrivals sync.WaitGroup
    arrivals.Add($all)
    listener, _ := net.Listen("unix", "$tmp/http")
    http.Serve(listener, correlate(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
        number := []byte(r.URL.Path[1:])
        bus.PublishContext(r.Context(), &evbus.Event{Type: "order.received", Data: number}, 0)
        arrivals.Done()
        arrivals.Wait()
        bus.PublishContext(r.Context(), &evbus.Event{Type: "order.placed", Data: number}, 0)
    })))
}
END
    command=("$tmp/main")
    (cd "$tmp/go" && go build -mod=mod -o "$tmp/main")
}

build_node() {
    mkdir -p "$tmp/node_modules" && ln -sfn "$B/languages/node/evbus" "$tmp/node_modules/evbus"
    cat >"$tmp/main.mjs" <<END
import { Bus } from 'evbus';
$1
const bus = new Bus({}, { env: true });
const waiting = [];
async function route(request, response) {
  const number = Number(request.url.slice(1));
  bus.publish('order.received', number);
  await new Promise((resolve) => waiting.push(resolve) === $all && waiting.forEach((resume) => resume()));
  bus.publish('order.placed', number);
  response.end();
}
const bill = async (order) => bus.publish('invoice.sent', await order.data);
if (process.argv[2]) bus.on('order.placed', bill, { group: 'billing', concurrency: 8 });
else server.listen('$tmp/http');
END
    command=(node "$tmp/main.mjs")
}

build_python() { # Debian's python3-fastapi and python3-uvicorn are for Debian's python3
    cat >"$tmp/main.py" <<END
import asyncio, sys, evbus
bus = evbus.Bus()
if sys.argv[1:]:
    @bus.on("order.placed", group="billing", concurrency=8)
    async def bill(order):
        await asyncio.sleep(0)
        bus.publish("invoice.sent", order.data)
    sys.exit(bus.run())
import fastapi, uvicorn
app, waiting = fastapi.FastAPI(), []
$1
@app.post("/{number}")
async def order(number: int):
    bus.publish("order.received", number)
    waiting.append(asyncio.Event())
    if len(waiting) == $all:
        for arrival in waiting:
            arrival.set()
    await waiting[-1].wait()
    await asyncio.to_thread(bus.publish, "order.placed", number)
uvicorn.run(app, uds="$tmp/http", log_level="warning")
END
    command=(env "PYTHONPATH=$here/examples/python" /usr/bin/python3 -B "$tmp/main.py")
}

has_group() { "$B/evbus" groups --json order.placed --timeout 40s | grep -F billing; }

traces_are_complete() { # traces_are_complete LANGUAGE
    local command services status
    rm -f "$tmp/http" && redis-cli -s "$tmp/redis" flushall && "build_$1" "$(example "$1")" || return
    "${command[@]}" >"$tmp/log" 2>&1 &
    services=($!)
    "${command[@]}" billing >>"$tmp/log" 2>&1 &
    services+=($!)
    until_true has_group && python3 tests/harness/readme_traces.py "$B/evbus" "$tmp/http" $with_id
    status=$?
    kill -9 "${services[@]}" && wait "${services[@]}"
    cat "$tmp/log"
    return $status
}

redis-server --port 0 --unixsocket "$tmp/redis" --dir "$tmp" --save '' >"$tmp/redis.out" 2>&1 &
check 'a redis-server' until_true redis-cli -s "$tmp/redis" ping
for language; do
    check "$language: each request has a trace of its own" traces_are_complete "$language"
done
summary
