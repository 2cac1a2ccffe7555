#!/usr/bin/env bash
# packages.sh [all]: whether the packages that `make deb` has made are good. With all also whether they are the same
# when built again, and whether apt installs them into a new Debian of this machine's release, as root with debootstrap, and
# the quick start and the packages for other languages work there. B is the build folder, VERSION the release's. Called by `make check-packages`.
set -u
B=$(realpath "${B:-build}")
. tests/harness/check.sh
unset MAKEFLAGS MFLAGS MAKELEVEL MAKEOVERRIDES
tmp=$(mktemp -d) || exit 1
trap 'rm -rf "$tmp"' EXIT

one_version() { # wherever packagers want it written
    diff <(printf '%s\n' "$VERSION" "$VERSION" "$VERSION") <(
        sed -nE '1s/^libevbus \((.*)-[0-9]+\) .*/\1/p' pkgconfig/debian/changelog
        sed -nE 's/^Version: +//p' pkgconfig/rpm/libevbus.spec
        sed -nE 's/^pkgver=//p' pkgconfig/alpine/APKBUILD
    )
}

works_unpacked() { # without root, and without what else the packages depend on
    local package lib
    for package in "$B"/packages/deb/*.deb; do
        dpkg-deb -x "$package" "$tmp/root" || return
    done
    lib=$(dirname "$tmp"/root/usr/lib/*/libevbus.so)
    env PATH="$tmp/root/usr/bin:$PATH" LD_LIBRARY_PATH="$lib" PKG_CONFIG_LIBDIR="$lib/pkgconfig" \
        PKG_CONFIG_SYSROOT_DIR="$tmp/root" tests/packaging/packages/quickstart.sh README.md
}

watches_the_abi() { # a library without evbus_version() and evbus_version_number()
    sed 's/evbus_\*/evbus_[!v]*/' lib/libevbus.map >"$tmp/map"
    # shellcheck disable=SC2046
    ${CC:-cc} -shared -Wl,--version-script="$tmp/map" -o "$tmp/less.so" -Wl,--whole-archive "$B/libevbus.a" \
        -Wl,--no-whole-archive $(pkg-config --libs hiredis libevent openssl) || return
    make -s abicheck B="$B" ABI_OF="$tmp/less.so" >"$tmp/abi" 2>&1 && return 1
    grep -F 'int evbus_version_number()' "$tmp/abi"
}

# From clones in other folders, later.
same_again() {
    local clone
    for clone in one an/other; do
        git clone -q . "$tmp/$clone" &&
            CCACHE_DISABLE=1 SOURCE_DATE_EPOCH=0 make -s -j"$(pkgconfig/cpus.sh)" -C "$tmp/$clone" lib || return
    done
    cmp "$tmp"/{one,an/other}/build/libevbus.so && (umask 077 && make -C "$tmp/one" deb) || return
    (cd "$B/packages" && sha256sum ./*.tar.gz deb/*.deb) | (cd "$tmp/one/build/packages" && sha256sum -c)
}

in_new_system() { # in_new_system COMMAND...: without the environment of this one, but with its certificates
    unshare --mount --pid --fork --mount-proc="$tmp/chroot/proc" chroot "$tmp/chroot" \
        env -i HOME=/root PATH=/usr/sbin:/usr/bin:/sbin:/bin DEBIAN_FRONTEND=noninteractive LC_ALL=C.UTF-8 "$@"
}

# No service starts there: the quick start has a server of its own.
works_installed() {
    local root=$tmp/chroot mirror
    # shellcheck disable=SC2016
    mirror=$(apt-get indextargets --format '$(REPO_URI)' 'Created-By: Packages' 'Origin: Debian' 'Component: main' |
        grep -v '^cdrom:' | head -n 1)
    debootstrap --variant=minbase "$(. /etc/os-release && echo "$VERSION_CODENAME")" "$root" "$mirror" &&
        mkdir "$root/packages" && cp README.md tests/packaging/packages/quickstart.sh "$B"/packages/deb/*.deb "$root/packages" &&
        printf '#!/bin/sh\nexit 101\n' >"$root/usr/sbin/policy-rc.d" && chmod +x "$root/usr/sbin/policy-rc.d" &&
        in_new_system sh -ec '
            cd /packages
            apt-get -qy install --no-install-recommends ./*.deb gcc libc6-dev pkgconf redis-server
            ./quickstart.sh README.md'
}

speaks_languages() { # with what Debian has for them
    in_new_system apt-get -qy install --no-install-recommends g++ ca-certificates cargo git golang-go luajit luarocks \
        lua-cjson nodejs npm python3-venv &&
        cp -r --parents examples/{cpp,go,lua,node,python,rust} tests/harness/readme.sh "$tmp/chroot/packages" &&
        cp /etc/ssl/certs/ca-certificates.crt "$tmp/chroot/etc/ssl/certs/" &&
        in_new_system sh -c 'cd /packages && tests/harness/readme.sh cpp go lua node python rust'
}

check 'one version' one_version
check 'lintian finds no errors' lintian --allow-root --fail-on error "$B"/packages/deb/*.changes
check 'the quick start, with the packages unpacked' works_unpacked
check 'make abicheck misses a function that is gone' watches_the_abi
if [ "${1-}" = all ]; then
    check 'the same again, built elsewhere' same_again
    check 'the quick start, with the packages installed in a new system' works_installed
    check 'the READMEs for other languages, there' speaks_languages
fi
summary
