"""Rules for retries, failure reasons, timeouts, operations on groups, and idempotent publishing."""
from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterator
from dataclasses import replace
from math import inf

from facts import (CLOCK_TOLERANCE, Finding, calls_of, has_file, jumps, may_be_lost, members, met_setback,
                   overlaps, rollback_spans, rollbacks, stalls_of, survived, teams, troubles_of)
from logs import ACKED, Call, Event, Offer, Operation, Process, Run, Span, Subscription

Team = list[Subscription]

DUPLICATE = -2
SEND_SECONDS = 0.5  # for a result to reach Redis, or a notice to reach a member
RECOVERY_SECONDS = 1.5  # for all connections to return after a fault
RECLAIM_SECONDS = 1.5  # group.reclaim
LATE_SECONDS = 2
HUNG = ("hang", "abandon")
TIMEOUT_REASON = "its handler timed out"


def histories(run: Run) -> Iterator[tuple[Team, Event, list[Call]]]:
    """The attempts at each job whose handler logs them."""
    for team in teams(run, "group"):
        by_event = defaultdict(list)
        for call in calls_of(team):
            if call.fate:
                by_event[call.event].append(call)
        for event, calls in by_event.items():
            yield team, event, calls


def is_calm(run: Run, processes: list[Process], first: float, last: float) -> bool:
    """Whether these processes could work with Redis all the time. Closing cleanly is no trouble."""
    return not any(overlaps(troubles_of(run, process), first, last) for process in processes)


def timeout_of(sub: Subscription) -> float:
    return int(sub.options["timeout"].removesuffix("ms")) / 1000


def was_recorded(run: Run, call: Call) -> bool:
    """Whether Redis must have the result of this attempt, whatever happened later."""
    first = call.begin - SEND_SECONDS
    last = SEND_SECONDS + (call.begin + timeout_of(call.sub) if call.fate in HUNG else call.end)
    for begin, end in sorted(run.outages + call.process.disconnections):
        if begin < last and first < end:  # The member sends the result afterwards, unless it is taken for dead.
            first, last = min(first, begin), max(last, end + SEND_SECONDS)
            if last - first > RECLAIM_SECONDS + 2 * SEND_SECONDS or call.process.closing < last:
                return False
    return not overlaps(stalls_of(call.process) + rollback_spans(run) + jumps(run), first, last) \
        and not rollbacks(run, call.event)


def is_late(run: Run, team: Team, due: float, call: Call) -> bool:
    """Only a group that is neither ordered nor ever paused has no other reason to wait."""
    absences = [(process.closing, process.ended + RECOVERY_SECONDS) for process in members(team)]
    return call.begin > due + LATE_SECONDS and call.event.kind == "event" and call.sub.options.get("key") == "none" \
        and is_calm(run, members(team), due - RECOVERY_SECONDS, due + LATE_SECONDS) \
        and not overlaps(absences, due, due + LATE_SECONDS)


def letters_of(run: Run, team: Team, event: Event) -> list[tuple[int, str]]:
    return run.letters.get(f"dead/{team[0].options['group']}/{event.id}", [])


def backlog_end(run: Run, team: Team, due: float, retry: Call) -> float:
    """A retry comes after the jobs that Redis had when it was due. They count only while the group makes progress."""
    end = due
    for begin in sorted(call.begin for call in calls_of(team)
                        if call.attempt == 1 and due < call.begin < retry.begin and stored_by(run, call.event) < due):
        if begin <= end + LATE_SECONDS:
            end = begin
    return end


def is_late_retry(run: Run, team: Team, due: float, retry: Call) -> bool:
    """A job that the program returns goes to the end of the backlog again, so each wait is judged separately."""
    returns = sorted(at for sub in team for event_id, at in sub.returns
                     if event_id == retry.event.id and due < at < retry.begin)
    deliveries = [*(replace(retry, begin=at) for at in returns), retry]
    return any(is_late(run, team, since, call) and is_late(run, team, backlog_end(run, team, since, call), call)
               for since, call in zip([due, *returns], deliveries))


