# shellcheck shell=bash
# Runs stages one after the other, and continues after a failure. For .ci/run and tests/release.sh.
times=''
failures=''

# stage NAME VARIABLE COMMAND...: VARIABLE is the one with which COMMAND selects test programs, or - if it has none.
stage() {
    local start=$SECONDS status=0 list line rerun=("${@:3}")
    list=$(mktemp) || exit 1
    EVB_TEST_FAILURES=$list "${@:3}" || status=$?
    printf -v line '%5d s  %s' $((SECONDS - start)) "$1"
    if [ "$status" != 0 ]; then
        line+=': FAILED'
        if [ "$2" != - ] && [ -s "$list" ]; then
            rerun+=("$2=$(grep -av '^ ' "$list" | sort -u | paste -sd ' ')")
        fi
        failures+=$(echo "FAILED: $1" && sed -n '/^ /p' "$list")$'\n'
        failures+="  rerun:$(printf ' %q' "${rerun[@]}")"$'\n'
    fi
    rm -f "$list"
    echo "$line"
    times+=$line$'\n'
}

stages_summary() { # fails if a stage has failed
    printf '\n%s%5d s  total\n%s' "$times" "$SECONDS" "$failures"
    [ -z "$failures" ]
}
