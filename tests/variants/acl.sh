#!/usr/bin/env bash
# Buses whose user has the rights that the manual lists, and no others, do what they do with all rights.
# shellcheck disable=SC2016 # backquotes are Markdown
set -u
B=${B:-build}
. tests/harness/cases.sh

# The first list; that for Sentinels begins in the same way.
rules=$(sed -n '/^ACL SETUSER app /,/^```/{/^```/q;p}' man/evbus_acl.7.md | tr '\n' ' ')
rules=${rules#ACL SETUSER app on >secret }

# As the manual has it for patterns: word for word, as they go over the wire.
patterns='task.* task* *.created t?sk.[ab]* a.*.c'
channels=$rules
set -f
for pattern in $patterns; do
    channels+=" &evbus:events:$pattern"
done

for name in it_redis it_request it_group; do
    EVB_TEST_ACL=$channels "$B/$name" || exit 1
done

# Where tests have channels and keys of their own, the commands alone.
commands="allkeys allchannels -@all ${rules#*-@all }"
for name in it_foreign it_guest_states; do
    EVB_TEST_ACL=$commands "$B/$name" || exit 1
done
EVB_TEST_ACL=$commands run_case it_outbox accounts_of_every_policy || exit 1
EVB_TEST_ACL=$commands run_case it_claim keys || exit 1

cluster=$(sed -n '/^    +cluster|slots/,/^```/{/^```/q;p}' man/evbus_acl.7.md | tr '\n' ' ')
EVB_TEST_ACL="$rules $cluster" run_case it_sharded sharded || exit 1
# Not through a failover: there Sentinels change the master as the same user.
for name in put_back_as_it_was dies_again two_operators answer_is_lost groups refused in_a_cluster; do
    EVB_TEST_ACL="$rules $cluster" run_case it_dead "$name" || exit 1
done
EVB_TEST_ACL="$commands +psync +replconf" "$B/it_replicas" || exit 1

# Redis 7.0 holds what it reads from its append-only file against its default user: no restart in this one.
EVB_TEST_ACL=$commands run_case it_leader leader || exit 1
