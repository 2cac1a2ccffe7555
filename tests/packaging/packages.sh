#!/usr/bin/env bash
# packages.sh [all]: builds the Debian and RPM packages inside the archive of `make dist`, and tests them. With all, it
# also checks that a build from a clone gives the same files, and installs the packages in a new Debian of this machine's
# release (as root, with debootstrap), where the quick start and the bindings must work. Called by `make check-packages`,
# which sets B, the build folder, and VERSION.
set -u
B=$(realpath "${B:-build}")
. tests/harness/check.sh
. tests/packaging/chroot.sh
unset MAKEFLAGS MFLAGS MAKELEVEL MAKEOVERRIDES
tmp=$(mktemp -d) || exit 1
trap 'rm -rf "$tmp"' EXIT
archive=$B/packages/libevbus-$VERSION.tar.gz
release=$tmp/project/libevbus
built=$release/build/packages
# Optimization would take most of the time.
[ "${1-}" = all ] || export DEB_BUILD_OPTIONS=noopt

one_version() { # wherever packagers want it written
    diff <(printf '%s\n' "$VERSION" "$VERSION" "$VERSION") <(
        sed -nE '1s/^libevbus \((.*)-[0-9]+\) .*/\1/p' pkgconfig/debian/changelog
        sed -nE 's/^Version: +//p' pkgconfig/rpm/libevbus.spec
        sed -nE 's/^pkgver=//p' pkgconfig/alpine/APKBUILD
    )
}

# Inside the repository of another project, whose files must not be packed instead.
unpack_archive() {
    git init -q "$tmp/project" && mkdir "$release" && tar -xf "$archive" --strip-components=1 -C "$release"
}

contents() { tar -tvf "$1" | grep -v '/$' | tr -s ' ' | sort; }

packs_itself() { # twice, because the second time there are build results
    make -s -C "$release" dist && make -s -C "$release" dist && diff <(contents "$archive") <(contents "$built/${archive##*/}")
}

builds_deb() {
    local package
    make -C "$release" deb || return
    for package in "$built"/deb/*.deb; do
        dpkg-deb -x "$package" "$tmp/deb" || return
    done
}

# Without optimization, which would take most of the time.
builds_rpm() {
    local package
    mkdir "$tmp/home" "$tmp/rpm" && echo '%optflags -O0' >"$tmp/home/.rpmmacros" && HOME=$tmp/home make -C "$release" rpm || return
    for package in "$built"/rpm/RPMS/*/*.rpm; do
        rpm2archive - <"$package" | tar -xz -C "$tmp/rpm" || return
    done
}

with_unpacked() { # with_unpacked ROOT COMMAND...: pkg-config finds only the files of the packages, unless PKG_CONFIG_PATH is set
    local lib
    lib=$(find "$1" -name libevbus.so -printf %h)
    env PATH="$1/usr/bin:$PATH" LD_LIBRARY_PATH="$lib" PKG_CONFIG_LIBDIR="$lib/pkgconfig" PKG_CONFIG_SYSROOT_DIR="$1" "${@:2}"
}

quick_start() { with_unpacked "$1" tests/packaging/packages/quickstart.sh README.md; } # quick_start ROOT

has_cmake_package() { ls "$(find "$1" -name libevbus.so -printf %h)"/cmake/evbus/evbus-config{,-version}.cmake; } # has_cmake_package ROOT

# They need the system's jansson and libevent.
examples_compile() { # examples_compile ROOT
    local path
    path=$(find "$1" -name evbus.pc -printf %h):$(pkg-config --variable=pc_path pkg-config)
    with_unpacked "$1" PKG_CONFIG_PATH="$path" tests/packaging/packages/examples.sh "$1"/usr/share/doc/libevbus-dev*/examples
}

abicheck_says() { # abicheck_says TEXT EDIT [LINK_ARGUMENT...]: of a library whose version script was edited by sed
    sed "$2" lib/libevbus.map >"$tmp/map"
    # shellcheck disable=SC2046
    ${CC:-cc} -shared -Wl,--version-script="$tmp/map" -o "$tmp/edited.so" "${@:3}" -Wl,--whole-archive "$B/libevbus.a" \
        -Wl,--no-whole-archive $(pkg-config --libs hiredis libevent openssl) || return
    make -s abicheck B="$B" ABI_OF="$tmp/edited.so" >"$tmp/abi" 2>&1 && return 1
    grep -F "$1" "$tmp/abi"
}

