#!/usr/bin/env bash
# bring.sh FOLDER RELEASE PACKAGE [NAME]: downloads a server as FOLDER/bin/NAME, by default redis-server. PACKAGE is one
# of that Debian release, or, with RELEASE conda-forge, one that micromamba finds there. Nothing is installed: apt has
# its own lists and cache, and the server's libraries are downloaded too. After a failure, the last line gives the reason.
set -eu
. tests/harness/download.sh
folder=$1 release=$2 package=$3 name=${4:-redis-server}

# Redis and its forks are one program with several names. Their tools package has it under the name *-check-rdb.
find_debian_program() {
    local checker
    if [ "$name" = redis-server ]; then
        checker=$(find "$folder/tree/usr/bin" -name '*-check-rdb')
        ln -s "${checker##*/}" "${checker%-check-rdb}-server"
        echo "${checker%-check-rdb}-server"
    else
        find "$folder/tree/usr" -path "*bin/$name" | head -n 1
    fi
}

from_debian() {
    local deb program loader libraries
    fetch_lists deb "$release" "${release%-backports}"
    or_exit "$release has no $package, or the mirror does not answer" \
        private_apt --no-install-recommends --download-only -t "$release" install "$package"
    for deb in "$folder"/cache/archives/*.deb; do
        dpkg-deb -x "$deb" "$folder/tree"
    done
    program=$(find_debian_program)
    loader=$(find "$folder/tree" -path '*-linux-gnu*/ld-linux*' | head -n 1)
    libraries=$(dirname "$loader")
    printf '#!/bin/sh\nexec "%s" --library-path "%s" "%s" "$@"\n' "$loader" \
        "$libraries:$folder/tree/usr/lib/${libraries##*/}" "$program" >"$folder/server"
}

from_conda_forge() {
    fetch_conda "$package"
    printf '#!/bin/sh\nexec "%s" "$@"\n' "$(find "$folder/tree/bin" -name '*-server' | head -n 1)" >"$folder/server"
}

rm -rf "$folder"
mkdir -p "$folder/bin"
folder=$(realpath "$folder")
if [ "$release" = conda-forge ]; then
    from_conda_forge
else
    from_debian
fi
rm -rf "$folder/cache" "$folder/state"
chmod +x "$folder/server"
or_exit 'the server does not start' "$folder/server" --version
mv "$folder/server" "$folder/bin/$name"
