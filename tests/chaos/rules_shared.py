"""Rules for subscriptions that share a name: durable subscriptions, leaders, groups and claims."""
from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterator
from functools import lru_cache
from math import inf

from facts import (CLOCK_TOLERANCE, Finding, calls_of, is_loss_excused, is_owed, jumps, may_be_lost, members,
                   ordered_groups, overlaps, rollback_spans, rollbacks, stalls_of, survived, teams, troubles_of,
                   undone_spans, window_of)
from logs import Call, Event, Process, Run, Span, Subscription

CHECKPOINT_TICKS = 25  # five times as long as saving a checkpoint should take
PREFETCH_SECONDS = 3  # how long a process may work on what it had fetched before a fault
LOOKUP_SECONDS = 18  # how long a member may hold the jobs that it fetches after a rollback, before it starts them
RETRY_SECONDS = 0.04  # group.retry.delay
REREAD_SECONDS = 60  # before a checkpoint whose position is gone


def dead_letters(run: Run, team: list[Subscription], event: Event) -> int:
    return len(run.stored.get(f"dead/{team[0].options.get('group')}/{event.id}", ()))


def unhandled_events(run: Run, team: list[Subscription], since: float) -> Iterator[Event]:
    handled = {call.event for call in calls_of(team)
               if (call.succeeded or call.exhausted) and call.begin < run.settled}
    replays = team[0].options.get("from") == "all"
    for event in run.events.values():
        expected = event.at > since or replays and event.id in run.stored
        if expected and event not in handled and team[0].matches(event) and is_owed(run, event):
            yield event


def started_anew(run: Run, team: list[Subscription]) -> float:
    """evbus_replay(7): after an empty restart, a holder that never knew the checkpoint starts as a new one."""
    starts = [-inf]
    for failover in (failover for failover in run.failovers if failover.emptied):
        calls = [call for call in calls_of(team) if call.begin > failover.end]
        first = min(calls, key=lambda call: call.begin, default=None)
        if first and first.process.started > failover.cut:
            starts.append(first.sub.confirmed)
    return max(starts)


def at_least_once(run: Run, kind: str) -> Iterator[Finding]:
    for team in teams(run, kind):
        anew = started_anew(run, team)
        for event in unhandled_events(run, team, min(sub.confirmed for sub in team)):
            if event.at > anew and not is_loss_excused(run, team, event):
                yield Finding(f"{team[0].name} never handled {event.id}", members(team), event)


def durable_delivery(run: Run) -> Iterator[Finding]:
    """A durable subscription handles each stored event, or a gap reports a real loss."""
    return at_least_once(run, "durable")


def leader_delivery(run: Run) -> Iterator[Finding]:
    """A leader handles each stored event, or a gap reports a real loss."""
    return at_least_once(run, "leader")


def claim_delivery(run: Run) -> Iterator[Finding]:
    """Each event that a running subscription with claim= should have received is handled by some process."""
    for team in teams(run, "claim"):
        survivors = [sub for sub in team if survived(run, sub.process)]
        for event in unhandled_events(run, team, min((sub.confirmed for sub in survivors), default=inf)):
            if not is_loss_excused(run, survivors, event):
                yield Finding(f"{team[0].name} never handled {event.id}", members(team), event)


def group_delivery(run: Run) -> Iterator[Finding]:
    """A group keeps each event until it is handled or becomes one dead letter."""
    for team in teams(run, "group"):
        for event in unhandled_events(run, team, min(sub.confirmed for sub in team)):
            letters = dead_letters(run, team, event)
            if letters == 1 or event.id not in run.stored and may_be_lost(run, event):
                continue
            if letters > 1 and any(failover.end > event.at for failover in run.failovers):
                continue  # A rollback can bring back a settled event.
            yield Finding(f"{team[0].name} never handled {event.id}, which has {letters} dead letters",
                          members(team) + [event.publisher], event)