def retries_keep_their_delay(run: Run) -> Iterator[Finding]:
    """A retry is neither early nor late, even if its member is restarted or killed during the delay."""
    for team, event, calls in histories(run):
        for failed, retry in zip(calls, calls[1:]):
            if failed.fate != "fail" or not was_recorded(run, failed):
                continue
            due = failed.end + failed.delay
            # A stalled member may still handle a copy that was taken from it.
            early = retry.begin < due - CLOCK_TOLERANCE and retry.attempt > failed.attempt \
                and not overlaps(jumps(run), failed.begin, retry.begin)
            if early or is_late_retry(run, team, due, retry):
                yield Finding(f"{retry.sub} retried {event.id} {retry.begin - due:+.3f} s from its due time",
                              members(team), event)


def may_be_returned(call: Call) -> bool:
    """Closing returns a job that has neither a result nor timed out, and that attempt does not count."""
    return call.fate == "abandon" and call.process.closing < call.begin + timeout_of(call.sub) + SEND_SECONDS


def was_overtaken(run: Run, call: Call, calls: list[Call]) -> bool:
    """After a step forward, another member may take a job over and begin it before the member that Redis gave it to
    first. Each of the two deliveries still has its own number."""
    return [other.attempt for other in calls].count(call.attempt) == 1 and any(
        other.attempt > call.attempt and other.begin <= call.begin and other.process is not call.process
        and overlaps(jumps(run), call.begin - RECLAIM_SECONDS, other.begin) for other in calls)


def may_be_stale(run: Run, call: Call) -> bool:
    """A member that was stopped in a rollback begins the old master's jobs late. The new one does not count them."""
    return any(first <= call.begin <= last + SEND_SECONDS and overlaps(rollback_spans(run), first, last)
               for first, last in call.process.stalls)


def attempts_are_counted(run: Run) -> Iterator[Finding]:
    """Each delivery counts as one attempt, a clean restart adds none, and a job gets exactly its retries."""
    for team, event, all_calls in histories(run):
        calls = [call for call in all_calls if not may_be_stale(run, call)]
        allowed, problem = int(team[0].options["retries"]) + 1, ""
        in_turn = [call for call in calls if not was_overtaken(run, call, calls)]
        for previous, call in zip([None, *in_turn], in_turn):
            since, expected = (previous.begin, previous.attempt + 1) if previous else (event.at, 1)
            least = expected - 1 if previous and may_be_returned(previous) else expected
            if call.attempt > expected and is_calm(run, members(team), since - RECOVERY_SECONDS, call.begin) or \
                    call.attempt < least and not rollbacks(run, event) and not overlaps(
                        rollback_spans(run) + stalls_of(call.process), since - SEND_SECONDS, call.begin):
                problem = f"had attempt {call.attempt} instead of {expected}"
        if sum(call.fate != "succeed" and was_recorded(run, call) and not may_be_returned(call)
               for call in calls[:-1]) >= allowed:
            problem = f"was retried after {allowed} failures"
        if any(count < allowed and not reason.startswith("reject") for count, reason in letters_of(run, team, event)):
            problem = f"became a dead letter before attempt {allowed}"
        if problem:
            yield Finding(f"{event.id} {problem} in {team[0].name}", members(team), event)


def describes(attempts: int, reason: str, call: Call) -> bool:
    expected = TIMEOUT_REASON if call.fate in HUNG else f"{call.fate} {call.event.id} in attempt {call.attempt}"
    return attempts == call.attempt and reason.startswith(expected)


def counts_after_a_takeover(run: Run, call: Call) -> bool:
    """A member that was taken for dead can still report its final failure of a job without an ordering key."""
    is_final = call.fate == "reject" or call.attempt > int(call.sub.options["retries"])
    return is_final and call.sub.options.get("key") == "none" and not was_recorded(run, call)


