#!/usr/bin/env bash
# Builds $B/bench/receive_LANGUAGE, which takes burst|steady and evbus|peer, for each language whose tools and Redis
# client are installed, and $B/bench/node/{traffic,jobs}.mjs. The suite names what is missing. B is the build folder,
# and NPM_PEERS lists the packages to fetch.
set -eu
B=$(realpath "${B:-build}")
here=$PWD/tests/bench/receivers
out=$B/bench
. tests/harness/gopath.sh

wrapper() { # wrapper LANGUAGE COMMAND...
    cat >"$out/receive_$1" <<END
#!/bin/sh
export EVBUS_LIBRARY='$B/libevbus.so.0' PYTHONPATH='$PWD/examples/python' PYTHONDONTWRITEBYTECODE=1
exec '$out/feeder' "\$1" $(printf '%q ' "${@:2}")"\$2"
END
    chmod +x "$out/receive_$1"
}

rm -f "$out"/receive_{python,node,go} "$out"/node/{traffic.mjs,jobs.mjs,node_modules/evbus}
for python in /usr/bin/python3 python3; do
    "$python" -c 'import redis.asyncio' 2>/dev/null && wrapper python "$python" "$here/receive.py" && break
done

if command -v npm >/dev/null; then
    B=$B tests/bindings/node.sh build >/dev/null
    mkdir -p "$out/node"
    # shellcheck disable=SC2086
    npm install --prefix "$out/node" --loglevel=error --no-save --no-package-lock --no-audit --no-fund \
        --ignore-scripts --prefer-offline $NPM_PEERS >/dev/null
    ln -sfn "$B/languages/node/evbus" "$out/node/node_modules/evbus"
    cp "$here/receive.mjs" "$out/node/"
    cp tests/bench/traffic_node.mjs "$out/node/traffic.mjs"
    cp tests/bench/jobs_node.mjs "$out/node/jobs.mjs"
    wrapper node node "$out/node/receive.mjs"
fi

if command -v go >/dev/null && gopath_go list github.com/gomodule/redigo/redis >/dev/null 2>&1; then
    gopath_go build -o "$out/receive-go" "$here/receive.go"
    wrapper go "$out/receive-go"
fi
