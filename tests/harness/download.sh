# shellcheck shell=bash
# Downloads from this machine's Debian mirror and from conda-forge, for scripts that source this file. All lists and
# caches are in the caller's $folder, an absolute path, so nothing is installed and root is not needed.
# shellcheck disable=SC2154
apt_options=() # the caller may add some

or_exit() { # or_exit MESSAGE COMMAND...: prints MESSAGE and exits if the command fails
    "${@:2}" && return
    echo "$1"
    exit 1
}

private_apt() {
    apt-get -qy -c "$folder/apt.conf" -o APT::Sandbox::User=root -o Dir::Cache="$folder/cache" \
        -o Dir::State="$folder/state" -o Dir::State::status="$folder/status" \
        -o Dir::Etc::SourceList="$folder/sources.list" -o Dir::Etc::SourceParts=/dev/null \
        -o Dir::Etc::Preferences=/dev/null -o Dir::Etc::PreferencesParts=/dev/null "${apt_options[@]}" "$@"
}

debian_mirror() {
    # shellcheck disable=SC2016
    apt-get indextargets --format '$(REPO_URI)' 'Created-By: Packages' 'Origin: Debian' 'Component: main' |
        grep -v -e '^cdrom:' -e debian-security | head -n 1
}

security_mirror() {
    # shellcheck disable=SC2016
    apt-get indextargets --format '$(REPO_URI)' 'Created-By: Packages' 'Label: Debian-Security' | head -n 1
}

fetch_lists() { # fetch_lists deb|deb-src SUITE...
    local uri suite
    mkdir -p "$folder"/{state/lists/partial,cache/archives/partial}
    : >"$folder/status"
    # The machine's hooks would refresh its own caches.
    printf '#clear APT::Update::%s;\n' Pre-Invoke Post-Invoke Post-Invoke-Success >"$folder/apt.conf"
    : >"$folder/sources.list"
    for suite in $(printf '%s\n' "${@:2}" | sort -u); do
        case $suite in
        *-security) uri=$(security_mirror) || : ;;
        *) uri=$(debian_mirror) || : ;;
        esac
        or_exit "apt has no Debian mirror here for $suite" test -n "$uri"
        echo "$1 [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg] $uri $suite main" >>"$folder/sources.list"
    done
    or_exit "the mirror has no $2" private_apt -o APT::Update::Error-Mode=any update
}

fetch_conda() { # fetch_conda [OPTION...] PACKAGE: into $folder/tree
    or_exit 'micromamba is not installed' command -v micromamba
    or_exit "conda-forge has no ${*: -1}, or does not answer" env HOME="$folder" MAMBA_ROOT_PREFIX="$folder/cache" \
        micromamba create -y --no-rc -p "$folder/tree" -c conda-forge "$@"
}
