"""Rules for publishers, for subscriptions that do not share work, and for the processes themselves."""
from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from functools import lru_cache
from math import inf

from facts import (CLOCK_TOLERANCE, WINDOW_MARGIN, Finding, calls_of, covers, has_file, has_history, is_local,
                   is_loss_excused, is_owed, is_promised, jumps, may_be_lost, may_drop, met_setback, ordered_groups,
                   overlaps, published_events, retention_passed, rollbacks, setbacks, stream_of, survived, teams,
                   undone_spans, was_trimmed, window_of)
from logs import ACKED, EFULL, EPARTIAL, EVICTED, UNKNOWN, Call, Event, Gap, Position, Process, Run, Subscription
from plan import FORBIDDEN_PATTERN
from rules_resending import resending_spans

IN_TRANSIT_SECONDS = 0.25  # A live message on a channel that the process has already can be that old.
LEAVING_TICKS = 20
LATE_SECONDS = 1.5


def unshared(run: Run) -> list[Subscription]:
    return [sub for sub in run.subs if sub.kind in ("plain", "from")]


def is_ordered(call: Call) -> bool:
    return call.event.kind == "event" or is_local(call.sub, call.event)


def find_missed_events(run: Run, sub: Subscription) -> Iterator[Event]:
    """A subscription that ended early missed only the events that it skipped."""
    received = {call.event for call in sub.calls if call.begin < run.settled}
    newest = {stream_of(sub, call.event): call.event.at for call in sub.calls if is_ordered(call)}
    complete = survived(run, sub.process) and sub.unsubscribed == inf
    for event in run.events.values():
        if event in received or not sub.matches(event) or event.cancelled:  # even if a rollback revives it
            continue
        if is_local(sub, event):
            owed = event.accepted_for(sub) and sub.created < event.at < run.snapshot
        else:
            has_aged = sub.created > run.archived and event.id in run.archive
            replayed = sub.options.get("from") == "all" and event.id in run.stored and not has_aged
            refused = event.publisher is sub.process and event.missed(sub)
            owed = is_owed(run, event) and (event.at > sub.confirmed or replayed) and not refused
        if owed and (complete or event.at < newest.get(stream_of(sub, event), 0)):
            yield event


@lru_cache(maxsize=1)
def missed_by_subscription(run: Run) -> dict[Subscription, list[Event]]:
    return {sub: list(find_missed_events(run, sub)) for sub in unshared(run)}


def missed_events(run: Run, sub: Subscription) -> list[Event]:
    return missed_by_subscription(run)[sub]


def local_delivery(run: Run) -> Iterator[Finding]:
    """A local subscriber receives each accepted event, whatever the state of Redis."""
    for sub in unshared(run):
        for event in missed_events(run, sub):
            if is_local(sub, event) and not may_drop(sub):
                yield Finding(f"{sub} missed {event.id}", [sub.process], event)


def remote_delivery(run: Run) -> Iterator[Finding]:
    """A plain, lagging or from= subscription receives each stored event, or a gap reports a real loss."""
    for sub in unshared(run):
        for event in missed_events(run, sub):
            if not is_local(sub, event) and not may_drop(sub) and not is_loss_excused(run, [sub], event):
                yield Finding(f"{sub} missed {event.id}", [sub.process], event)


def drops_are_counted(run: Run) -> Iterator[Finding]:
    """A full subscription counts each event that it drops."""
    for sub in unshared(run):
        missed = [event for event in missed_events(run, sub)
                  if may_drop(sub) and (is_local(sub, event) or event.id in run.stored)]
        if sub.dropped is not None and len(missed) > sub.dropped:
            yield Finding(f"{sub} missed {len(missed)} events and counted {sub.dropped}", [sub.process], missed[0])


def no_duplicates(run: Run) -> Iterator[Finding]:
    """A subscription that does not share work receives no event twice."""
    for sub in unshared(run):
        for event, count in Counter(call.event for call in sub.calls).items():
            if count > 1 and event.kind != "scheduled":
                yield Finding(f"{sub} received {event.id} {count} times", [sub.process], event)


def stored_at_latest(run: Run, event: Event, position: Position) -> float:
    if not met_setback(run, event):
        return run.time_of(position)
    if event.kind == "scheduled":  # Its report precedes its publication.
        return min((call.begin for call in event.calls if call.position == position), default=inf)
    return min((at for at, _ in event.reports), default=inf)