def retries_in_place(run: Run) -> Iterator[Finding]:
    """With retries=, a durable subscription or leader repeats a failed event after its backoff, and not too often."""
    for sub in (sub for sub in run.subs if sub.retries_in_place):
        latest: dict[Event, Call] = {}
        for call in sub.calls:
            previous, latest[call.event] = latest.get(call.event), call
            if call.attempt <= 1:  # Each term of the lease counts from the start.
                continue
            if not previous or not previous.holds or previous.attempt != call.attempt - 1:
                yield Finding(f"{sub} began attempt {call.attempt} at {call.event.id} out of turn", [sub.process],
                              call.event)
            elif call.begin < previous.end + RETRY_SECONDS * 2 ** (previous.attempt - 1) - CLOCK_TOLERANCE:
                yield Finding(f"{sub} retried {call.event.id} early", [sub.process], call.event)


def has_overflowed(run: Run, call: Call) -> bool:
    """Whether the outbox dropped one of its follow-ups, and its process announced a redelivery."""
    return call.sub.pattern in call.process.overflows and any(each.id not in run.stored for each in call.follow_ups)


def repeated_calls(run: Run, team: list[Subscription]) -> Iterator[tuple[Call, Call]]:
    """Each call for an event that an earlier call had not failed, with that call."""
    latest: dict[Event, Call] = {}
    for call in calls_of(team):
        previous = latest.get(call.event)
        if previous and (previous.succeeded and not has_overflowed(run, previous) or previous.end > call.begin):
            yield previous, call
        latest[call.event] = call


def superseded(team: list[Subscription], call: Call) -> float:
    """When another process first held the name after this call."""
    others = [sub for sub in team if sub is not call.sub]
    times = [other.begin for sub in others for other in sub.calls]
    times += [at for sub in others for at, change in sub.process.leader_changes
              if change["name"] == sub.options.get("leader") and change["change"] == "gained"]
    times += [sub.confirmed for sub in others if sub.kind == "durable"]
    return min((at for at in times if at > call.begin), default=inf)


def saveable_from(run: Run, call: Call) -> float:
    """When a checkpoint could first pass the event. After a rollback, the holder must pass its new position."""
    rolled_back = max((failover.end for failover, _ in rollbacks(run, call.event)), default=0)
    if not rolled_back:
        return call.end
    newest = max(call.event.positions)
    return min((later.end for later in call.sub.calls if later.position and later.position >= newest
                and later.event.type == call.event.type and later.event.publisher is call.event.publisher
                and run.time_of(later.position) > rolled_back), default=inf)


def held_until(team: list[Subscription], call: Call) -> float:
    """With retries in place, when the holder had finished all events up to this one. Resending reorders them."""
    if not call.sub.retries_in_place or not call.position:
        return 0
    finished: dict[Event, float] = {}
    newest = max(call.event.positions)
    for other in calls_of(team):
        if other.position and max(other.event.positions) <= newest and (
                other.sub is call.sub or other.event not in finished
                or finished[other.event] == inf and other.begin < call.begin):
            finished[other.event] = inf if other.holds else other.end
    return max(finished.values())


def without_lease(sub: Subscription) -> list[Span]:
    """When a holder had lost its lease, other than by closing. A rollback can restore its predecessor's."""
    if sub.kind == "durable":
        return [span for pattern, span in sub.process.foreign_leases if pattern == sub.pattern]
    changes = [(at, change["change"]) for at, change in sub.process.leader_changes
               if change["name"] == sub.options.get("leader")]
    return [(at, min((later for later, then in changes if later > at and then == "gained"), default=inf))
            for at, change in changes if change == "lost" and at < sub.process.closing]


def is_reread(run: Run, team: list[Subscription], previous: Call, call: Call) -> bool:
    """evbus_leaders(7): the checkpoint was on another master, and a rollback removed its position.

    The gap can follow the repeats, because the bus first waits for resent events. A leader that reports it also moves
    the checkpoint back, so its successor repeats the events that it has not reached.
    """
    if call.sub.kind != "leader" or len(set(run.partitions.values())) <= 1:
        return False
    gaps = call.process.gaps + [gap for process in members(team) if process is not previous.process
                                for gap in process.gaps if gap.at < call.begin]
    return any(gap.cause == "rolled-back" and gap.pattern == call.sub.pattern
               and gap.seconds >= REREAD_SECONDS and previous.end < gap.at and gap.first < call.begin
               for gap in gaps)


