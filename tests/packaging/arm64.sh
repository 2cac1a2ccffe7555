#!/usr/bin/env bash
# Cross-compiles the unit tests of the committed tree for arm64 and runs them under qemu-user. The compiler and the
# arm64 libraries are installed in a Debian 13 chroot, which the next run reuses. Called by `make check-arm64`, which
# sets UNIT to the test programs; needs root and debootstrap.
set -euo pipefail
. tests/packaging/chroot.sh

obstacle=$(chroot_obstacle)
[ -z "$obstacle" ] || { echo "check-arm64: $obstacle" >&2 && exit 2; }
root=$chroot_cache/trixie/arm64
read -ra programs <<<"$UNIT"

create() {
    chroot_create trixie "$root" && chroot_run "$root" sh -ec '
        dpkg --add-architecture arm64
        printf "#!/bin/sh\nexit 101\n" | install /dev/stdin /usr/sbin/policy-rc.d
        apt-get -q update
        apt-get -qy install --no-install-recommends make gcc-aarch64-linux-gnu qemu-user redis-server \
            pkgconf:arm64 libc6-dev:arm64 check:arm64 libsqlite3-dev:arm64 \
            libevent-dev:arm64 libhiredis-dev:arm64 libjansson-dev:arm64 \
            liblua5.1-0-dev:arm64 libssl-dev:arm64' && chroot_keep_packages trixie "$root"
}

chroot_folder trixie
exec 9>"$root.lock"
flock 9
if [ ! -e "$root.index" ]; then
    echo "Installing the cross compiler in $root"
    create >"$root.setup.log" 2>&1 || { tail -n 40 "$root.setup.log" && exit 1; }
fi
chroot_check_out "$root" /libevbus HEAD
echo "Building $(git rev-parse --short HEAD) for arm64"
chroot_run "$root" make -s -C /libevbus -j"$(pkgconfig/cpus.sh)" LTO= CC=aarch64-linux-gnu-gcc AR=aarch64-linux-gnu-ar \
    PKG_CONFIG=aarch64-linux-gnu-pkg-config "${programs[@]/#/build/}"
chroot_run "$root" env --chdir=/libevbus V="${V-}" EVB_TEST_EMULATOR=qemu-aarch64 EVB_TEST_JOBS="$(pkgconfig/cpus.sh)" \
    EVB_TEST_SCALE=10 EVB_TEST_TIMEOUT="${EVB_TEST_TIMEOUT:-900}" CK_TIMEOUT_MULTIPLIER=10 tests/run.sh "${programs[@]}"
