#!/usr/bin/env bash
# fetch.sh FOLDER SOURCE...: puts a hiredis into FOLDER, from the first source that has one. A source is a Debian suite
# or conda-forge. Nothing is installed. Use it with PKG_CONFIG_PATH=FOLDER/lib/pkgconfig.
set -eu
. tests/harness/download.sh
rm -rf "$1"
mkdir -p "$1"
prefix=$(realpath "$1")
folder=$prefix/download

# From the source package, because a newer suite's binary may need a newer C library.
from_debian() { # from_debian SUITE
    fetch_lists deb-src "$1"
    or_exit "$1 has no hiredis, or the mirror does not answer" private_apt source --download-only hiredis
    or_exit 'cannot unpack it' tar -xf hiredis_*.orig.tar.*z --strip-components=1 --no-same-owner
    or_exit 'it does not compile' env -u MAKEFLAGS -u CFLAGS -u CPPFLAGS -u LDFLAGS \
        make OPTIMIZATION=-O0 WARNINGS=-w DEBUG_FLAGS= libhiredis.a
    cp -r ./*.h adapters "$prefix/include/hiredis" && cp libhiredis.a "$prefix/lib"
}

from_conda_forge() {
    fetch_conda --no-deps libhiredis
    cp -r tree/include "$prefix" && cp -P tree/lib/libhiredis.so* "$prefix/lib"
}

fetch() ( # fetch SOURCE
    rm -rf "$folder" && mkdir -p "$folder" "$prefix"/{include/hiredis,lib/pkgconfig} && cd "$folder" || exit
    if [ "$1" = conda-forge ]; then
        from_conda_forge
    else
        from_debian "$1"
    fi
)

for source in "${@:2}" ''; do
    or_exit 'Cannot download hiredis: install 1.1 or later in any folder, and set PKG_CONFIG_PATH.' test -n "$source" >&2
    fetch "$source" >"$prefix/$source.log" 2>&1 && break
    echo "No hiredis from $source: $(tail -n 1 "$prefix/$source.log"); see $1/$source.log" >&2
done
rm -rf "$folder"

cat >"$prefix/lib/pkgconfig/hiredis.pc" <<END
Name: hiredis
Description: hiredis for tests
Version: $(awk '/^#define HIREDIS_(MAJOR|MINOR|PATCH) / { print $3 }' "$prefix/include/hiredis/hiredis.h" | paste -sd .)
Cflags: -I$prefix/include -I$prefix/include/hiredis
Libs: -L$prefix/lib -Wl,-rpath,$prefix/lib -lhiredis
END