def letters_tell_why(run: Run) -> Iterator[Finding]:
    """A dead letter has the reason and number of the last attempt, and a rejected job is not retried."""
    for team, event, calls in histories(run):
        last = calls[-1]
        if any(call.fate == "reject" and call.attempt < last.attempt and was_recorded(run, call) for call in calls):
            yield Finding(f"{last.sub} retried {event.id}, which was rejected", members(team), event)
        for attempts, reason in letters_of(run, team, event):
            if any(describes(attempts, reason, call) and counts_after_a_takeover(run, call) for call in calls[:-1]):
                continue
            # After a failure that was not the last, members may have died with the job before they began it.
            final = last.fate in ("reject", "succeed") or last.attempt > int(last.sub.options["retries"]) + 1 or \
                is_calm(run, members(team), event.at, last.begin) and last.attempt > int(last.sub.options["retries"])
            if not describes(attempts, reason, last) and was_recorded(run, last) and \
                    (final or attempts == last.attempt) and last.process.closing > last.begin + LATE_SECONDS:
                yield Finding(f"{team[0].name} buried {event.id} after {attempts} attempts with: {reason}",
                              members(team), event)


def hung_jobs_time_out(run: Run) -> Iterator[Finding]:
    """A hung job is retried when its timeout has passed: not before, and without waiting for its handler."""
    for team, event, calls in histories(run):
        for hung, retry in zip(calls, calls[1:]):
            # A stalled member may still begin an earlier attempt that was taken from it.
            if hung.fate not in HUNG or not was_recorded(run, hung) or retry.attempt < hung.attempt:
                continue
            due = hung.begin + timeout_of(hung.sub)
            # The timeout starts a moment before the handler logs its call.
            if retry.begin < min(due - 0.2, hung.process.closing) or is_late_retry(run, team, due, retry):
                yield Finding(f"{retry.sub} retried {event.id} {retry.begin - due:+.3f} s from its timeout",
                              members(team), event)


def operations_on(run: Run, team: Team, step: str) -> list[Operation]:
    return [each for each in run.operations if each.group == team[0].options["group"] and each.step == step]


def jobs_of(run: Run, team: Team) -> list[Event]:
    return [event for event in run.events.values() if event.kind == "job" and team[0].matches(event)]


def stored_by(run: Run, event: Event) -> float:
    """When Redis had the event for good, at the latest."""
    if event.id in run.stored and not met_setback(run, event):
        return run.time_of(run.stored[event.id][0]) + CLOCK_TOLERANCE
    return event.reports[0][0] if event.outcome == ACKED and not rollbacks(run, event) else inf


def unfinished_jobs(run: Run, team: Team) -> list[Event]:
    """Those that Redis must have taken, and that were neither handled nor buried."""
    since = min(sub.confirmed for sub in team)
    return [event for event in jobs_of(run, team) if since < event.at < run.snapshot
            and (event.id in run.stored or event.outcome == ACKED and not may_be_lost(run, event))
            and not any(call.succeeded for call in event.calls) and not letters_of(run, team, event)]


def purge_end(purge: Operation) -> float:
    """Without a result, Redis may still run the command until the fault is over."""
    return purge.done if purge.result >= 0 else min(purge.done, purge.process.ended) + 2 * RECOVERY_SECONDS


def most_prefetched(run: Run, team: Team, purge: Operation) -> int:
    """A purge does not count the jobs in flight that it removes later. A member that knows of a pause has only
    those that it has started. One that did not leave cleanly keeps its jobs until they are taken over."""
    pauses = [each for each in operations_on(run, team, "pause") if each.at < purge.at]
    most = 0
    for sub in team:
        first, last = paused_for(run, team, pauses[-1], sub) if pauses else (inf, inf)
        is_idle = first < purge.at and purge.done < min(last, sub.process.ended)
        left = min(sub.process.closing, sub.process.ended)
        has_left = sub.process.ended < purge.at - RECOVERY_SECONDS \
            and is_calm(run, [sub.process], left - RECOVERY_SECONDS, sub.process.ended)
        if is_idle:
            most += sum(call.begin < purge.done and not call.succeeded
                        and (call.end == inf or not was_recorded(run, call)) for call in sub.calls)
        elif sub.created < purge.done and not has_left:
            most += int(sub.options.get("size", 0))
    return most


