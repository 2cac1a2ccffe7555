# shellcheck shell=bash
# Runs stages one after the other, and continues after a failure. For .ci/run and tests/release.sh.
times=''
failures=''

select_stages() { # select_stages NAME...: all that exist. Exits if STAGES names another.
    local name
    selected_stages=$(xargs <<<"${STAGES-}")
    selected_stages=${selected_stages:-$*}
    unset STAGES # some tests run stages themselves
    for name in $selected_stages; do
        if [[ " $* " != *" $name "* ]]; then
            echo "There is no stage \"$name\": choose STAGES from $*." >&2
            exit 2
        fi
    done
}

is_selected() { [[ " $selected_stages " == *" $1 "* ]]; }

record_stage() { # record_stage NAME SECONDS STATUS LIST RERUN...: LIST is the file of EVB_TEST_FAILURES
    local line
    printf -v line '%5d s  %s' "$2" "$1"
    if [ "$3" != 0 ]; then
        line+=': FAILED'
        failures+=$(echo "FAILED: $1" && sed -n '/^ /p' "$4")$'\n'
        failures+="  rerun:$(printf ' %q' "${@:5}")"$'\n'
    fi
    echo "$line"
    times+=$line$'\n'
}

# stage NAME VARIABLE COMMAND...: VARIABLE is the one with which COMMAND selects test programs, or - if it has none.
stage() {
    local start=$SECONDS status=0 list rerun=("${@:3}")
    list=$(mktemp) || exit 1
    EVB_TEST_FAILURES=$list "${@:3}" || status=$?
    if [ "$2" != - ] && [ -s "$list" ]; then
        rerun+=("$2=$(grep -av '^ ' "$list" | sort -u | paste -sd ' ')")
    fi
    record_stage "$1" $((SECONDS - start)) "$status" "$list" "${rerun[@]}"
    rm -f "$list"
}

# start_background_stage COMMAND...: runs one command without deadlines beside the next stages, at the lowest priority.
start_background_stage() {
    background_command=("$@")
    background_output=$(mktemp) || exit 1
    (trap - INT && exec nice -n 19 "$@") >"$background_output" 2>&1 & # a background job would ignore Ctrl-C
    background_pid=$!
}

finish_background_stage() { # finish_background_stage NAME: records only the time that it still takes
    local start=$SECONDS status=0
    wait "$background_pid" || status=$?
    cat "$background_output"
    rm -f "$background_output"
    record_stage "$1" $((SECONDS - start)) "$status" /dev/null "${background_command[@]}"
}

stages_summary() { # fails if a stage has failed
    printf '\n%s%5d s  total\n%s' "$times" "$SECONDS" "$failures"
    [ -z "$failures" ]
}
