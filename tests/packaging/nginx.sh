#!/usr/bin/env bash
# evbus-gateway behind a real nginx: with examples/deploy/nginx.conf, and with a bare proxy_pass. B is the build folder.
set -u
B=$(cd "${B:-build}" && pwd)
PATH=$PATH:/usr/sbin
work=$(mktemp -d) || exit 1
trap 'exec 2>/dev/null; kill -9 $(jobs -p); wait; rm -rf "$work"' EXIT
unset "${!EVBUS_@}" "${!REDIS_@}" ENABLE_REDIS_EVENTS EVENT_CHANNEL_PREFIX

. tests/harness/check.sh
. tests/harness/servers.sh

check 'nginx and curl are installed (run "make deps-all")' hash nginx curl
[ "$failed" = 0 ] || {
    summary
    exit 1
}

token=0123456789abcdef0123
read -r gateway tokenless example example_tokenless bare < <(free_ports 5)
example_url=https://bus.example.com:$example/bus
bare_url=http://127.0.0.1:$bare

# Prints the body and then the status.
curl=(curl -sN -m 60 --noproxy '*' --cacert "$work/bus.example.com.crt" --connect-to bus.example.com::127.0.0.1:
    -w '\nstatus %{http_code}\n')

responds() { # responds STATUS TEXT CURL-ARGUMENT...
    local response
    response=$("${curl[@]}" "${@:3}")
    echo "$response"
    [[ $response == *"$2"*"status $1" ]]
}

publishes() { # publishes URL TYPE DATA [CURL-ARGUMENT...]
    responds 201 success "$1/api/events/publish" --oauth2-bearer $token -d "{\"type\":\"$2\",\"payload\":$3}" "${@:4}"
}

history_has() { # history_has URL TEXT
    until_true responds 200 "$2" "$1/api/events/history?eventType=order.*" --oauth2-bearer $token
}

# The stream stays open, so the event can only arrive if nginx does not buffer it.
receives() { # receives FILE FIRST-TEXT URL TYPE CURL-ARGUMENT...
    local file=$work/$1 result
    "${curl[@]}" "${@:5}" >"$file" 2>&1 &
    until_true grep -a "$2" "$file" && until_true delivers "$file" "$3" "$4"
    result=$?
    kill $!
    cat "$file"
    return $result
}

delivers() { # delivers FILE URL TYPE
    publishes "$2" "$3" '"streamed"' && grep -a '"streamed"' "$1"
}