def standstill(run: Run, sub: Subscription, partition: str) -> float:
    """The time at which positions stood still, if its bus first connected while the servers' clock was behind."""
    steps = [first for first, last in setbacks(run) if first < sub.process.connected and sub.created < last]
    if not steps or sub.created > sub.process.connected:
        return inf
    times = (run.time_of(position) for event in run.events.values() if run.partitions[event.type] == partition
             for position in event.positions)
    return max((at for at in times if at <= min(steps) + CLOCK_TOLERANCE), default=inf)


def nothing_from_before(run: Run) -> Iterator[Finding]:
    """A subscription that asked for no past events receives none that Redis stored before it was created."""
    for sub in unshared(run):
        # A bus that has not reached Redis yet counts back from the servers' time, and cannot know of a step.
        start = sub.created + sum(min(step.seconds, 0) for step in run.steps
                                  if sub.created < step.at < sub.process.connected)
        # That time is too early by the delay of the first barrier's reply, which follows the confirmation.
        if sub.confirmed < sub.process.connected < inf:
            start -= sub.process.connected - sub.confirmed
        # Positions that stand still cannot be dated, so it counts back from their time.
        waited = sub.process.connected - sub.created if sub.process.connected < inf else 0
        starts = {partition: min(start, standstill(run, sub, partition) - max(waited, 0))
                  for partition in set(run.partitions.values())}
        for call in sub.calls:
            if sub.options.get("from") != "all" and call.position and stored_at_latest(
                    run, call.event, call.position) < starts[run.partitions[call.event.type]] - IN_TRANSIT_SECONDS:
                yield Finding(f"{sub} received {call.event.id}", [sub.process], call.event)


def returned_after_trim(run: Run, call: Call) -> bool:
    """Whether the subscription had reported the event as trimmed by the old master before a failover restored it."""
    return any(gap.cause == "trimmed" and gap.at < min(failover.end, call.begin) and failover.cut < call.begin
               and covers(run, gap, call.sub, call.event) and retention_passed(run, call.event, gap.at)
               for gap in call.process.gaps for failover in run.failovers
               if run.partitions[call.event.type] in failover.kept)


def may_be_late(run: Run, call: Call, before: Call) -> bool:
    if call.sub is not before.sub:  # One holder of the name had to skip what another still gets.
        return call.event.id not in run.stored or retention_passed(run, call.event, before.begin)
    # A successor is another publisher. A subscription that began after an event, or skipped it in a gap, cannot know
    # that it precedes the successor's events when a failover brings it back.
    return call.event.publisher is not before.event.publisher and (returned_after_trim(run, call) or any(
        stored < call.sub.confirmed for _, stored in rollbacks(run, call.event)))


def order(run: Run) -> Iterator[Finding]:
    """Events of one thread and type are first delivered in publishing order; in an ordered group, those of one key."""
    for team in [[sub] for sub in unshared(run)] + teams(run, "durable", "leader") + ordered_groups(run):
        seen: set[Event] = set()
        newest: dict[tuple[str, ...], Call] = {}
        for call in calls_of(team):
            if call.event in seen or not is_ordered(call) or call.holds:  # Only the last retry in place counts.
                continue
            if (call.event.outcome == EVICTED or call.event.missed_redis) and call.sub.kind != "plain":
                continue  # It is not in the history, so it does not wait for those that are.
            seen.add(call.event)
            stream = stream_of(call.sub, call.event)
            before = newest.setdefault(stream, call)
            if call.event.at >= before.event.at:
                newest[stream] = call
            elif not may_be_late(run, call, before):
                yield Finding(f"{call.sub} received {call.event.id} after {before.event.id}",
                              [call.process, before.process, call.event.publisher, before.event.publisher], call.event)


def acknowledged_is_kept(run: Run) -> Iterator[Finding]:
    """Redis keeps an event that was acknowledged or in an outbox file, unless an unprotected rollback removes it."""
    for event in published_events(run):
        if is_promised(event) and has_history(event.publisher) and event.id not in run.stored \
                and not was_trimmed(run, event) and not may_be_lost(run, event):
            senders = [process for process in run.processes.values() if process is event.publisher
                       or has_file(process) and process.role == event.publisher.role and process.started > event.at]
            yield Finding(f"the history lacks {event.id}", senders, event)


def has_left_window(run: Run, event: Event) -> bool:
    """Only an empty restart reaches back further than the default window."""
    return any(failover.emptied and failover.end - event.at > window_of(event.publisher) - WINDOW_MARGIN
               for failover in run.failovers)


