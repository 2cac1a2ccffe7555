#!/usr/bin/env bash
# Runs the README's commands, "make deps demo" and "make deps check", on the committed tree in clean Debian chroots.
# Called by `make check-distros`; needs root and debootstrap.
#
# DISTROS       Debian releases: "12 13"
# DISTRO_USERS  "root user"; user is an ordinary user with sudo
# DISTRO_TESTS  run only these test programs, in the chroot that the last run left, if there is one
# DISTRO_CACHE  where base systems, chroots and logs are kept (see chroot.sh); it may be removed at any time
# V and EVB_TEST_* are passed on.
set -uo pipefail
. tests/harness/check.sh
. tests/packaging/chroot.sh

declare -A codenames=([12]=bookworm [13]=trixie)
declare -A homes=([root]=/root [user]=/home/user)
read -ra releases <<<"${DISTROS:-12 13}"
read -ra users <<<"${DISTRO_USERS:-root user}"
settings=()
for name in V "${!EVB_TEST_@}" "${!CK_@}"; do
    [ -z "${!name-}" ] || settings+=("$name=${!name}")
done

refuse() {
    echo "check-distros: $1" >&2
    exit 2
}

# All that a reader of the README has before its first command: make, and for an ordinary user sudo.
create() { # create CODENAME ROOT USER
    chroot_create "$1" "$2" &&
        chroot_run "$2" sh -ec 'apt-get -q update; apt-get -qy install --no-install-recommends make' || return
    [ "$3" = root ] || chroot_run "$2" sh -ec '
        apt-get -qy install --no-install-recommends sudo
        useradd --create-home user
        echo "user ALL=(ALL) NOPASSWD: ALL" >/etc/sudoers.d/user'
}

prepare() { # prepare CODENAME ROOT USER
    if [ -z "${DISTRO_TESTS-}" ] || [ ! -e "$2.index" ]; then
        create "$@" || return
    fi
    chroot_check_out "$2" "${homes[$3]}/libevbus" "$commit" && chroot_run "$2" chown -R "$3:" "${homes[$3]}/libevbus"
}

run_as() { # run_as ROOT USER COMMAND...: in the tree, with the environment of a login
    # shellcheck disable=SC2016
    chroot_run "$1" runuser --login "$2" --shell /bin/sh -- -c 'cd libevbus && exec env LANG=C.UTF-8 "$@"' sh \
        "${settings[@]}" "${@:3}"
}

step() { # step TITLE LOG COMMAND...: one line, and what failed or was skipped
    local title=$1 log=$2 start=$SECONDS verdict=ok
    "${@:3}" >"$log" 2>&1 || verdict=FAIL
    printf '%-4s %-38s %4d s  %s\n' $verdict "$title" $((SECONDS - start)) \
        "$(grep -E '^[0-9]+ passed, [0-9]+ failed' "$log" | tail -n 1)"
    if [ $verdict = ok ]; then
        passed=$((passed + 1))
        grep '^skipped: ' "$log" | sed 's/^/     /'
        return 0
    fi
    failed=$((failed + 1))
    {
        grep -E '^(FAIL|skipped: |[^ ]+:[0-9]+:[FE]:)' "$log" || tail -n 20 "$log"
        echo "The whole output is in $log"
    } | sed 's/^/     /'
    return 1
}

try() { # try RELEASE USER
    local codename=${codenames[$1]} user=$2 title="Debian $1, $2"
    local root=$chroot_cache/$codename/$user
    chroot_folder "$codename" && exec 9>"$root.lock" || exit
    flock -n 9 || refuse "another run is using $root"
    step "$title: set-up" "$root.setup.log" prepare "$codename" "$root" "$user" || return
    if [ -n "${DISTRO_TESTS-}" ]; then
        step "$title: selected tests" "$root.only.log" run_as "$root" "$user" make deps check-only ONLY="$DISTRO_TESTS"
    else
        step "$title: make deps demo" "$root.demo.log" run_as "$root" "$user" make deps demo
        step "$title: make deps check" "$root.check.log" run_as "$root" "$user" make deps check
    fi
    chroot_keep_packages "$codename" "$root"
}

for release in "${releases[@]}"; do
    [ -n "${codenames[$release]-}" ] || refuse "DISTROS: $release is not one of: ${!codenames[*]}"
done
for user in "${users[@]}"; do
    [ -n "${homes[$user]-}" ] || refuse "DISTRO_USERS: $user is not one of: ${!homes[*]}"
done
obstacle=$(chroot_obstacle)
[ -z "$obstacle" ] || refuse "$obstacle"
commit=$(git rev-parse --short HEAD) || refuse 'it tests the last commit, so run it in a git clone'
git diff --quiet HEAD || echo "Uncommitted changes are not tested."
echo "Testing $commit; chroots and logs are in $chroot_cache"

trap 'exit 130' INT TERM
for release in "${releases[@]}"; do
    for user in "${users[@]}"; do
        try "$release" "$user"
    done
done
summary