def is_handed_over(run: Run, team: list[Subscription], previous: Call, call: Call) -> bool:
    """Whether a clean end tells the successor that this resent event is finished, wherever the checkpoint is.

    The holder saves one number for each publisher, which cannot pass an unfinished event.
    """
    holder, event = previous.process, previous.event
    if not rollbacks(run, event) or overlaps(undone_spans(run), holder.closing, call.begin):
        return False
    if any(other.process is not call.process for other in calls_of(team) if holder.closed < other.begin < call.begin):
        return False
    finished = {other.event for other in previous.sub.calls if not other.holds}
    return all(other.event in finished for other in calls_of(team) if other.begin > previous.begin
               and other.event.publisher is event.publisher and other.event.at < event.returned)


@lru_cache(maxsize=32)
def resending_of(run: Run, process: Process) -> list[Span]:
    """When its checkpoints waited behind the follow-ups that it resent. It may have been killed meanwhile."""
    ends: dict[float, float] = {}
    for event in run.events.values():
        if event.publisher is process and event.kind == "follow-up" and window_of(process):
            for failover, _ in rollbacks(run, event):
                resent = run.time_of(max(run.stored[event.id])) if event.id in run.stored else process.ended
                ends[failover.end] = max(ends.get(failover.end, resent), resent)
    return list(ends.items())


def checkpoint_problem(run: Run, team: list[Subscription], previous: Call, call: Call) -> str:
    holder, replaced = previous.process, superseded(team, previous)
    if call.process is holder and replaced > call.begin:
        return "while it kept the name"
    if overlaps(stalls_of(holder), previous.begin - 0.2, previous.begin):
        return ""  # That call may have been logged after the lease had expired.
    if call.sub.kind == "durable" and call.sub.confirmed < previous.begin and overlaps(
            call.process.stalls + call.process.disconnections, call.begin - PREFETCH_SECONDS, call.begin):
        return ""  # A former holder finishes what it had received.
    if is_reread(run, team, previous, call):
        return ""
    saveable, troubles = saveable_from(run, previous), troubles_of(run, holder) + resending_of(run, holder)
    if saveable < inf:
        saveable = max(saveable, held_until(team, previous))
    lapses = []
    # Saving the checkpoint again needs the lease. A holder that has lost it still finishes what it had received.
    if overlaps(rollback_spans(run, PREFETCH_SECONDS) + run.outages, previous.begin, call.begin):
        lapses = without_lease(previous.sub)
        troubles += lapses
    if holder.closed < inf and holder.closing < replaced and \
            not overlaps(troubles, holder.closing - 1, holder.closed) and \
            (saveable < holder.closed or is_handed_over(run, team, previous, call)):
        return f"after {holder.name} had closed cleanly"
    # A holder that closes may give up its name at once, and so save its last checkpoint on the old master.
    if overlaps(rollback_spans(run), holder.closing, holder.closing):
        replaced = min(replaced, holder.closing)
    # After each lapse, the holder starts again to look for a position of the new master.
    ticks = Counter(sum(end < at for _, end in lapses) for at in holder.ticks
                    if saveable < at < replaced and not overlaps(troubles, at, at))
    if max(ticks.values(), default=0) >= CHECKPOINT_TICKS:
        return f"although {holder.name} had time to save its checkpoint"
    return ""


def checkpoint_duplicates(run: Run) -> Iterator[Finding]:
    """A durable subscription or leader repeats only what a previous holder could not save in its checkpoint."""
    for team in teams(run, "durable", "leader"):
        for previous, call in repeated_calls(run, team):
            if problem := checkpoint_problem(run, team, previous, call):
                blamed = [sub.process for sub in team if sub.created < call.begin]
                yield Finding(f"{call.sub} received {call.event.id} again {problem}", blamed, call.event)


