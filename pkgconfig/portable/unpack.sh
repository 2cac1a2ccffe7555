#!/usr/bin/env bash
# unpack.sh FOLDER x86_64|aarch64 PACKAGE...: unpacks Debian 12's packages for that processor, with their dependencies
# and security updates, into FOLDER/tree, and lists them in FOLDER/versions. Nothing is installed.
set -euo pipefail
. tests/harness/download.sh
declare -A architectures=([x86_64]=amd64 [aarch64]=arm64)
apt_options=(-o "APT::Architecture=${architectures[$2]}" -o "APT::Architectures=${architectures[$2]}")
mkdir -p "$1"
folder=$(realpath "$1")

download() {
    fetch_lists deb bookworm bookworm-updates bookworm-security
    or_exit 'the mirror lacks a package, or does not answer' private_apt --no-install-recommends --download-only install "$@"
}

if ! (download "${@:3}") >"$folder/log" 2>&1; then
    echo "Cannot download Debian's packages: $(tail -n 1 "$folder/log"); see $folder/log." >&2
    exit 1
fi

for deb in "$folder"/cache/archives/*.deb; do
    dpkg-deb -x "$deb" "$folder/tree"
    dpkg-deb --show "$deb"
done >"$folder/versions"
rm -rf "$folder/cache" "$folder/state"

# An absolute link would lead the linker to this machine's libraries.
find "$folder/tree" -lname '/*' | while read -r link; do
    ln -sfn "$(realpath -ms --relative-to="${link%/*}" "$folder/tree$(readlink "$link")")" "$link"
done