dashboard_loads() { # the page, and the files that it names, as a browser resolves them
    local file files
    files=$("${curl[@]}" "$1/" | sed -nE 's/.*<(link|script)[^>]* (href|src)="([^"]+)".*/\3/p')
    [ -n "$files" ] || return 1
    for file in $files; do
        [[ $file != /* ]] || { echo "$file leaves the sub-path" && return 1; }
        responds 200 '' "$1/$file" -o /dev/null || return 1
    done
}

one_connection_serves() { # one_connection_serves REQUESTS
    local connections
    connections=$("${curl[@]}" -w '\nconnects %{num_connects} status %{http_code}\n' "$example_url/health/live?[1-$1]" |
        grep '^connects' | sort | uniq -c | tr -s ' \n' ' ')
    echo "$connections"
    [ "$connections" = " $(($1 - 1)) connects 0 status 200 1 connects 1 status 200 " ]
}

refuses_without_tokens() {
    local url=https://bus.example.com:$example_tokenless/bus/stats
    responds 403 --tokens "$url" && responds 403 --tokens "$url" -H 'Host: localhost'
}

logs_have_no_token() {
    until_true grep '/bus/events" 200 .* 502$' "$work/evbus.log" && ! grep $token "$work"/*.log
}

idle_stream_is_kept_alive() { # within 30 s, half of the read timeout of nginx
    until_true grep '^: alive' "$work/idle" || until_true grep '^: alive' "$work/idle"
}

example_for() { # example_for PORT GATEWAY-PORT: the example with this test's ports and folder
    sed -e "s|listen 443|listen 127.0.0.1:$1|; s|127.0.0.1:8080|127.0.0.1:$2|; s|Host bus.example.com|&:$1|" \
        -e "s|/etc/nginx|$work|; s|/var/log/nginx|$work|" examples/deploy/nginx.conf
}

cat >"$work/nginx.conf" <<END
daemon off;
master_process off;
pid nginx.pid;
error_log stderr;
error_log error.log;
events {}
http {
    access_log off;
    $(printf '%s_temp_path temp; ' client_body proxy fastcgi uwsgi scgi)
    $(example_for "$example" "$gateway")
    $(example_for "$example_tokenless" "$tokenless" | sed -n '/^server {/,$p')
    server { listen 127.0.0.1:$bare; location / { proxy_pass http://127.0.0.1:$gateway; } }
}
END
openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 1 -subj /CN=bus.example.com \
    -keyout "$work/bus.example.com.key" -out "$work/bus.example.com.crt" 2>/dev/null
(umask 077 && echo "$token publish,read,history,admin" >"$work/tokens")

redis-server --port 0 --unixsocket "$work/redis" --save '' --dir "$work" >"$work/redis.log" &
check 'Redis starts' until_true redis-cli -s "$work/redis" ping
"$B/evbus-gateway" --quiet --listen "127.0.0.1:$gateway" --url "unix://$work/redis" --tokens "$work/tokens" &
"$B/evbus-gateway" --quiet --listen "127.0.0.1:$tokenless" --url "unix://$work/redis" &
tokenless_pid=$!
check 'the gateway starts' until_true responds 200 live "127.0.0.1:$gateway/health/live"
check 'the gateway without tokens starts' until_true responds 200 live "127.0.0.1:$tokenless/health/live"
nginx -e stderr -p "$work" -c nginx.conf &
check 'nginx starts' until_true responds 200 live "$example_url/health/live"

"${curl[@]}" "$bare_url/events?type=idle&access_token=$token" >"$work/idle" &

for name in example bare; do
    url=${name}_url
    url=${!url}
    check "$name: publishing" publishes "$url" order.created "\"$name\""
    check "$name: a chunked body" publishes "$url" order.created 1 -H 'Transfer-Encoding: chunked'
    check "$name: history" history_has "$url" "\"$name\""
    check "$name: a token is required" responds 401 token "$url/stats"
    check "$name: an event stream" receives "$name.sse" . "$url" "sse.$name" "$url/events?type=sse.$name&access_token=$token"
    check "$name: the dashboard" dashboard_loads "$url"
    check "$name: other origins are refused" responds 403 --origin "$url/stats" -H 'Origin: https://elsewhere.example'
done
check 'example: the dashboard may publish' publishes "$example_url" a 1 -H "Origin: ${example_url%/bus}"
check 'example: HTTP/2' responds 200 'HTTP/2 200' "$example_url/health/live" -i
check 'example: an HTTP/2 connection outlasts 1000 requests' one_connection_serves 1010
check 'example: /bus redirects to /bus/' responds 301 /bus/ "$example_url" -I
check 'example: WebSocket' receives ws 'HTTP/1.1 101' "$example_url" general_updates -v --http1.1 \
    "$example_url/ws/tasks?access_token=$token" -H "Origin: ${example_url%/bus}" -H 'Connection: Upgrade' \
    -H 'Upgrade: websocket' -H 'Sec-WebSocket-Version: 13' -H 'Sec-WebSocket-Key: MDEyMzQ1Njc4OWFiY2RlZg=='
check 'example: a plain request to /ws gets its error over HTTP/2' responds 426 'is for WebSocket' "$example_url/ws"
check 'example: a gateway without tokens is not exposed' refuses_without_tokens
kill "$tokenless_pid" && wait "$tokenless_pid"
down=https://bus.example.com:$example_tokenless/bus
check 'example: without the gateway, EventSource is asked to retry' responds 200 'retry: ' \
    "$down/events?access_token=$token" -H 'Accept: text/event-stream'
check 'example: without the gateway, other clients of a stream get an error' responds 502 '' "$down/events"
check 'example: without the gateway, publishing fails' responds 502 '' "$down/api/events/publish" -d '{}' \
    -H 'Accept: text/event-stream'
check 'example: the logs show the outage, but no token' logs_have_no_token
check 'bare: the WebSocket error names the remedy' responds 426 'Upgrade header' "$bare_url/ws" -H 'Upgrade: websocket'
check 'bare: an idle stream carries comments' idle_stream_is_kept_alive
summary
