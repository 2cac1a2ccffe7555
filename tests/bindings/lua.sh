#!/usr/bin/env bash
# The Lua module, examples/lua: lua.sh lints and tests. Or one of these: lua.sh build (the conformance driver), lua.sh
# lint. B is the build folder.
set -u
. tests/harness/check.sh
B=$(realpath "${B:-build}")
module=$PWD/examples/lua
unset "${!EVBUS_@}" "${!REDIS_@}" # of whoever runs this
export EVBUS_LIBRARY=$B/libevbus.so.0
valgrind=(valgrind -q --read-inline-info=no --undef-value-errors=no --error-exitcode=99)

build() {
    mkdir -p "$B/languages/lua"
    cat >"$B/languages/lua/driver" <<END
#!/bin/sh
export EVBUS_LIBRARY='$EVBUS_LIBRARY' LUA_PATH='$module/?.lua;;'
exec \${EVB_TEST_VALGRIND:+${valgrind[*]}} luajit '$PWD/tests/bindings/conformance/driver.lua' "\$@"
END
    chmod +x "$B/languages/lua/driver"
}

# What evbus.lua has of the header stands there, too: declarations line by line, codes and flags by name.
declared() {
    local status=0 name
    ! sed -n '/^ffi.cdef(\[\[/,/^]]/{//!p}' "$module/evbus.lua" | grep -vxFf <(sed 's/unsigned long/size_t/g; s/long long/int64_t/g' "$B/evbus-ffi.h") ||
        status=1
    while read -r name; do
        grep -qE "\<EVBUS_$name\>" "$B/evbus-ffi.h" || { echo "evbus-ffi.h has another value: $name" && status=1; }
    done < <(sed -nE 's/^local flags = //p; /^local codes/,/^}/p' "$module/evbus.lua" |
        grep -oE '\[-[0-9]+\] = "\w+"|\w+ = [0-9]+' |
        sed -E 's/\[(.*)\] = "(.*)"/\2 = \1/; s/.*/\U&/')
    grep -q "^version = \"$(luajit -e 'print(require("evbus").version)')-" "$module"/*.rockspec || {
        echo "the rockspec has another version than the library" && status=1
    }
    return "$status"
}

lint() {
    local status=0
    luacheck --quiet --std luajit+busted "$module" tests/bindings || status=1
    LUA_PATH="$module/?.lua;;" declared || status=1
    return "$status"
}

tests() { (cd "$module" && busted --lua=luajit --lpath='./?.lua'); }

under_valgrind() { # busted also succeeds if no test has the tag
    local printed status
    printed=$(cd "$module" && "${valgrind[@]}" luajit "$(command -v busted)" --lpath='./?.lua' --tags=valgrind 2>&1)
    status=$?
    echo "$printed"
    [ "$status" = 0 ] && ! grep -q '^0 successes' <<<"$printed"
}

case ${1-} in
build | lint) "$1" ;;
'')
    check 'luacheck, and the declarations' lint
    check 'the tests of the module' tests
    check 'its loops under valgrind' under_valgrind
    check 'the program of the README' tests/harness/readme.sh lua
    check 'the follow-up of the README' tests/harness/readme_follow_ups.sh lua
    check 'the shutdown of the README' tests/harness/readme_shutdown.sh lua
    summary
    ;;
*)
    echo "usage: $0 [build | lint]" >&2
    false
    ;;
esac
