# shellcheck shell=bash
# Clean Debian systems in folders, for the tests that install packages. Source this file; it needs root and debootstrap.
#
# Files are copied into a chroot, never bind-mounted, and its mounts exist only in the private namespace of one command.
# So nothing stays mounted, and removing a chroot cannot reach the host's files.
#
# DISTRO_CACHE keeps each release's base system (CODENAME/base.tar) and downloaded packages (CODENAME/debs).
chroot_cache=$(realpath -m "${DISTRO_CACHE:-/var/cache/libevbus-distros}")
PATH=$PATH:/usr/sbin:/sbin

# Prints why no chroot can be made here, or nothing.
chroot_obstacle() {
    if [ "$(id -u)" != 0 ]; then
        echo 'a chroot needs root'
    elif ! command -v debootstrap >/dev/null; then
        echo 'debootstrap is not installed: run "pkgconfig/install-deps.sh --packages"'
    elif ! unshare --mount --pid --fork true 2>/dev/null; then
        echo 'this system does not permit mount and PID namespaces'
    elif [ -z "$(host_mirror Debian)" ]; then
        echo 'apt knows no Debian mirror: add one, and run "apt-get update"'
    fi
}

host_mirror() { # host_mirror LABEL: where the host's apt gets the archive with this label
    # shellcheck disable=SC2016
    apt-get indextargets --format '$(REPO_URI)' 'Created-By: Packages' "Label: $1" 'Component: main' |
        grep -m 1 -E '^https?:'
}

# How the host's apt reaches its mirror. Its hooks stay out, because they call programs of the host.
host_apt_settings() {
    local scheme proxy
    for scheme in http https; do
        proxy=${scheme}_proxy
        [ -z "${!proxy-}" ] || echo "Acquire::$scheme::Proxy \"${!proxy}\";"
    done
    apt-config dump | grep -iE '^Acquire::(https?::|Check-|Retries|Force|Languages)'
}

# For root only: a chroot has setuid programs, and the address of a proxy may include a password.
chroot_folder() { # chroot_folder CODENAME
    install -d -m 700 "$chroot_cache/$1" "$chroot_cache/$1/debs"
}

chroot_download() ( # chroot_download CODENAME: base.tar, unless it is cached
    local folder=$chroot_cache/$1
    chroot_folder "$1" && exec 8>"$folder/base.lock" && flock 8 || exit
    [ ! -e "$folder/base.tar" ] || exit 0
    eval "$(apt-config shell http_proxy Acquire::http::Proxy https_proxy Acquire::https::Proxy)"
    export http_proxy https_proxy
    # In memory, because dpkg syncs each file that it unpacks.
    mkdir -p "$folder/base"
    # shellcheck disable=SC2016
    unshare --mount --propagation private --pid --fork --kill-child sh -ec '
        mount -t tmpfs -o mode=755 none "$1"
        debootstrap --variant=minbase "$2" "$1" "$3"
        rm -f "$1"/var/cache/apt/archives/*.deb
        tar -C "$1" --one-file-system --numeric-owner -cf "$1.part" .' sh "$folder/base" "$1" "$(host_mirror Debian)" &&
        rmdir "$folder/base" && mv "$folder/base.part" "$folder/base.tar"
)

chroot_create() { # chroot_create CODENAME ROOT: a minimal system, in place of whatever ROOT was
    local codename=$1 root=$2 security file files=(/etc/hosts /etc/resolv.conf)
    chroot_download "$codename" && rm -rf --one-file-system "$root" "$root.index" && mkdir -p "$root" &&
        tar -C "$root" --numeric-owner -xf "$chroot_cache/$codename/base.tar" || return
    security=$(host_mirror Debian-Security)
    {
        echo "deb $(host_mirror Debian) $codename main"
        [ -z "$security" ] || echo "deb $security $codename-security main"
    } >"$root/etc/apt/sources.list"
    host_apt_settings >"$root/etc/apt/apt.conf.d/90host"
    echo force-unsafe-io >"$root/etc/dpkg/dpkg.cfg.d/unsafe-io"
    ! grep -q https: "$root/etc/apt/sources.list" || files+=(/etc/ssl/certs/ca-certificates.crt)
    for file in "${files[@]}"; do
        [ ! -e "$file" ] || install -D -m 644 "$file" "$root$file" || return
    done
    cp -r "$chroot_cache/$codename/debs/." "$root/var/cache/apt/archives"
}

# With the index ROOT.index, git rewrites only the files that changed, so a reused chroot rebuilds only those.
chroot_check_out() { # chroot_check_out ROOT FOLDER COMMIT
    mkdir -p "$1$2" && GIT_INDEX_FILE=$1.index git -c core.checkStat=minimal -c core.trustctime=false \
        --work-tree="$1$2" read-tree -u --reset "$3"
}

chroot_keep_packages() { # chroot_keep_packages CODENAME ROOT: the next chroot need not download them
    find "$2/var/cache/apt/archives" -maxdepth 1 -name '*.deb' -exec cp -u -t "$chroot_cache/$1/debs" {} +
}

# Debian has no Node.js 26. conda-forge's finds its libraries by relative paths.
chroot_add_node() { # chroot_add_node ROOT
    tests/harness/fetch_conda.sh "$1/opt/node" nodejs=26 && ln -s /opt/node/tree/bin/{node,npm} "$1/usr/bin"
}

# chroot_run ROOT COMMAND...: as root, with a clean environment. Whatever the command leaves running ends with it.
# The shell stays as process 1, to reap orphans.
chroot_run() {
    # shellcheck disable=SC2016
    unshare --mount --propagation private --pid --fork --kill-child \
        env -i HOME=/root PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin LANG=C.UTF-8 \
        DEBIAN_FRONTEND=noninteractive bash -ec '
        mount --bind "$0" "$0"
        mount -t proc proc "$0/proc"
        mount -t sysfs -o ro sysfs "$0/sys"
        mount -t tmpfs tmpfs "$0/dev/shm"
        mount -t devpts -o newinstance,ptmxmode=666 devpts "$0/dev/pts"
        chroot "$0" "$@" || exit' "$@" </dev/null
}
