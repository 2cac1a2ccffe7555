"""Rules for a standby, and for unstored follow-ups, after Redis has lost data."""
from __future__ import annotations

from collections.abc import Iterator
from math import inf

from facts import CLOCK_TOLERANCE, Finding, is_mixed, members, overlaps, survived, teams
from logs import Failover, Run, Subscription, is_match

RETURN_SECONDS = 5


def takeovers(run: Run) -> Iterator[tuple[list[Subscription], Subscription, Failover]]:
    """Each standby that first got its name after its master was killed. It had seen the holder on that master."""
    for team in teams(run, "durable"):
        for sub in team:
            partitions = {partition for name, partition in run.partitions.items() if is_match(name, sub.pattern)}
            for failover in run.failovers:
                if partitions & {*failover.kept} and failover.end == failover.silent and \
                        sub.first_refused < failover.silent < failover.replacing < sub.confirmed < inf and \
                        not overlaps(sub.process.stalls, failover.silent, failover.replacing) and \
                        not is_mixed(run, sub.process):
                    yield team, sub, failover


def inherits_nothing(team: list[Subscription], standby: Subscription, failover: Failover) -> bool:
    """Whether Redis has lost the checkpoint, and no other process can have saved a new one."""
    is_lost = failover.emptied or min(sub.created for sub in team) > failover.cut
    return is_lost and not any(
        sub.process.started < standby.confirmed and any(at > failover.replacing for at in sub.process.connections)
        for sub in team if sub is not standby)


def standby_waits(run: Run) -> Iterator[Finding]:
    """After a loss, a standby leaves the name to its holder for a time. Without a checkpoint, it reports a gap."""
    for team, sub, failover in takeovers(run):
        wait = min(RETURN_SECONDS, int(sub.process.settings.get("lease.ttl", "10s").removesuffix("s")))
        if sub.confirmed < failover.replacing + wait - CLOCK_TOLERANCE:
            yield Finding(f"{sub} took the name {sub.confirmed - failover.replacing:.1f} s after a loss",
                          [sub.process])
        elif inherits_nothing(team, sub, failover) and survived(run, sub.process) and not any(
                gap.cause == "flushed" and gap.pattern == sub.pattern for gap in sub.process.gaps):
            yield Finding(f"{sub} started anew without a gap", [sub.process])


def unstored_jobs_run(run: Run) -> Iterator[Finding]:
    """If a resent job has published an unstored one, that runs: it is resent too, or its input runs again."""
    for team in teams(run, "group"):
        for event in {call.event for sub in team for call in sub.calls if any(
                follow_up.unstored for follow_up in call.follow_ups)}:
            follow_ups = [follow_up for call in event.calls for follow_up in call.follow_ups]
            if event.id in run.stored and not any(call.succeeded for each in follow_ups for call in each.calls):
                yield Finding(f"no follow-up of {event.id} in {team[0].name} has run", members(team), event)
