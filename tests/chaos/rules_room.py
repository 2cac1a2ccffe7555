"""Rules for full receivers: waiting, the reserve, EVBUS_EPARTIAL, and handlers that find no room."""
from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator
from itertools import accumulate
from math import inf

from facts import Finding, calls_of, is_local, may_drop, members, overlaps, rollback_spans, teams
from logs import EPARTIAL, Call, Event, Process, Run, Subscription
from rules_honesty import count_between
from rules_jobs import RECOVERY_SECONDS, is_calm, letters_of

BLOCKED_TICKS = 30
STALLING_SECONDS = 1  # A backlog whose calls are all shorter drains.
# No plan sets queue.bytes, or publish.wait, with which no reserve is used.
QUEUE_BYTES = 64 << 20
RESERVE_BYTES = 3 * QUEUE_BYTES
EVENT_OVERHEAD = 2000  # more than the bytes that an event takes beside its data
TAKEN_EVENTS = 16  # have left a queue before their calls begin

Wait = tuple[Event, float]  # with the time at which its call began


def local_waits(run: Run, sub: Subscription) -> list[Wait]:
    """The events of its own process that it accepted. Those without a call wait until the process ends."""
    begins = {call.event: call.begin for call in reversed(sub.calls)}
    return [(event, begins.get(event, inf)) for event in run.events.values()
            if event.publisher is sub.process and sub.matches(event) and event.accepted_for(sub)
            and event.at > sub.created and event.kind in ("event", "follow-up")]


def backlogs(run: Run, process: Process) -> dict[Subscription, list[Wait]]:
    """Those that can use its reserve."""
    return {sub: local_waits(run, sub) for sub in process.subs.values()
            if sub.kind in ("plain", "from") and not may_drop(sub)}


def local_delivery_continues(run: Run) -> Iterator[Finding]:
    """With the default settings, no local event waits three seconds for an idle subscription, even in an outage."""
    for sub in run.subs:
        if not run.defaults or sub.kind != "plain" or may_drop(sub):
            continue
        end = min(sub.unsubscribed, sub.process.closing, sub.process.ended)
        waits = [(event, begin) for event, begin in local_waits(run, sub) if is_local(sub, event) and begin < end]
        ends: list[float] = [sub.created, *(call.end for call in sub.calls)]
        idle_since: Iterator[float] = accumulate(ends, max)
        for first, last in zip(idle_since, (call.begin for call in sub.calls)):
            if count_between(sub.process.ticks, first, last) < BLOCKED_TICKS:
                continue
            oldest = next((event for event, begin in waits if begin >= last), None)
            if oldest and count_between(sub.process.ticks, max(first, oldest.returned), last) >= BLOCKED_TICKS:
                seconds = last - max(first, oldest.returned)
                yield Finding(f"{sub} was idle for {seconds:.1f} s while {oldest.id} waited", [sub.process], oldest)


def healthy_jobs_survive(run: Run) -> Iterator[Finding]:
    """A job whose handler fails only if a publish call does uses no attempt for that, and becomes no dead letter."""
    for team in teams(run, "group"):
        if not team[0].action.startswith("print"):
            continue
        for event in run.events.values():
            for attempts, reason in letters_of(run, team, event):
                yield Finding(f"{team[0].name} buried {event.id} after {attempts} attempts with: {reason}",
                              members(team), event)
        latest: dict[Event, Call] = {}
        for call in calls_of(team):
            previous, latest[call.event] = latest.get(call.event), call
            if previous and call.attempt > previous.attempt and \
                    is_calm(run, members(team), previous.begin - RECOVERY_SECONDS, call.begin):
                yield Finding(f"{call.sub} used an attempt of {call.event.id}", members(team), call.event)


def publishing_never_blocks(run: Run) -> Iterator[Finding]:
    """A publish call does not last three seconds in which the process runs and no local receiver finishes an event."""
    for event in run.events.values():
        if event.returned - event.at <= 1:
            continue
        ends = sorted(call.end for sub in event.publisher.subs.values() if "size" in sub.options and sub.matches(event)
                      for call in sub.calls if event.at < call.end < event.returned)
        if any(count_between(event.publisher.ticks, first, last) >= BLOCKED_TICKS
               for first, last in zip([event.at, *ends], [*ends, event.returned])):
            yield Finding(f"publishing {event.id} blocked", [event.publisher], event)


