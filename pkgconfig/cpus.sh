#!/bin/sh
# Prints the number of CPUs that builds and tests use: what nproc(1) shows, limited by the CPU quota of the process's
# cgroup and its ancestors (rounded up), and at most 16. A container often shows many more CPUs than it may use.
#
# cpus.sh ROOT reads ROOT/proc and ROOT/sys instead, for tests.
root=${1-}
cpus=$(nproc 2>/dev/null || getconf _NPROCESSORS_ONLN)
[ "$cpus" -le 16 ] || cpus=16

limit() { # limit QUOTA PERIOD: "max" and -1 mean that there is no quota
	case ${1-}:${2-} in
	[1-9]*:[1-9]*) [ $(($1 / $2)) -ge "$cpus" ] || cpus=$((($1 + $2 - 1) / $2)) ;;
	esac
}

# The process's cgroup in version 2, and its cgroup of the cpu controller in version 1.
for path in / $(sed -nE 's/^[0-9]+:(([^:]*,)?cpu(,[^:]*)?)?://p' "$root/proc/self/cgroup" 2>/dev/null); do
	while :; do
		v2=$root/sys/fs/cgroup$path v1=$root/sys/fs/cgroup/cpu$path
		# shellcheck disable=SC2046
		limit $(cat "$v2/cpu.max" "$v1/cpu.cfs_quota_us" "$v1/cpu.cfs_period_us" 2>/dev/null)
		[ "$path" != "${path%/*}" ] || break
		path=${path%/*}
	done
done
echo "$cpus"
