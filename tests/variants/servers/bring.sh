#!/usr/bin/env bash
# bring.sh FOLDER RELEASE PACKAGE: a server as FOLDER/bin/redis-server. PACKAGE is one of that Debian release, or, with
# RELEASE conda-forge, one that micromamba finds there. Nothing is installed: apt works with lists and a cache of its
# own, and the server brings all its libraries along. The last line of what it prints says why it failed.
set -eu
folder=$1 release=$2 package=$3

quietly() { # quietly SENTENCE COMMAND...: SENTENCE is for the case that it fails
    "${@:2}" && return
    echo "$1"
    exit 1
}

apart() {
    apt-get -qy -o APT::Sandbox::User=root -o Dir::State="$folder/state" -o Dir::State::status="$folder/status" \
        -o Dir::Cache="$folder/cache" -o Dir::Etc::SourceList="$folder/sources.list" -o Dir::Etc::SourceParts=/dev/null \
        -o Dir::Etc::Preferences=/dev/null -o Dir::Etc::PreferencesParts=/dev/null "$@"
}

mirror() { # this machine's
    # shellcheck disable=SC2016
    apt-get indextargets --format '$(REPO_URI)' 'Created-By: Packages' 'Origin: Debian' 'Component: main' |
        grep -v '^cdrom:' | head -n 1
}

# Redis and its kin are one program with several names. The package of tools has it as the one that checks files.
from_debian() {
    local uri suite deb program loader libraries
    uri=$(mirror) || :
    [ -n "$uri" ] || quietly 'apt has no Debian mirror here' false
    mkdir -p "$folder"/{state/lists/partial,cache/archives/partial,tree}
    : >"$folder/status"
    for suite in "$release" "${release%-backports}"; do
        echo "deb [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg] $uri $suite main"
    done | sort -u >"$folder/sources.list"
    quietly "the mirror has no $release" apart -o APT::Update::Error-Mode=any update
    quietly "$release has no $package, or the mirror does not answer" \
        apart --no-install-recommends --download-only -t "$release" install "$package"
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
    command -v micromamba || quietly 'micromamba is not installed' false
    quietly "conda-forge has no $package, or does not answer" env HOME="$folder" MAMBA_ROOT_PREFIX="$folder/cache" \
        micromamba create -y --no-rc -p "$folder/tree" -c conda-forge "$package"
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
quietly 'the server does not start' "$folder/server" --version
mv "$folder/server" "$folder/bin/redis-server"
