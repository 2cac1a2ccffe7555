#!/usr/bin/env bash
# Replays examples/deploy/Containerfile without a container engine: each stage is a minimal Debian chroot that gets only
# the files and packages that the stage names. Then the image's command must process a job. Needs root and debootstrap.
set -uo pipefail
. tests/harness/check.sh
. tests/packaging/chroot.sh

obstacle=$(chroot_obstacle)
if [ -n "$obstacle" ]; then
    skip 'the Containerfile builds' "$obstacle"
    summary
    exit
fi
work=$(mktemp -d) || exit 1
trap 'rm -rf --one-file-system "$work"' EXIT
trap 'exit 130' INT TERM

instructions() { # one on each line
    sed -E '/^ *(#|$)/d' examples/deploy/Containerfile | sed -e ':more' -e '/\\$/ { N; s/\\\n//; b more }'
}

# The instructions share these variables of replay(): codename, stage (the chroot), workdir, user.
from() { # from debian:CODENAME-slim [AS NAME]
    [[ $1 =~ ^debian:([a-z]+)-slim$ ]] || { echo "no chroot stands in for the image $1" && return 1; }
    codename=${BASH_REMATCH[1]} stage=$work/${3:-image} workdir=/ user=0
    chroot_create "$codename" "$stage" && rm -r "$stage"/var/lib/apt/lists/*
}

copy() { # copy [--from=STAGE] SOURCE... TARGET
    local context=. source target=${*: -1}
    if [[ $1 == --from=* ]]; then
        context=$work/${1#--from=}
        shift
    fi
    [[ $target == /* ]] || target=$workdir/$target
    for source in "${@:1:$#-1}"; do
        if [ -d "$context/$source" ]; then # its contents, not the folder itself
            mkdir -p "$stage$target" && cp -R "$context/$source/." "$stage$target"
        else
            mkdir -p "$stage${target%/*}" && cp "$context/$source" "$stage$target"
        fi || return
    done
}

# Without optimization, which would take most of the time and needs no other file or package.
run() {
    chroot_run "$stage" env --chdir="$workdir" MAKEFLAGS='CFLAGS=-O0 LTO=' \
        setpriv --reuid="$user" --regid=0 --clear-groups sh -c "$1"
}

replay() {
    local codename stage workdir user instruction rest words
    while read -r instruction rest; do
        echo "$instruction $rest"
        read -ra words <<<"$rest"
        case $instruction in
        FROM) from "${words[@]}" ;;
        COPY) copy "${words[@]}" ;;
        RUN) run "$rest" && chroot_keep_packages "$codename" "$stage" ;;
        WORKDIR) workdir=$rest && mkdir -p "$stage$workdir" ;;
        USER) user=$rest ;;
        CMD) tr -d '[],"' <<<"$rest" >"$work/command" ;;
        *) echo "this test does not know $instruction" && false ;;
        esac || return
    done < <(instructions)
    echo "$user" >"$work/user"
}

# Redis is the host's, with its socket in the image.
processes_a_job() {
    local stage=$work/image workdir=/ user redis status
    user=$(<"$work/user")
    redis-server --port 0 --unixsocket "$stage/tmp/redis" --unixsocketperm 777 --dir "$work" --save '' >/dev/null &
    redis=$!
    # shellcheck disable=SC2016
    run 'export EVBUS_REDIS_PATH=/tmp/redis
        logs() { timeout 30 sh -c "until grep -q \"$1\" /tmp/log; do sleep 0.1; done"; }
        '"$(<"$work/command")"' >/tmp/log 2>&1 &
        logs ^ready && evbus pub --wait job 7 && logs "^done 7" && kill $! && wait $! || { cat /tmp/log; exit 1; }'
    status=$?
    kill "$redis"
    wait "$redis"
    return "$status"
}

check 'the Containerfile builds' replay
if [ "$failed" = 0 ]; then
    check 'the command of the image processes a job, and exits with 0 on SIGTERM' processes_a_job
    check 'the image has curl, for health checks' chroot_run "$work/image" curl --version
fi
summary
