"""What the rules conclude from the logs: which events Redis lost, and when a process could not do its work."""
from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable
from dataclasses import dataclass
from functools import lru_cache
from math import inf

from logs import ACKED, SHARED_KINDS, UNKNOWN, Call, Event, Failover, Gap, Process, Run, Span, Subscription

CLOCK_TOLERANCE = 0.005  # Positions and gaps have whole milliseconds.
READ_SECONDS = 0.2  # more than a round trip of the slow link
WINDOW_MARGIN = 0.3


@dataclass
class Finding:
    text: str
    blamed: list[Process]  # whose library may be at fault
    event: Event | None = None


def overlaps(spans: Iterable[Span], first: float, last: float) -> bool:
    return any(begin <= last and first <= end for begin, end in spans)


def survived(run: Run, process: Process) -> bool:
    """Whether it ran from the end of the faults until the backlog had drained."""
    return process.started < run.healed and min(process.closing, process.ended) >= run.settled


def has_file(process: Process) -> bool:
    return "outbox.file" in process.settings


def is_mixed(run: Run, *processes: Process) -> bool:
    """Whether one is a released process among current ones. With WITH=RELEASE, the newest rules apply to all."""
    return any(each.released for each in processes) and not all(each.released for each in run.processes.values())


def has_history(process: Process) -> bool:
    return process.settings.get("history.enabled") != "no"


def is_local(sub: Subscription, event: Event) -> bool:
    return sub.kind == "plain" and event.publisher is sub.process and event.kind in ("event", "follow-up")


def may_drop(sub: Subscription) -> bool:
    return sub.options.get("full", "lag") != "lag"


def is_promised(event: Event) -> bool:
    """Whether Redis acknowledged the event, or an outbox file took it."""
    return event.outcome == ACKED or event.accepted and has_file(event.publisher) and event.outcome in (None, UNKNOWN)


def published_events(run: Run, kind: str = "event") -> list[Event]:
    """Those that the last snapshot of the history can know."""
    return [event for event in run.events.values() if event.kind == kind and event.at < run.snapshot]


def jumps(run: Run, afterwards: float = 0) -> list[Span]:
    """When the servers' clock stepped forward, which ends leases and delays early."""
    return [(step.at, step.done + afterwards) for step in run.steps if step.seconds > 0]


def setbacks(run: Run) -> list[Span]:
    """When the servers' clock was behind a time that it had shown. Positions then show too early a time."""
    return [(step.at, run.first_shown(run.servers_time(step.at) + step.done - step.at + CLOCK_TOLERANCE))
            for step in run.steps if step.seconds < 0]


def met_setback(run: Run, event: Event) -> bool:
    return overlaps(setbacks(run), event.at, event.reports[0][0] if event.reports else inf)


def shown_at_publishing(run: Run, event: Event) -> float:
    """The time of a position that Redis would have assigned at once."""
    return run.first_shown(run.servers_time(event.at))


def rollbacks(run: Run, event: Event) -> list[tuple[Failover, float]]:
    """The failovers that removed the event from Redis, each with the time at which the old master had stored it."""
    partition = run.partitions[event.type]
    return [(failover, run.time_of(position)) for failover in run.failovers for position in event.positions
            if partition in failover.kept and position > failover.kept[partition]
            and max(event.at, run.time_of(position)) <= failover.end and position not in run.stored.get(event.id, ())]


def rollback_spans(run: Run, afterwards: float = 0) -> list[Span]:
    return [(failover.cut, failover.end + afterwards) for failover in run.failovers]


def undone_spans(run: Run) -> list[Span]:
    """When Redis accepted writes that it later lost."""
    return [(-inf if failover.emptied else failover.cut, failover.end) for failover in run.failovers]


def was_trimmed(run: Run, event: Event) -> bool:
    return event.id not in run.stored and retention_passed(run, event, inf)


def retention_passed(run: Run, event: Event, by: float) -> bool:
    """By that time, or by the test's next look at the history. During a failover it sees only one of the masters."""
    trims = run.trims[run.partitions[event.type]]
    if not trims:
        return False
    by = max([by] + [failover.end for failover in run.failovers if failover.cut < by])
    oldest = max(position for _, position in trims[:sum(at <= by for at, _ in trims) + 1])
    return min(event.positions) < oldest if event.positions else shown_at_publishing(run, event) < run.time_of(oldest)


@lru_cache(maxsize=1)
def last_kept(run: Run) -> dict[tuple[Process, str], float]:
    """When each publisher last published an event of each type that Redis took and no rollback removed."""
    return {(event.publisher, event.type): event.at for event in run.events.values()
            if (event.outcome == ACKED or event.id in run.stored) and not rollbacks(run, event)}


def could_resend(run: Run, event: Event, failover: Failover) -> bool:
    """Whether the publisher lived to reach the new master, and the next failover kept what it sent there."""
    return survived(run, event.publisher) or last_kept(run).get((event.publisher, event.type), -inf) > failover.end


def resumed_seconds(run: Run, event: Event, failover: Failover) -> float:
    """For how long the window may have advanced on a stopped master that acknowledged this publisher's events again.

    Heartbeats advance it too, and a stop during which the publisher awaited no reply counts as idle time.
    """
    times = [at for other in failover.stale if other.publisher is event.publisher
             for at, _ in other.reports if failover.silent < at < failover.end]
    if not times:
        return 0
    # The stale entries are listed before the demotion. Later replies on the same connection are that master's too.
    last_listed = max(times)
    until = min([failover.end, *(at for at in event.publisher.mode_changes if at > last_listed)])
    return until - failover.silent


def window_of(process: Process) -> int:
    """In seconds. A small outbox has no free space for it."""
    settings = process.settings
    return 0 if "outbox.events" in settings else int(settings.get("failover.window", "60s").rstrip("s"))