def accepted_is_kept(run: Run) -> Iterator[Finding]:
    """With the default settings, Redis ends up with each event that a publisher accepted, unless that was killed."""
    if not run.defaults:
        return
    for event in run.events.values():
        publisher = event.publisher
        if event.kind == "request" or event.unstored or event.cancelling or event.at + event.delay > run.snapshot:
            continue
        # The failover window ends with the process.
        closed = publisher.closed < run.snapshot and not overlaps(undone_spans(run), event.at, publisher.closed)
        if event.accepted_for_redis and (survived(run, publisher) or closed) and event.id not in run.stored \
                and not has_left_window(run, event):
            yield Finding(f"the history lacks {event.id}", [publisher], event)


def stored_once(run: Run) -> Iterator[Finding]:
    """Resending never stores an event twice."""
    for event in published_events(run):
        if len(run.stored.get(event.id, ())) > 1:
            yield Finding(f"the history has {event.id} more than once", [event.publisher], event)


def outcomes_are_reported(run: Run) -> Iterator[Finding]:
    """Each accepted event gets one true report. Only a full outbox drops or rejects one, even during shutdown."""
    for event in run.events.values():
        publisher, problem = event.publisher, ""
        policy = publisher.settings.get("outbox.full", "")
        if event.kind == "request" or event.result in (None, EPARTIAL):
            continue
        if not event.accepted:
            if event.result != EFULL or not policy or event.reports:
                yield Finding(f"{event.id} was refused with {event.result}", [publisher], event)
        elif len(event.reports) > 1 or not event.reports and publisher.closed < inf and event.kind != "follow-up":
            problem = f"has {len(event.reports)} reports"
        elif event.outcome == EVICTED and policy.startswith("drop"):
            problem = "was reported as dropped, but Redis has it" if event.id in run.stored else ""
        elif event.outcome == UNKNOWN and (policy.startswith("drop") or event.reports[0][0] > publisher.closing):
            continue
        elif event.outcome not in (None, ACKED) and not (event.kind == "job" and event.over_limit):
            problem = f"has the outcome {event.outcome}"
        if problem:
            yield Finding(f"{event.id} {problem}", [publisher], event)


def counters_agree(run: Run) -> Iterator[Finding]:
    """The bus's statistics agree with its delivery reports and gap events."""
    for process in run.processes.values():
        events = [event for event in run.events.values() if event.publisher is process]
        evicted = sum(event.outcome == EVICTED or event.missed_redis for event in events)
        # Follow-ups and requests have no delivery report.
        unreported = sum(event.kind == "follow-up" or event.kind == "request" and (0, event.id) not in event.replies
                         for event in events)
        for name, count, slack in ("evicted", evicted, unreported), ("gaps", len(process.gaps), 0), \
                ("outbox_events", 0, 0):
            if not count <= process.statistics.get(name, count) <= count + slack:
                yield Finding(f"{process.name} counted {process.statistics[name]} {name}, not {count}", [process])


def has_reported_empty_restart(run: Run, process: Process, event: Event) -> bool:
    """That gap begins at the last event that the process received, because it has missed no earlier one."""
    return any(failover.emptied and gap.cause == "flushed" and gap.at > failover.cut
               for failover, _ in rollbacks(run, event) for gap in process.gaps)


def rollbacks_are_reported(run: Run) -> Iterator[Finding]:
    """A process that received an event which a rollback removed for good reports a gap that covers it."""
    for sub in unshared(run):
        for call in sub.calls:
            event = call.event
            if event.kind != "event" or is_local(sub, event) or event.id in run.stored or was_trimmed(run, event):
                continue
            if survived(run, sub.process) and sub.unsubscribed == inf and rollbacks(run, event) and \
                    not any(covers(run, gap, sub, event) for gap in sub.process.gaps) and \
                    not has_reported_empty_restart(run, sub.process, event):
                yield Finding(f"no gap covers {event.id}, which {sub} had received", [sub.process], event)


def may_repeat_refusal(run: Run, gap: Gap) -> bool:
    """A publisher died before it learned that a backlog limit had refused a job. Its successor reports it."""
    limited = {each.group for each in run.operations if each.step == "limit"}
    members = [sub for sub in run.subs if sub.options.get("group") in limited]
    return any(event.type == gap.pattern and event.outcome is None and event.id not in run.stored
               and has_file(event.publisher) and event.publisher.ended < gap.at
               and any(sub.matches(event) for sub in members) for event in run.events.values())


