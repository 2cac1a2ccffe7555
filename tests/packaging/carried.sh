#!/usr/bin/env bash
# carried.sh [all]: the packages of `make wheel` and `make npm`, and pip's build from a git URL. The programs of the
# READMEs run in a chroot that has only the interpreters and OpenSSL; with all, also in a minimal Debian, where pip and
# npm install the packages. The chroots need root, and the Debian also micromamba. Called by `make check-carried`, which sets B and VERSION.
set -uo pipefail
. tests/packaging/carried/setup.sh

wheel=$B/packages/evbus-$VERSION-py3-none-linux_$(uname -m).whl
tarball=$B/packages/evbus-$VERSION.tgz
library=$B/carried/libs/libevbus.so
app=$work/app
impostor=$work/impostor/libevbus.so.0

install_both() {
    mkdir -p "$app" "${impostor%/*}" && program examples/python/README.md python >"$app/hello.py" &&
        program examples/node/README.md js >"$app/hello.mjs" &&
        "${CC:-cc}" -shared -fPIC -o "$impostor" tests/packaging/carried/impostor.c &&
        pip_install "$app" "$wheel" && npm_install "$app" "$tarball"
}

has_licences() {
    local folder
    for folder in "$app"/{,node_modules/}evbus/libs; do
        grep -q 'Salvatore Sanfilippo' "$folder/LICENSE.hiredis" && grep -q 'Niels Provos' "$folder/LICENSE.libevent" &&
            grep -q PUC-Rio "$folder/LICENSE.lua" || return
    done
    cmp COPYING "$app/evbus-$VERSION.dist-info/LICENSE" && cmp COPYING "$app/node_modules/evbus/LICENSE"
}

# It also runs on systems with an older glibc, unless the ordinary library does not.
needs_little() {
    newest() { objdump -T "$1" | grep -oE 'GLIBC_[0-9.]+' | sort -V | tail -n 1; }
    ! readelf -d "$library" | grep NEEDED | grep -vE '\[(libc|libssl|libcrypto|ld-linux)[.-]' &&
        diff <(newest "$B/libevbus.so") <(newest "$library") && diff <(exports "$B/libevbus.so") <(exports "$library")
}

both_say_hello() { # both_say_hello VARIABLE=VALUE...
    says_hello env "$@" python3 "$app/hello.py" && says_hello env "$@" node "$app/hello.mjs"
}

readme_tests_pass() {
    tests/harness/readme_test.sh python >"$app/test_jobs.py" && tests/harness/readme_test.sh node >"$app/jobs.test.mjs" &&
        (cd "$app" && /usr/bin/python3 -m pytest -q test_jobs.py && node --test jobs.test.mjs)
}

both_fail_with() { # both_fail_with PATTERN VARIABLE=VALUE...
    fails_with "$1" env "${@:2}" python3 "$app/hello.py" && fails_with "$1" env "${@:2}" node "$app/hello.mjs"
}

# Node.js has an OpenSSL of its own in the process. The history proves that each program reached Redis.
reach_redis_with_tls() {
    local settings=(EVBUS_REDIS_URL="rediss://127.0.0.1:$port" EVBUS_TLS_CA_FILE="$work/tls.crt")
    both_say_hello "${settings[@]}" "$@" &&
        diff <(echo 2) <(env "${settings[@]}" "$B/evbus" history -W 30s | grep -c task.created)
}

# The tree as it stands. A repository of its own: from a shallow clone, pip makes git fetch without an end.
repository() {
    mkdir "$work/git" && git ls-files -z --cached --others --exclude-standard | xargs -0 cp --parents -t "$work/git" &&
        git -C "$work/git" init -q && git -C "$work/git" add -A &&
        git -C "$work/git" -c user.name=test -c user.email=test@localhost commit -qm test
}

pip_builds() { # pip_builds NAME PATTERN ARGUMENT...: into $work/NAME, and says what it did
    CFLAGS='-O0 -fno-lto' says "$2" pip_install "$work/$1" -v "${@:3}" && cp "$app/hello.py" "$work/$1"
}

builds_from_git() {
    repository && pip_builds built 'carries libevbus, with hiredis' "git+file://$work/git#subdirectory=examples/python" &&
        test -e "$work/built/evbus/libs/libevbus.so" && says_hello python3 "$work/built/hello.py"
}

