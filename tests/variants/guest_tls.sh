#!/usr/bin/env bash
# The guest tests whose buses use a Unix socket, again with rediss://localhost. B is the build folder.
set -u
export B=${B:-build} EVB_TEST_TLS=yes EVB_TEST_SCALE=${EVB_TEST_SCALE-25}

status=0
for name in exit fork neighbours races signals states; do
    "$B/it_guest_$name" || status=1
done
exit "$status"