def is_unprotected(run: Run, event: Event, failover: Failover, stored: float) -> bool:
    """Whether none of the documented protections applied to an event that the old master stored at that time."""
    if "publish.replicas" in event.publisher.settings:
        return False
    window = window_of(event.publisher)
    left = window - WINDOW_MARGIN - (min(failover.silent, failover.end) - stored)
    return left < 0 or not window or not (has_file(event.publisher) or could_resend(run, event, failover)) \
        or left < failover.end - failover.silent and left < resumed_seconds(run, event, failover)


def may_be_lost(run: Run, event: Event) -> bool:
    """Whether a rollback removed the event while it was unprotected."""
    return any(is_unprotected(run, event, failover, stored) for failover, stored in rollbacks(run, event))


def covers(run: Run, gap: Gap, sub: Subscription, event: Event) -> bool:
    # Dropped events never reached Redis. Every absence ends with "unkept", which must not mask another missing gap.
    if gap.cause in ("dropped", "unkept") or gap.pattern not in (None, sub.pattern, event.type):
        return False
    times = [run.time_of(position) for position in event.positions]
    if not has_history(sub.process):  # It went out between the publish call and the report.
        sent = max((at for at, _ in event.reports), default=inf)
        return event.at <= gap.last + CLOCK_TOLERANCE and gap.first - CLOCK_TOLERANCE <= sent
    if not times or rollbacks(run, event) and gap.cause == "trimmed":  # It had a position that nobody saw.
        return shown_at_publishing(run, event) <= gap.last + CLOCK_TOLERANCE
    return any(gap.first - CLOCK_TOLERANCE <= at <= gap.last + CLOCK_TOLERANCE for at in times)


def must_notice_rollback(run: Run, sub: Subscription, event: Event) -> bool:
    """Only a process that received an event and reached the new master can know that it is gone."""
    end = max(failover.end for failover, _ in rollbacks(run, event))
    active = sub.kind not in SHARED_KINDS or any(event.at < call.begin < end for call in sub.calls)
    return active and survived(run, sub.process) and sub.process is not event.publisher and any(
        call.process is sub.process and call.sub.kind != "group" for call in event.calls)


def is_loss_excused(run: Run, subs: list[Subscription], event: Event) -> bool:
    """A gap excuses only an event that it covers and that Redis really lost."""
    gaps = [gap for sub in subs for gap in sub.process.gaps if covers(run, gap, sub, event)]
    if event.id in run.stored:  # If it was trimmed and then resent, it stays part of the gap, to preserve the order.
        return any(gap.cause == "trimmed" and gap.at < failover.end and retention_passed(run, event, gap.at)
                   for gap in gaps for failover, _ in rollbacks(run, event))
    if not has_history(event.publisher):
        return bool(gaps)
    if rollbacks(run, event):
        return bool(gaps) or not any(must_notice_rollback(run, sub, event) for sub in subs)
    if not run.trims[run.partitions[event.type]]:
        return True  # It vanished without a fault, which acknowledged-is-kept reports.
    if was_trimmed(run, event) and any(gap.cause == "trimmed" and failover.promoted < gap.at < failover.end
                                       for gap in gaps for failover in run.failovers if failover.unobserved):
        return True  # The old master may have trimmed it first.
    # A reader reports a rollback first, and reads the remaining history one round trip later.
    return any(retention_passed(run, event, gap.at + (READ_SECONDS if gap.cause == "rolled-back" else 0))
               for gap in gaps)


def is_owed(run: Run, event: Event) -> bool:
    """Whether the event was, or should have been, in Redis."""
    if event.kind == "scheduled":
        return event.id in run.stored
    return event.kind == "event" and event.at < run.snapshot and (event.id in run.stored or is_promised(event))


def has_warned(team: list[Subscription], option: str) -> bool:
    return any((sub.options["group"], option) in sub.process.conflicts for sub in team)


def ordered_groups(run: Run) -> list[list[Subscription]]:
    """A changed key suspends the order of a group only if a member has warned about it."""
    keys = [(team, {sub.options.get("key") for sub in team}) for team in teams(run, "group")]
    return [team for team, used in keys if "attr:k" in used and not (len(used) > 1 and has_warned(team, "key"))]


def stream_of(sub: Subscription, event: Event) -> tuple[str, ...]:
    """Events with the same result are delivered in publishing order. An outbox file extends that across restarts."""
    publisher = event.publisher
    source = publisher.role if has_file(publisher) and publisher.role != sub.process.role else publisher.name
    keyed = sub.options.get("key") == "attr:k" or sub.kind == "group"
    return source, event.thread, event.type, event.key if keyed else ""


def teams(run: Run, *kinds: str) -> list[list[Subscription]]:
    """The subscriptions that share each name."""
    by_name = defaultdict(list)
    for sub in run.subs:
        if sub.kind in kinds:
            by_name[sub.kind, sub.options[sub.kind]].append(sub)
    return list(by_name.values())


def calls_of(team: list[Subscription]) -> list[Call]:
    return sorted((call for sub in team for call in sub.calls), key=lambda call: call.begin)


def members(team: list[Subscription]) -> list[Process]:
    return [sub.process for sub in team]


def stalls_of(process: Process) -> list[Span]:
    """When it may have been taken for dead. Includes the time from its last tick on, if it was killed."""
    last = process.ticks[-1] if process.ticks else process.started
    return process.stalls + process.disputes + [(last, process.ended)] * (process.closed == inf)


def troubles_of(run: Run, process: Process) -> list[Span]:
    """When the process may have been unable to write to Redis for good."""
    return run.outages + stalls_of(process) + process.disconnections