def job_delivery(run: Run) -> Iterator[Finding]:
    """A group that is paused, purged or limited handles or buries each job that no purge has counted."""
    for team in teams(run, "group"):
        purges = operations_on(run, team, "purge")
        # A purge that a fault interrupts may not count all that it removed.
        uncounted = max((purge_end(purge) for purge in purges if purge.result < 0
                         or not is_calm(run, [purge.process], purge.at, purge.done)), default=0)
        missing = [event for event in unfinished_jobs(run, team) if event.at > uncounted]
        removed = [(purge.done, max(purge.result, 0) + most_prefetched(run, team, purge)) for purge in purges]
        for index, event in enumerate(missing):
            purged = sum(count for done, count in removed if done > event.at)
            if len(missing) - index > purged:
                yield Finding(f"{team[0].name} lacks {len(missing) - index} jobs from {event.id} on; purges "
                              f"removed at most {purged}", members(team) + [event.publisher], event)
                break


def paused_for(run: Run, team: Team, pause: Operation, sub: Subscription) -> Span:
    """When this member must know of the pause. One that may have missed the notice has until its next heartbeat."""
    end = min([each.at for each in operations_on(run, team, "resume") if each.at > pause.at] +
              [begin for begin, end in rollback_spans(run) if end > pause.at and begin < pause.done], default=inf)
    if pause.result < 0:
        return inf, end
    if sub.created > pause.done:
        return sub.created, end
    noticed = max(pause.done, min(sub.confirmed, sub.process.ended)) + SEND_SECONDS
    return noticed if is_calm(run, [sub.process], pause.at - RECOVERY_SECONDS, noticed) else inf, end


def pause_holds(run: Run) -> Iterator[Finding]:
    """No handler starts in a paused group, even in a member that is restarted or reconnects."""
    for team in teams(run, "group"):
        for pause in operations_on(run, team, "pause"):
            for sub in team:
                first, last = paused_for(run, team, pause, sub)
                for call in sub.calls:
                    if first < call.begin < last:
                        yield Finding(f"{sub} began {call.event.id} {call.begin - pause.done:.3f} s after the pause",
                                      [sub.process], call.event)


def purge_removes_backlog(run: Run) -> Iterator[Finding]:
    """A purge removes the jobs that were published during the pause, and counts no others than it could have found."""
    for team in teams(run, "group"):
        jobs = jobs_of(run, team)
        for purge in operations_on(run, team, "purge"):
            pauses = [each for each in operations_on(run, team, "pause") if each.at < purge.at]
            if purge.result < 0 or not pauses or overlaps(rollback_spans(run), pauses[-1].at, purge.done):
                continue
            present = [sub for sub in team if sub.created < purge.done and sub.process.ended > pauses[-1].at]
            idle = max((paused_for(run, team, pauses[-1], sub)[0] for sub in present), default=inf)
            for event in jobs:
                if event.calls and idle < event.at and stored_by(run, event) < purge.at:
                    yield Finding(f"{event.calls[0].sub} received {event.id}, which was purged", members(team), event)
            held = sum(job.accepted and job.at < purge.done and finished_by(run, job) > purge.at for job in jobs)
            if purge.result > held:
                yield Finding(f"a purge of {team[0].name} counted {purge.result} of {held} jobs", [purge.process])


def finished_by(run: Run, event: Event) -> float:
    """When Redis knew that the job was handled, at the latest."""
    last = max(event.calls, key=lambda call: call.begin, default=None)
    if not last or not last.succeeded:
        return inf
    heard = last.end + SEND_SECONDS
    for begin, end in sorted(troubles_of(run, last.process)):
        if begin < heard and last.begin < end + RECOVERY_SECONDS:  # A refused result is resent at a heartbeat.
            heard = max(heard, end + RECOVERY_SECONDS + 5)
    return heard