def may_abandon_recovery(process: Process, gap: Gap) -> bool:
    """The bus was closing after an outage, so a subscription may not have caught up."""
    return process.closing <= gap.at and any(process.connected < at < gap.at for at in process.mode_changes)


def may_be_flushed(run: Run, process: Process, gap: Gap) -> bool:
    """An empty restart removes everything, and a rollback the groups and names that are newer than its data."""
    births = [min(sub.created for sub in team) for team in teams(run, "group", "durable")
              if any(sub.process is process and sub.pattern == gap.pattern for sub in team)]
    return any(failover.cut < gap.at and (failover.emptied or any(failover.cut < at < failover.end for at in births))
               for failover in run.failovers)


def may_be_unkept(run: Run, process: Process, gap: Gap) -> bool:
    """An absence ends with such a gap. With sharding, a pattern makes its bus receive unstored events of all types."""
    if gap.pattern is not None:
        return process.first_absence <= gap.at
    return run.partition_count > 1 and any("*" in sub.pattern for sub in process.subs.values()) and any(
        event.unstored and event.at < gap.at for event in run.events.values())


def gaps_have_a_cause(run: Run) -> Iterator[Finding]:
    """A gap names something that happened."""
    first_outage = min((begin for begin, _ in run.outages), default=inf)
    has_small_outbox = any("outbox.events" in process.settings for process in run.processes.values())
    for process in run.processes.values():
        for gap in process.gaps:
            # "outage" also covers the time before the first connection.
            possible = {"trimmed": any(run.trims.values()), "rolled-back": first_outage < gap.at, "outage": True,
                        "flushed": may_be_flushed(run, process, gap),
                        "dropped": has_small_outbox or may_repeat_refusal(run, gap),
                        "limit": may_abandon_recovery(process, gap),
                        "unkept": may_be_unkept(run, process, gap)}
            if not possible.get(gap.cause):
                yield Finding(f"{process.name} reported a gap with the cause {gap.cause}", [process])


def leaves_old_master(run: Run) -> Iterator[Finding]:
    """A bus that has run for two seconds since the Sentinel named a new master sends nothing to the old one."""
    for failover in run.failovers:
        for event in failover.stale:
            if sum(failover.promoted < at < event.at for at in event.publisher.ticks) >= LEAVING_TICKS:
                yield Finding(f"{event.id} went to the old master", [event.publisher], event)


def scheduled_miscounted(run: Run, event: Event) -> str:
    """What is wrong with the number of times that it was published. Without replicas, a rollback excuses a loss."""
    copies = max([len(run.stored.get(event.id, ())), *Counter(call.sub for call in event.calls).values()])
    if copies > 1:
        return "was published twice"
    last = max([event.at + event.delay, *(at for at, _ in event.reports), *map(run.time_of, event.positions)])
    if overlaps(undone_spans(run), event.at, last) and "publish.replicas" not in event.publisher.settings:
        return ""
    if copies and event.cancelled:
        return "was published although it was cancelled"
    if not copies and is_promised(event) and not event.cancelling and not was_trimmed(run, event):
        return "was never published"
    return ""


def scheduled_mistimed(run: Run, events: list[Event]) -> Iterator[tuple[Event, str]]:
    """Judges the times at which the history stored them. A delay begins with the call, plus the time in transit."""
    ahead: dict[str, Event] = {}  # of those that were stored before: the one that was due last
    busy = run.outages + resending_spans(run)
    for position, _, event in sorted((run.stored[event.id][0], event.id, event) for event in events):
        due, published = event.returned + event.delay, run.time_of(position)
        acked = event.reports[0][0] if event.outcome == ACKED else inf
        other = ahead.setdefault(event.type, event)
        if event.at + event.delay > other.at + other.delay:
            ahead[event.type] = event
        if (other.at + other.delay > max(due, acked + event.delay) + CLOCK_TOLERANCE
                and not overlaps(undone_spans(run), event.at, acked)):
            yield event, f"came after {other.id}, which was due later"
        since = max(due, acked)
        if published > since + LATE_SECONDS and not overlaps(busy, since - LATE_SECONDS, published) and any(
                has_history(process) and process.started + LATE_SECONDS < event.at and published < process.closing
                and published < process.ended
                and not overlaps(process.stalls + process.disconnections, since - LATE_SECONDS, published)
                for process in run.processes.values()):
            yield event, f"came {published - since:.1f} s late"


