# shellcheck shell=bash
# For the bindings that ask pkg-config for the library. Sets B, `here` and `tmp`, a folder that is removed at the end.
. tests/harness/check.sh
here=$PWD
mkdir -p "${B:=build}/languages"
B=$(realpath "$B")
tmp=$(mktemp -d) || exit 1
trap 'rm -rf "$tmp"' EXIT
unset "${!EVBUS_@}" "${!REDIS_@}"

# pkg-config answers as if the headers here and the library in B were installed.
number=$(awk '/define EVBUS_VERSION_NUMBER/ { print $3 }' include/evbus.h)
version=$((number >> 16)).$((number >> 8 & 255)).$((number & 255))
sed "s|@PREFIX@|$here|; s|@INCLUDEDIR@|$here/include|; s|@LIBDIR@|$B|; s|@VERSION@|$version|; s|@PKGS@||" \
    pkgconfig/evbus.pc.in >"$tmp/evbus.pc"
export PKG_CONFIG_PATH=$tmp LD_LIBRARY_PATH=$B
