#!/usr/bin/env bash
# What the history is for, once more with publish.coalesce=yes in every bus. B is the build folder.
set -u
export B=${B:-build} EVB_TEST_COALESCE=yes

run() {
    local printed status
    printed=$("$B/$1" 2>&1)
    status=$?
    echo "$printed"
    return "$status"
}
export -f run

# Four at a time, for they wait most of the time.
printf '%s\n' it_redis it_outbox it_history_recovery it_history_gaps it_history_kept it_history_faults it_history_query \
    it_replay it_replay_last it_durable it_request it_away | xargs -P 4 -I{} bash -c 'run {}'
