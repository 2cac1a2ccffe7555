#!/usr/bin/env bash
# bring.sh FOLDER RELEASE PACKAGE: a server as FOLDER/bin/redis-server. PACKAGE is one of that Debian release, or, with
# RELEASE conda-forge, one that micromamba finds there. Nothing is installed: apt works with lists and a cache of its
# own, and the server brings all its libraries along. The last line of what it prints says why it failed.
set -eu
. tests/harness/download.sh
folder=$1 release=$2 package=$3

# Redis and its kin are one program with several names. The package of tools has it as the one that checks files.
from_debian() {
    local deb program loader libraries
    fetch_lists deb "$release" "${release%-backports}"
    or_exit "$release has no $package, or the mirror does not answer" \
        private_apt --no-install-recommends --download-only -t "$release" install "$package"
    for deb in "$folder"/cache/archives/*.deb; do
        dpkg-deb -x "$deb" "$folder/tree"
    done
    program=$(find "$folder/tree/usr/bin" -name '*-check-rdb')
    ln -s "${program##*/}" "${program%-check-rdb}-server"
    loader=$(find "$folder/tree" -path '*-linux-gnu*/ld-linux*' | head -n 1)
    libraries=$(dirname "$loader")
    printf '#!/bin/sh\nexec "%s" --library-path "%s" "%s" "$@"\n' "$loader" \
        "$libraries:$folder/tree/usr/lib/${libraries##*/}" "${program%-check-rdb}-server" >"$folder/server"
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
mv "$folder/server" "$folder/bin/redis-server"