def scheduled_once(run: Run) -> Iterator[Finding]:
    """A scheduled event is published once, in order and on time; a cancelled one is not published."""
    everyone = list(run.processes.values())  # Any bus may publish it.
    events = published_events(run, "scheduled")
    for event in events:
        if any(call.begin < event.at + event.delay - CLOCK_TOLERANCE
               and not overlaps(jumps(run), event.at, call.begin) for call in event.calls):
            yield Finding(f"{event.id} came early", everyone, event)
        if problem := scheduled_miscounted(run, event):
            yield Finding(f"{event.id} {problem}", everyone, event)
    # Due times follow the servers' clock, so a step moves those that are pending.
    steady = [event for event in events if event.id in run.stored and not overlaps(
        jumps(run) + setbacks(run), event.at, max([event.returned, *(at for at, _ in event.reports)]) + event.delay)]
    for event, problem in scheduled_mistimed(run, steady):
        yield Finding(f"{event.id} {problem}", everyone, event)


def requests_complete_once(run: Run) -> Iterator[Finding]:
    """Each request completes once, with its own reply or an error."""
    for event in run.events.values():
        if event.kind != "request" or event.result is None:
            continue
        count = len(event.replies)
        if count > event.accepted or count < event.accepted and event.publisher.closed < inf:
            yield Finding(f"{event.id} completed {count} times", [event.publisher], event)
        elif any(error == 0 and answers != event.id for error, answers in event.replies):
            yield Finding(f"{event.id} got the reply to another request", [event.publisher], event)


def no_handler_after_close(run: Run) -> Iterator[Finding]:
    """No handler runs after evbus_unsubscribe() or evbus_close() has returned; with ack=explicit, the latter."""
    for sub in run.subs:
        explicit = sub.options.get("ack") == "explicit"
        limit = min(inf if explicit else sub.unsubscribed, sub.process.closed)
        for call in sub.calls:
            if call.end > limit and (explicit or not sub.is_queue):
                yield Finding(f"{sub} handled {call.event.id} after it had ended", [sub.process], call.event)


def refusals_are_reported(run: Run) -> Iterator[Finding]:
    """The subscription that the ACL forbids is reported as refused. No other one is."""
    for sub in unshared(run):
        forbidden, reports = sub.pattern == FORBIDDEN_PATTERN, [sub.refused, sub.pattern in sub.process.refusals]
        if (survived(run, sub.process) and not all(reports)) if forbidden else any(reports):
            yield Finding(f"{sub} was {'not ' * forbidden}reported as refused", [sub.process])


def events_are_intact(run: Run) -> Iterator[Finding]:
    """A subscription receives only matching events that were published, with their type and data."""
    for process, text in run.corrupt:
        yield Finding(text, [process])


def no_crash(run: Run) -> Iterator[Finding]:
    """No process crashes, hangs, fails to close or gets a sanitizer report."""
    for process in run.processes.values():
        if process.status not in ("", "0", "killed") or process.errors:
            yield Finding(f"{process.name} ended with status {process.status}: {process.errors[:3000]}", [process])
    for process, text in run.hangs:
        yield Finding(f"{process.name} {text}", [process])


def progress(run: Run) -> Iterator[Finding]:
    """Once the faults stop, buses reconnect, subscriptions are confirmed, outboxes drain and requests succeed."""
    for sub in run.subs:
        if survived(run, sub.process) and min(sub.confirmed, sub.unsubscribed) == inf and not sub.refused:
            yield Finding(f"{sub} was never confirmed", [sub.process])
    for process in run.processes.values():
        ticks = [at for at in process.ticks if at < run.settled]
        if survived(run, process) and ticks and overlaps(process.disconnections, ticks[-1] + 0.05, ticks[-1] + 0.05):
            yield Finding(f"{process.name} did not reconnect", [process])
    for event in run.events.values():
        if not survived(run, event.publisher) or event.at > run.snapshot or event.kind == "follow-up":
            continue
        if event.kind != "request":
            if event.accepted and not any(at < run.settled for at, _ in event.reports):
                yield Finding(f"{event.id} is still in the outbox", [event.publisher], event)
        elif event.at > run.probing and [error for error, _ in event.replies] != [0]:
            yield Finding(f"the request {event.id} got no reply", [event.publisher], event)