builds_without_a_compiler() {
    CC=/no/compiler pip_builds plain 'uses the installed libevbus' "$work/git/examples/python" &&
        grep -x 'Tag: py3-none-any' "$work"/plain/evbus-*.dist-info/WHEEL &&
        LD_LIBRARY_PATH=$B says_hello python3 "$work/plain/hello.py" &&
        LD_LIBRARY_PATH=${impostor%/*} fails_with 'too old.*/no/compiler' python3 "$work/plain/hello.py" &&
        diff /dev/null <(git -C "$work/git" status --short --ignored)
}

# The interpreters, Python's standard library, OpenSSL, and the shared libraries that these need. The loader's cache
# finds those outside Debian's folders, such as the libstdc++ of an added GCC.
assemble_root() {
    local root=$work/root python standard node files
    python=$(python3 -c 'import os, sys; print(os.path.realpath(sys.executable))') &&
        standard=$(python3 -c 'import os; print(os.path.dirname(os.__file__))') && node=$(node -p process.execPath) || return
    mapfile -t files < <(ldd "$python" "$node" "$standard"/lib-dynload/*.so "$app"/node_modules/@koromix/*/*/*.node \
        "$(pkg-config --variable=libdir libssl)/libssl.so.3" 2>/dev/null | grep -oE '/[^ :]+' | grep -v "^$app" | sort -u)
    mkdir -p "$root"/{proc,sys,dev/shm,dev/pts,usr/bin,tmp} && cp -a /dev/null /dev/urandom "$root/dev" &&
        tar -chf - --hard-dereference --exclude={site-packages,test,__pycache__,'*.a'} "${files[@]}" "$standard" \
            /etc/ld.so.cache --ignore-failed-read 2>/dev/null |
        tar -C "$root" -xf - && cp -r "$app" "$root/app" && ln -s "$python" "$root/usr/bin/python" || return
    [ -e "$root/usr/bin/node" ] || ln -s "$node" "$root/usr/bin/node"
}

run_in() { # run_in ROOT PYTHON: which has no compiler, and no library but those that the packages carry
    ! find "$1" -name 'libevbus.so.*' -o -name 'libevent*.so*' -o -name 'libhiredis*.so*' -o -name cc1 | grep . &&
        says_hello chroot_run "$1" "$2" /app/hello.py && says_hello chroot_run "$1" node /app/hello.mjs &&
        chroot_run "$1" "$2" -c 'import sys; sys.path.append("/app"); import evbus; evbus.Bus("memory://").wait(60)'
}

run_in_assembled_root() { assemble_root && run_in "$work/root" python; }

# The release of this machine, because the packages need a glibc that is as new as the one they were built with.
run_in_debian() {
    local root=$work/debian codename
    # shellcheck disable=SC1091
    codename=$(. /etc/os-release && echo "$VERSION_CODENAME")
    chroot_create "$codename" "$root" && mkdir "$root/app" && cp "$wheel" "$tarball" "$app"/hello.* "$root/app" &&
        chroot_run "$root" sh -ec '
            apt-get -q update
            apt-get -qy install --no-install-recommends python3-venv' && chroot_add_node "$root" &&
        chroot_keep_packages "$codename" "$root" &&
        install -D -m 644 /etc/ssl/certs/ca-certificates.crt "$root/etc/ssl/certs/ca-certificates.crt" &&
        chroot_run "$root" env --chdir=/app npm_config_registry="$(npm config get registry)" sh -ec '
            python3 -m venv env
            env/bin/pip install ./*.whl
            npm install --no-audit --no-fund ./*.tgz' && run_in "$root" /app/env/bin/python
}

check 'pip and npm install the packages' install_both
check 'they have the licences' has_licences
check 'the library needs only libc and OpenSSL, and exports only its own functions' needs_little
check 'the carried library is preferred to an installed one' both_say_hello LD_LIBRARY_PATH="${impostor%/*}"
check 'EVBUS_LIBRARY is preferred to it; a missing library is reported' \
    both_fail_with '/no/library cannot be loaded.*Install libevbus' EVBUS_LIBRARY=/no/library
check 'a library that is too old is reported' \
    both_fail_with 'is version 0.1.0, which is too old.*Install libevbus 0.18.0 or later' EVBUS_LIBRARY="$impostor"
check 'the tests of the READMEs pass without Redis' readme_tests_pass
start_redis
check 'TLS works, with other copies of hiredis and libevent in the process' reach_redis_with_tls LD_PRELOAD="$impostor"
check "Vercel's tracer finds the library" survives_tracing "$app" libs/libevbus.so
check 'pip builds the library from a git URL' builds_from_git
check 'without a compiler, pip uses the installed library' builds_without_a_compiler
obstacle=$(chroot_obstacle)
if [ -n "$obstacle" ]; then
    skip 'the READMEs in a chroot' "$obstacle"
else
    check 'the READMEs in a chroot with only the interpreters and OpenSSL' run_in_assembled_root
    [ "${1-}" != all ] || check 'the READMEs in a minimal Debian' run_in_debian
fi
summary
