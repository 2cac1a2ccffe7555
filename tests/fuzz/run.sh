#!/usr/bin/env bash
# run.sh NAME...: runs B/fuzz_NAME for FUZZ_SECONDS (3) each, with the random seed FUZZ_SEED (1), one per core. Called by
# `make fuzz`. Every run starts from seeds/NAME.txt alone, if it exists: one input per line, with printf's escapes.
# An input that fails is saved in B; pass that file to the program to repeat the failure.
set -u
export B=${B:-build/fuzz} FUZZ_SECONDS=${FUZZ_SECONDS:-3} FUZZ_SEED=${FUZZ_SEED:-1} UBSAN_OPTIONS=print_stacktrace=1

fuzz() {
    local corpus=$B/corpus/$1 seeds=tests/fuzz/seeds/$1.txt log=$B/$1.log count=0 line
    rm -rf "$corpus" && mkdir -p "$corpus" || return
    [ ! -e "$seeds" ] || while IFS= read -r line; do
        count=$((count + 1))
        printf '%b' "$line" >"$corpus/seed-$count"
    done <"$seeds"
    if "$B/fuzz_$1" -seed="$FUZZ_SEED" -max_total_time="$FUZZ_SECONDS" -max_len=8192 -timeout=60 \
        -artifact_prefix="$B/$1-" "$corpus" >"$log" 2>&1; then
        echo "fuzz_$1: $(sed -n 's/^Done //p' "$log")"
    else
        printf 'FAILED: fuzz_%s\n%s\n' "$1" "$(grep -av '^#[0-9]\|NEW_FUNC' "$log" | tail -n 100)"
        return 1
    fi
}
export -f fuzz

# shellcheck disable=SC2016
printf '%s\n' "${@:?"usage: $0 NAME..."}" | xargs -P "$(pkgconfig/cpus.sh)" -n 1 bash -c 'fuzz "$0"'