def limit_is_true(run: Run) -> Iterator[Finding]:
    """A group refuses a job if and only if it is at its limit, and a refused job reaches nobody."""
    for team in teams(run, "group"):
        jobs, limits = jobs_of(run, team), operations_on(run, team, "limit")
        limit = limits[0].limit if limits else inf
        since = min((each.done for each in limits if each.result >= 0
                     and not overlaps(rollback_spans(run), each.at, each.done)), default=inf)
        most = [(event.at, finished_by(run, event)) for event in jobs
                if event.accepted and (not event.over_limit or event.positions or event.calls)]
        least = [(stored_by(run, event), min(call.end for call in event.calls)) for event in jobs
                 if event.calls and event.calls[0].end < inf]
        for event in jobs:
            problem, stored = "", stored_by(run, event)
            if event.over_limit:
                reported = event.reports[0][0]
                held = sum(first < reported and event.at < last for first, last in most)
                if event.id in run.stored or event.calls and not overlaps(rollback_spans(run), event.at, reported):
                    problem = "was reported as refused, but Redis took it"
                elif held < limit:
                    problem = f"was refused with at most {held} jobs"
            elif has_file(event.publisher) and event.outcome != ACKED:
                continue  # The next process restores it from the outbox file, and no limit applies then.
            elif since < event.at and event.id in run.stored and not met_setback(run, event) \
                    and not overlaps(rollback_spans(run), event.at, stored):
                held = sum(first < stored - 2 * CLOCK_TOLERANCE and stored < last for first, last in least)
                problem = f"was accepted with at least {held} jobs" if held >= limit else ""
            if problem:
                yield Finding(f"{event.id} {problem} in {team[0].name}", [event.publisher], event)


def offer_problem(run: Run, offers: list[Offer]) -> str:
    first, copies = offers[0], len(run.stored.get(offers[0].id, ()))
    acked = [offer for offer in offers if offer.outcome == ACKED and offer.reported < run.snapshot]
    # The old master may have accepted the id until the end of a failover.
    protected = [offer for offer in acked if "publish.replicas" in offer.process.settings
                 or not overlaps(rollback_spans(run), first.at, offer.reported)]
    # After a step back, positions keep the time that the clock had reached.
    offered = run.servers_time(first.at) - CLOCK_TOLERANCE
    trimmed = any(first.at < run.time_of(oldest) or offered < oldest[0] / 1000
                  for _, oldest in run.trims[run.partitions[first.type]])
    if copies > 1 or sum(offer.receivers >= 0 for offer in protected) > 1:
        return "was accepted twice"
    if protected and not copies and not trimmed:
        return "was acknowledged, but the history lacks it"
    if len(acked) == len(offers) == len(protected) and all(offer.receivers == DUPLICATE for offer in offers):
        return "was reported as a duplicate to every publisher"
    if any(offer.outcome != ACKED and survived(run, offer.process) for offer in offers):
        return "was not acknowledged"
    return ""


def published_once(run: Run) -> Iterator[Finding]:
    """With publish.dedup, Redis accepts each id exactly once, from whichever process, and reports that truly."""
    by_id = defaultdict(list)
    for offer in sorted(run.offers.values(), key=lambda offer: offer.at):
        by_id[offer.id].append(offer)
    for event_id, offers in by_id.items():
        if problem := offer_problem(run, offers):
            yield Finding(f"{event_id} {problem}", [offer.process for offer in offers])
    for (process, event_id), count in Counter(run.counted).items():
        offers = by_id[event_id]
        if count > 1 and not overlaps(rollback_spans(run), offers[0].at, min(offer.reported for offer in offers)):
            yield Finding(f"{process.name} received {event_id} {count} times", [process])