def may_lack_reserve(waits: list[Wait], event: Event) -> bool:
    """A backlog leaves a sixteenth of the reserve to the others."""
    return sum(other.size + EVENT_OVERHEAD for other, begin in waits
               if other.at <= event.returned and begin >= event.at) >= RESERVE_BYTES * 15 // 16


def partial_is_true(run: Run) -> Iterator[Finding]:
    """EVBUS_EPARTIAL names only an outbox that could be full, or a backlog without reserve. They miss the event."""
    refused = defaultdict(list)
    for event in run.events.values():
        if event.result == EPARTIAL:
            refused[event.publisher].append(event)
    for publisher, events in refused.items():
        waits = [wait for each in backlogs(run, publisher).values() for wait in each]
        for event in events:
            named = [sub for sub in publisher.subs.values() if sub.matches(event) and event.missed(sub)]
            could_fill = "outbox.events" in publisher.settings or overlaps(run.outages, event.at, event.returned)
            if not (event.missed_redis or named) or event.reports or \
                    event.missed_redis and (event.id in run.stored or not could_fill) or \
                    named and all(any(call.sub is sub for call in event.calls) for sub in named):
                yield Finding(f"{event.id} failed with: {event.failure}", [publisher], event)
            elif named and not may_lack_reserve(waits, event):
                yield Finding(f"{event.id} failed although the reserve had room: {event.failure}", [publisher], event)


def allowed_excess(run: Run, sub: Subscription) -> int:
    """One event for each publishing thread, and those for the reserve: it has stalled, or a handler could not wait."""
    if may_drop(sub):
        return 0
    events = [event for event in run.events.values() if event.publisher is sub.process and sub.matches(event)]
    relays = any(each.action == "relay" for each in sub.process.subs.values())
    stalls = any(call.end - call.begin > STALLING_SECONDS for call in sub.calls) or \
        any(last - first > STALLING_SECONDS for first, last in sub.process.stalls)
    reserved = sum(relays or stalls or event.kind == "follow-up" for event in events)
    return len({event.thread for event in events}) + reserved


def overdrawn_bytes(run: Run, process: Process) -> int:
    """By how much its waiting local events exceeded their backlogs and the reserve, at most."""
    allowed, changes = RESERVE_BYTES, []
    for sub, waits in backlogs(run, process).items():
        largest = max((event.size for event, _ in waits), default=0)
        allowed += min(QUEUE_BYTES, int(sub.options.get("size", 100_000)) * largest)
        allowed += (TAKEN_EVENTS + len({event.thread for event, _ in waits})) * largest
        changes += [change for event, begin in waits if event.returned < begin
                    for change in ((event.returned, event.size), (begin, -event.size))]
    return max(accumulate(size for _, size in sorted(changes)), default=0) - allowed


def memory_is_bounded(run: Run) -> Iterator[Finding]:
    """No backlog or outbox exceeds its limit, except that a bus's backlogs share its reserve."""
    for sub in run.subs:
        default = 1000 if sub.options.keys() & {"group", "durable"} else 100_000
        if sub.peak > int(sub.options.get("size", default)) + allowed_excess(run, sub):
            yield Finding(f"{sub} queued {sub.peak} events", [sub.process])
    for process in run.processes.values():
        if run.defaults and (excess := overdrawn_bytes(run, process)) > 0:
            yield Finding(f"the backlogs of {process.name} exceeded its reserve by {excess} bytes", [process])
        limit = int(process.settings.get("outbox.events", 300000))
        # With drop-oldest, publishers may add an eighth until the loop has dropped the oldest.
        slack = limit // 8 if process.settings.get("outbox.full") == "drop-oldest" else 0
        slack += limit * len(process.overflows)  # Each such subscription may then fill the outbox by itself.
        if rollback_spans(run) and any(event.kind == "follow-up" and event.publisher is process
                                       for event in run.events.values()):
            slack += limit  # Follow-ups cannot evict a failover window that is being resent.
        if process.outbox_peak > limit + slack:
            yield Finding(f"the outbox of {process.name} held {process.outbox_peak} events", [process])
