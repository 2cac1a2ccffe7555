#!/usr/bin/env bash
# Writes the samples, and $B/bench/carry_NAME for the tool, the gateway and each language whose tools are installed. Each
# takes evbus|peer and a sample's name. B is the build folder. receivers/build.sh has prepared Node.js.
set -eu
B=$(realpath "${B:-build}")
here=$PWD/tests/bench/values
out=$B/bench
. tests/harness/gopath.sh

wrapper() { # wrapper NAME: the command on standard input gets the side in $side, and the sample's path in $sample
    cat >"$out/carry_$1" <<END
#!/bin/sh
export LD_LIBRARY_PATH='$B' PYTHONPATH='$PWD/examples/python' PYTHONDONTWRITEBYTECODE=1 LUA_PATH='$PWD/examples/lua/?.lua;;'
side=\$1 sample='$out/samples/'\$2
$(cat)
END
    chmod +x "$out/carry_$1"
}

language() { wrapper "$1" <<<"exec $(printf '%q ' "${@:2}")\"\$side\" \"\$sample\""; } # language NAME COMMAND...

program() { # program NAME PATH
    wrapper "$1" <<END
[ "\$side" = evbus ] || exec '$out/peer_jansson' "\$sample"
exec python3 '$here/carry_program.py' $1 '$2' "\$sample"
END
}

rm -f "$out"/carry_*
mkdir -p "$out/samples"
python3 "$here/samples.py" "$out/samples"
program tool "$B/evbus"
[ ! -x "$B/evbus-gateway" ] || program gateway "$B/evbus-gateway"
language python python3 "$here/carry.py"
! luajit -e 'require "cjson"' 2>/dev/null || language lua luajit "$here/carry.lua"
if [ -e "$out/node/node_modules/evbus" ]; then
    cp "$here/carry.mjs" "$out/node/"
    language node node "$out/node/carry.mjs"
fi
if command -v go >/dev/null; then
    gopath_go build -o "$out/carry-go" "$here/carry.go"
    language go "$out/carry-go"
fi
