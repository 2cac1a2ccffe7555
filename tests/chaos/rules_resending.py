"""The rule that resending repeats no finished job.

After a reconnect, and after it has resent its follow-ups, a worker lists its finished and running jobs in Redis.
A member that gets a resent job waits for those lists, and then looks it up.
"""
from __future__ import annotations

from collections.abc import Iterator
from functools import lru_cache
from itertools import pairwise
from math import inf

from facts import CLOCK_TOLERANCE, WINDOW_MARGIN, Finding, members, overlaps, teams, window_of
from logs import STALL_SECONDS, Call, Event, Failover, Process, Run, Span, Subscription
from rules_shared import repeated_calls

WAIT_SECONDS = 3  # from a member's reconnect to its first lookup
RESENDING_SECONDS = 15  # from its own reconnect, for which a worker that is still resending can delay that
LISTING_SECONDS = 0.7  # for a few round trips of the slow link


def resent_at(run: Run, event: Event, failover: Failover) -> float:
    """When the new master stored the event; infinite if it never did, or if it had the event from the old one."""
    kept = failover.kept[run.partitions[event.type]]
    times = [run.time_of(position) for position in event.positions if position > kept]
    if len(times) < len(event.positions) and min(times, default=inf) > failover.inspected:
        return inf
    return min((at for at in times if at > failover.inspected), default=inf)


@lru_cache(maxsize=1)
def resending_spans(run: Run) -> list[Span]:
    """When publishers kept Redis busy with what it had lost."""
    spans = []
    for failover in run.failovers:
        times = (resent_at(run, event, failover) for event in run.events.values()
                 if event.kind != "scheduled" and event.at < failover.inspected
                 and run.partitions[event.type] in failover.kept)
        spans.append((failover.cut, max((at for at in times if at < inf), default=failover.cut)))
    return spans


def reconnected(process: Process, failover: Failover) -> float:
    """When it had reached the new master. Until the old one steps down, a bus can connect to either."""
    times = [at for at in process.connections if at > failover.inspected]
    return max((at for at in times if at < failover.end), default=min(times, default=inf))


@lru_cache
def listed_by(run: Run, worker: Process, failover: Failover) -> float:
    back = reconnected(worker, failover)
    own = (resent_at(run, event, failover) for event in run.events.values()
           if event.publisher is worker and event.at < back and run.partitions[event.type] in failover.kept)
    return max([back, *(at for at in own if at < inf)]) + LISTING_SECONDS


def pauses(process: Process) -> list[Span]:
    """Unlike its stalls, these omit the times at which its follow-ups waited."""
    return [(first, last) for first, last in pairwise(process.ticks) if last - first > STALL_SECONDS]


def first_lookup(member: Process, failover: Failover) -> float:
    """A new process waits only as long as it has waited for its first connection."""
    at = min((at for at in member.connections if at > failover.inspected), default=-inf)
    return at + (min(WAIT_SECONDS, at - member.started) if at in member.connections[:1] else WAIT_SECONDS)


def is_listed(run: Run, finished: Call, member: Process, failover: Failover) -> bool:
    """Whether the worker had to list the job in the new master before that member looked it up."""
    worker = finished.process
    resent, back = resent_at(run, finished.event, failover), reconnected(worker, failover)
    if back == inf or finished.begin > max(resent, back):
        return False
    listed = listed_by(run, worker, failover)
    lookup = max(resent, first_lookup(member, failover))
    if back + LISTING_SECONDS > lookup or listed > max(lookup, back + RESENDING_SECONDS):
        return False
    if finished.follow_ups and listed - finished.begin > window_of(worker) - WINDOW_MARGIN:
        return False
    if any(follow_up.unstored for follow_up in finished.follow_ups):
        return False
    # A job that was in flight at a stalled worker is taken over.
    if any(first <= finished.end and failover.inspected <= last for first, last in worker.stalls + worker.disputes):
        return False
    other_faults = [(first, last) for first, last in run.outages if first > failover.end]
    return not overlaps(other_faults + pauses(worker), back, listed)


def is_overtaken(run: Run, team: list[Subscription], call: Call, failover: Failover) -> bool:
    """In an ordered group, once a job has run after the rollback, the later ones of its key must follow it.

    Redis keeps that record for five minutes, so a job that was waiting at an earlier fault has the same effect.
    """
    event, keys = call.event, {sub.options.get("key", "type" if "*" in sub.pattern else "none") for sub in team}
    # A job that Redis has never acknowledged has no time, so any other may be older.
    is_dated = any(at < failover.end for at, _ in event.reports)
    stored = run.time_of(min(event.positions)) + CLOCK_TOLERANCE if is_dated else inf
    back = {sub: reconnected(sub.process, failover) for sub in team}
    earlier = [span for span in run.outages if span[1] < failover.cut]
    return keys != {"none"} and any(
        other.event is not event and other.event.at < stored and (keys != {"attr:k"} or other.event.key == event.key)
        for sub in team for other in sub.calls if other.begin < call.begin and (
            back[sub] < other.end or any(other.event.at < last and first < other.begin for first, last in earlier)))


def may_refuse_lookup(run: Run, call: Call, failover: Failover) -> bool:
    """A member runs the job if Redis refuses its lookup, for example while the slot moves."""
    return any(failover.end < first < call.begin < last + LISTING_SECONDS for first, last in run.outages)


def must_skip(run: Run, team: list[Subscription], finished: Call, call: Call) -> bool:
    worker, event = finished.process, call.event
    failovers = [failover for failover in run.failovers if run.partitions[event.type] in failover.kept
                 and event.at < failover.end and failover.cut < call.begin and finished.begin < reconnected(
                     worker, failover)]
    if not failovers or event.kind == "request" or min(worker.closing, worker.ended) < call.begin:
        return False
    if any(each.settings.get("failover.window") == "0" for each in (worker, call.process)):
        return False
    return all(resent_at(run, event, failover) < call.begin and is_listed(run, finished, call.process, failover)
               and not is_overtaken(run, team, call, failover) and not may_refuse_lookup(run, call, failover)
               for failover in failovers)


def finished_stays_finished(run: Run) -> Iterator[Finding]:
    """A resent job does not run again if a surviving, connected worker has finished it."""
    for team in teams(run, "group"):
        for finished, call in repeated_calls(run, team):
            if finished.succeeded and must_skip(run, team, finished, call):
                yield Finding(f"{call.sub} ran {call.event.id}, which {finished.sub} had finished",
                              members(team) + [call.event.publisher], call.event)
