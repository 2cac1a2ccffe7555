#!/usr/bin/env bash
# A released binding passes its own tests with the library in B, except those that compare it with the header or the
# version. It is compiled with the header of its release. Called through a link named binding_LANGUAGE_COMMIT.
set -u
. tests/harness/check.sh
B=$(realpath "${B:-build}")
IFS=_ read -r _ language release <<<"${0##*/}"
tree=$B/released/$release
built=$tree/bindings/$language
mkdir -p "$built" || exit 1
unset "${!EVBUS_@}" "${!REDIS_@}"
export PKG_CONFIG_PATH=$built LD_LIBRARY_PATH=$B EVBUS_LIBRARY=$B/libevbus.so.0
printf 'Name: evbus\nDescription: evbus\nVersion: 0\nCflags: -I%s\nLibs: -L%s -levbus\n' "$tree/include" "$B" >"$built/evbus.pc"

test_cpp() {
    "${CXX:-c++}" -std=c++17 -I. -I"$tree/include" test.cpp -L"$B" -levbus -pthread -o "$built/test" && "$built/test"
}

test_go() { GOFLAGS='' GOPROXY=off go test -count=1 .; }

test_lua() { busted --lua=luajit --lpath='./?.lua'; }

test_node() {
    { [ -e node_modules ] || npm install --no-save --no-package-lock --no-audit --no-fund --loglevel=error; } &&
        sed -i "s/^test('version, functions/test.skip('version, functions/" test/local.test.js && npm test
}

test_python() {
    local file modules=()
    for file in tests/test_*.py; do
        [ "$file" = tests/test_header.py ] || modules+=("$(basename "$file" .py)")
    done
    PYTHONPATH=$PWD:$PWD/tests python3 -m unittest "${modules[@]}"
}

test_rust() {
    [ ! -d ~/.rustup ] || export RUSTUP_HOME=${RUSTUP_HOME:-~/.rustup}
    CARGO_TARGET_DIR=$built/target cargo test --quiet --locked --tests
}

cd "$tree/examples/$language" || exit 1
check "the tests of $release's binding for $language" "test_$language"
summary