def work_duplicates(run: Run) -> Iterator[Finding]:
    """A group or claim repeats an event only after a rollback, or if its process died, stalled or lost Redis."""
    for team in teams(run, "group", "claim"):
        for previous, call in repeated_calls(run, team):
            may_be_held = call.sub.kind == "group" and overlaps(
                rollback_spans(run, LOOKUP_SECONDS), previous.begin, previous.begin)
            fetched = previous.begin - PREFETCH_SECONDS - (LOOKUP_SECONDS if may_be_held else 0)
            first = max(fetched, min(sub.created for sub in team))
            last = min(call.begin, previous.end + PREFETCH_SECONDS)
            troubles = troubles_of(run, previous.process) + call.process.stalls
            if not rollbacks(run, call.event) and not overlaps(troubles, first, last):
                yield Finding(f"{call.sub} received {call.event.id} after {previous.sub}", members(team), call.event)


def concurrent_calls(run: Run, calls: list[Call]) -> Iterator[tuple[Call, Call]]:
    """Calls that overlap, unless a rollback or a clock step ended a lease, or a stalled handler outlived it."""
    lapses = rollback_spans(run, PREFETCH_SECONDS) + jumps(run, PREFETCH_SECONDS)
    running: list[Call] = []
    for call in calls:
        running = [other for other in running if min(other.end, other.process.ended) > call.begin]
        for other in running:
            stalled = any(overlaps(stalls_of(each.process), each.begin - 0.2, call.begin) for each in (other, call))
            if not stalled and not overlaps(lapses, other.begin, call.begin):
                yield other, call
        running.append(call)


def key_exclusivity(run: Run) -> Iterator[Finding]:
    """An ordered group handles one event of a key at a time, except after a rollback."""
    for team in ordered_groups(run):
        by_key = defaultdict(list)
        for call in calls_of(team):
            if call.sub.options.get("key") == "attr:k":
                by_key[call.event.key].append(call)
        for calls in by_key.values():
            for other, call in concurrent_calls(run, calls):
                yield Finding(f"{call.sub} began {call.event.id} while {other.sub} handled {other.event.id}",
                              members(team), call.event)


def one_holder(run: Run) -> Iterator[Finding]:
    """One process at a time leads, or holds the claim on an event, except after a rollback."""
    exclusive = [calls_of(team) for team in teams(run, "leader")]
    exclusive += [list(pair) for team in teams(run, "claim") for pair in repeated_calls(run, team)]
    for calls in exclusive:
        for other, call in concurrent_calls(run, calls):
            if other.sub is call.sub and call.sub.options.get("key") == "attr:k" and other.event.key != call.event.key:
                continue
            yield Finding(f"{call.sub} began {call.event.id} while {other.sub} handled {other.event.id}",
                          [call.process, other.process], call.event)


def fencing_tokens(run: Run) -> Iterator[Finding]:
    """Each leader has its own token, which is never lower than one that its process has seen."""
    for team in teams(run, "leader"):
        owners: dict[int, Subscription] = {}
        highest = 0
        for call in calls_of(team):
            unaware = stalls_of(call.process) + rollback_spans(run, inf) + jumps(run, PREFETCH_SECONDS)
            late = overlaps(unaware, call.begin - 0.2, call.begin)
            if not call.fence or owners.setdefault(call.fence, call.sub) is not call.sub or \
                    call.fence < highest and not late:
                yield Finding(f"{call.sub} had the token {call.fence} after {highest}", members(team), call.event)
            highest = max(highest, call.fence)
        for sub in team:
            yield from decreasing_tokens(sub)


def decreasing_tokens(sub: Subscription) -> Iterator[Finding]:
    changes = [(at, change) for at, change in sub.process.leader_changes if change["name"] == sub.options["leader"]]
    seen = [(at, change.get("fence") or 0) for at, change in changes]
    own = [(at, change["fence"]) for at, change in changes if change["change"] == "gained"]
    # A worker logs its call a moment after the bus has checked the lease.
    own += [(call.begin - 0.2, call.fence) for call in sub.calls
            if not overlaps(sub.process.stalls, call.begin - 0.2, call.begin)]
    lower = {token: higher for at, token in own for when, higher in seen if when < at and higher > token}
    for token, higher in lower.items():
        yield Finding(f"{sub} led with the token {token} after it had seen {higher}", [sub.process])