# The linker takes the first of two definitions.
abicheck_reports_signature() {
    echo 'int evbus_version_number(int added) { return added; }' | ${CC:-cc} -g -fPIC -c -o "$tmp/changed.o" -x c - &&
        abicheck_says "parameter 1 of type 'int' was added" '' "$tmp/changed.o" -Wl,--allow-multiple-definition
}

versioned_library() { # versioned_library NAME SCRIPT: with the functions one() and two()
    echo "$2" >"$tmp/map" &&
        echo 'void one(void) {} void two(void) {}' | ${CC:-cc} -shared -Wl,--version-script="$tmp/map" -o "$tmp/$1" -x c -
}

released_versions_are_closed() {
    local compare=(tests/packaging/symbol_versions.sh "$tmp/released.so")
    versioned_library released.so 'V1 { global: one; local: *; };' &&
        versioned_library good.so 'V1 { one; }; V2 { two; } V1;' && "${compare[@]}" "$tmp/good.so" &&
        versioned_library added.so 'V1 { one; two; };' && ! "${compare[@]}" "$tmp/added.so" &&
        versioned_library moved.so 'V1 { }; V2 { one; two; } V1;' && ! "${compare[@]}" "$tmp/moved.so"
}

# From clones in other folders, later.
same_again() {
    local clone
    for clone in one an/other; do
        git clone -q . "$tmp/$clone" &&
            CCACHE_DISABLE=1 SOURCE_DATE_EPOCH=0 make -s -j"$(pkgconfig/cpus.sh)" -C "$tmp/$clone" lib || return
    done
    cmp "$tmp"/{one,an/other}/build/libevbus.so && (umask 077 && make -C "$tmp/one" deb) || return
    cmp "$archive" "$tmp/one/build/packages/${archive##*/}" &&
        (cd "$built" && sha256sum deb/*.deb) | (cd "$tmp/one/build/packages" && sha256sum -c)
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
        mkdir "$root/packages" && cp README.md tests/packaging/packages/quickstart.sh "$built"/deb/*.deb "$root/packages" &&
        printf '#!/bin/sh\nexit 101\n' >"$root/usr/sbin/policy-rc.d" && chmod +x "$root/usr/sbin/policy-rc.d" &&
        in_new_system sh -ec '
            cd /packages
            apt-get -qy install --no-install-recommends ./*.deb gcc libc6-dev pkgconf redis-server
            ./quickstart.sh README.md'
}

speaks_languages() { # with what Debian has for them, and Node.js 26
    in_new_system apt-get -qy install --no-install-recommends g++ ca-certificates cargo git golang-go luajit luarocks \
        lua-cjson python3-venv && chroot_add_node "$tmp/chroot" &&
        cp -r --parents examples/{cpp,go,lua,node,python,rust} tests/harness/readme.sh "$tmp/chroot/packages" &&
        cp /etc/ssl/certs/ca-certificates.crt "$tmp/chroot/etc/ssl/certs/" &&
        in_new_system sh -c 'cd /packages && tests/harness/readme.sh cpp go lua node python rust'
}

check 'one version' one_version
check 'the archive unpacks' unpack_archive
check 'make dist inside the archive packs the same files' packs_itself
for format in deb rpm; do
    check "make $format inside the archive" "builds_$format"
    check "$format: the quick start, with the packages unpacked" quick_start "$tmp/$format"
    check "$format: the CMake package" has_cmake_package "$tmp/$format"
    check "$format: the installed examples compile" examples_compile "$tmp/$format"
done
check 'lintian finds no errors' lintian --allow-root --fail-on error "$built"/deb/*.changes
check 'make abicheck reports a removed function' abicheck_says 'int evbus_version_number()' '/evbus_version_number;/d'
check 'and a changed signature' abicheck_reports_signature
check 'a released symbol version neither gains nor loses a function' released_versions_are_closed
if [ "${1-}" = all ]; then
    check 'the same again, built elsewhere' same_again
    check 'the quick start, with the packages installed in a new system' works_installed
    check 'the READMEs for other languages, there' speaks_languages
fi
summary
