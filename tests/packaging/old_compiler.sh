#!/usr/bin/env bash
# make, CMake, Meson and pip refuse a compiler that is too old, and name the cause and the remedy.
set -u
. tests/harness/check.sh
unset MAKEFLAGS MFLAGS MAKELEVEL MAKEOVERRIDES CFLAGS CPPFLAGS LDFLAGS
export PIP_NO_INDEX=1 PIP_DISABLE_PIP_VERSION_CHECK=1 PIP_NO_CACHE_DIR=1 PYTHONDONTWRITEBYTECODE=1
tmp=$(mktemp -d) || exit 1
trap 'rm -rf "$tmp"' EXIT

pretend() { # pretend NAME COMPILER MACRO VERSION: the compiler, with another major version
    printf '#!/bin/sh\nexec %s -Wno-builtin-macro-redefined -U%s -D%s=%s "$@"\n' "$2" "$3" "$3" "$4" >"$tmp/$1"
    chmod +x "$tmp/$1"
}

with_make() { make -s B="$1/build" lib; }
with_cmake() { cmake -S pkgconfig -B "$1/build"; }
with_pip() { python3 -m pip install --target "$1" "${@:2}" examples/python; }

with_meson() {
    ln -s "$PWD" "$1/libevbus" && printf '%s\n' "project('hello', 'c')" "subdir('libevbus/pkgconfig')" >"$1/meson.build" &&
        meson setup "$1/build" "$1"
}

refuses() { # refuses TOOL COMPILER
    local folder said
    folder=$(mktemp -d "$tmp/$1.XXXXXX") || return
    said=$(CC=$2 "with_$1" "$folder" 2>&1) && return 1
    echo "$said"
    [[ $(tr -s ' \n' ' ' <<<"$said") == *"needs GCC 16 or Clang 22, or later; \"$2\" is older"*'Set CC to'* ]]
}

pip_takes_the_remedy() { CC=$tmp/gcc-15 with_pip "$tmp/installed" --config-settings library=installed; }

pretend gcc-15 gcc __GNUC__ 15
pretend clang-21 clang-22 __clang_major__ 21
for tool in make cmake meson pip; do
    if [ $tool != pip ] && ! command -v $tool >/dev/null; then
        skip "$tool refuses an old compiler" "$tool is not installed"
        continue
    fi
    check "$tool refuses GCC 15" refuses $tool "$tmp/gcc-15"
    if command -v gcc-12 >/dev/null; then
        check "$tool refuses GCC 12, which does not know C23" refuses $tool "$(command -v gcc-12)"
    else
        skip "$tool refuses GCC 12" 'gcc-12 is not installed'
    fi
done
check 'make refuses Clang 21' refuses make "$tmp/clang-21"
check 'with library=installed, pip needs no compiler' pip_takes_the_remedy
summary
