"""Rules for what a process says about itself: its counts, the figures of groups, its health and its warnings."""
from __future__ import annotations

from bisect import bisect_left
from collections.abc import Iterator
from itertools import combinations
from math import inf

from facts import (Finding, calls_of, has_warned, members, overlaps, rollbacks, survived, teams, troubles_of,
                   undone_spans)
from logs import EPARTIAL, Call, Event, Process, Run, Span, Subscription
from rules_jobs import Team, is_calm, operations_on, stored_by, was_recorded

Bounds = tuple[float, float]

SETTLING_TICKS = 30  # for a result or a timeout to be counted
REFUSED_TICKS = 30  # to notice a closed connection and fail to open another; the backoff is at most a second
SILENT_TICKS, DEFAULT_SILENT_TICKS = 200, 1100  # longer than any takeover, with the plans' settings and without
REPLICATION_SECONDS = 1  # by which a replica on a busy machine may lag before it is cut off
EXHAUSTED_REASON = "all attempts are used up"  # of a job that had no attempt left when it reached the member
METRICS = {"received": ("events_received_total", "redis"), "replayed": ("events_received_total", "history"),
           "handled": ("events_handled_total", "ok"), "failed": ("events_handled_total", "failed"),
           "pulled": ("events_handled_total", "queue"), "group_dead": ("group_settled_total", "dead")}


def count_between(times: list[float], first: float, last: float) -> int:
    return max(0, bisect_left(times, last) - bisect_left(times, first))


def heartbeat_ticks(settings: dict[str, str]) -> int:
    interval = settings.get("redis.ping.interval", "5s")
    return int(interval[:-2]) // 100 if interval.endswith("ms") else int(interval[:-1]) * 10


def warning_ticks(settings: dict[str, str]) -> int:
    return 3 * heartbeat_ticks(settings) + SETTLING_TICKS


def is_pulled(sub: Subscription) -> bool:
    return sub.is_queue and sub.options.get("ack") != "explicit"


def settled_at(call: Call) -> float:
    """When its result had been counted at the latest; infinite if the process began to close before that."""
    ticks = call.process.ticks
    index = bisect_left(ticks, call.end) + SETTLING_TICKS
    return ticks[index] if index < len(ticks) and ticks[index] < call.process.closing else inf


def is_counted(call: Call) -> bool:
    """Closing waits for a handler, but may return a job that is hung or in a queue's consumer without a result."""
    return not call.sub.is_queue and "timeout" not in call.sub.options or settled_at(call) < inf


def delivers_returns(sub: Subscription) -> bool:
    """Whether its handler returns no error even for a job that fails, which the statistic "delivered" counts."""
    return sub.action in ("job", "hang") and not sub.is_queue


def was_refused(call: Call) -> bool:
    """Whether it found no room, so that its failure may be no attempt."""
    return any(event.result == EPARTIAL for event in call.follow_ups)


def outcome_bounds(run: Run, sub: Subscription) -> dict[str, Bounds]:
    """Its statistics "delivered" and "failed", and its share of the bus's "handled"."""
    if sub.action == "count":
        count = sum(process is sub.process for process, _ in run.counted)
        handled, failed = (0 if sub.is_queue else count, count), (0, 0)
    else:
        counted = [call for call in sub.calls if is_counted(call)]
        handled = sum(call.succeeded for call in counted), sum(call.succeeded for call in sub.calls)
        failed = sum(not call.succeeded and not was_refused(call) for call in counted), len(sub.calls) - handled[1]
        if "timeout" in sub.options:  # On a busy machine, any job may time out.
            failed = failed[0], len(sub.calls) + len(sub.returns)
            handled = max(0, len(counted) - sub.outcomes.get("failed", failed[1])), handled[1]
        elif sub.is_queue and sub.unsubscribed < inf:
            handled = 0, handled[1]
    delivered = (len(sub.calls), len(sub.calls)) if is_pulled(sub) or delivers_returns(sub) else handled
    return {"delivered": delivered, "failed": failed, "handled": (0, 0) if is_pulled(sub) else handled}


def may_be_final(call: Call) -> bool:
    if not call.fate:  # Its attempt is unknown.
        return not call.succeeded
    return call.fate == "reject" or call.attempt > int(call.sub.options["retries"])


def must_count_letter(run: Run, call: Call) -> bool:
    """Whether this call was the job's last, and its process made the dead letter and received the reply of Redis."""
    name, process = f"dead/{call.sub.options['group']}/{call.event.id}", call.process
    if name not in run.letters or run.buriers.get(name) != process.name or call.succeeded:
        return False
    is_last = not any(other.sub.name == call.sub.name and other.begin > call.begin for other in call.event.calls)
    settled = settled_at(call)
    return is_last and settled < inf and not run.letters[name][0][1].startswith(EXHAUSTED_REASON) and \
        is_calm(run, [process], call.begin, settled) and not count_between(process.mode_changes, call.begin, settled)


def burial_bounds(run: Run, process: Process) -> Bounds:
    """A member counts a dead letter when Redis replies, even if another member has settled the job meanwhile."""
    groups = [sub for sub in process.subs.values() if sub.kind == "group"]
    if not groups:
        return 0, 0
    least = sum(must_count_letter(run, call) for call in calls_of(groups))
    if overlaps(undone_spans(run), process.started, process.ended) or sum(run.dead.values()) != len(run.letters):
        return least, inf  # The journal lacks some letters.
    names = {sub.name for sub in groups}
    finals = sum(may_be_final(call) and (sub.process is process or not was_recorded(run, call))
                 for sub in run.subs if sub.name in names for call in sub.calls)
    exhausted = sum(reason.startswith(EXHAUSTED_REASON) for each in run.letters.values() for _, reason in each)
    return least, finals + exhausted + sum(len(sub.returns) for sub in groups if "timeout" in sub.options)


def statistic_bounds(run: Run, process: Process) -> dict[str, Bounds]:
    subs = list(process.subs.values())

    def share(sub: Subscription, name: str) -> Bounds:
        """The subscription's own statistic is exact, if it has one with the same meaning."""
        if name == "handled" and not is_pulled(sub) and not delivers_returns(sub) and sub.outcomes:
            return sub.outcomes["delivered"], sub.outcomes["delivered"]
        return (sub.outcomes[name], sub.outcomes[name]) if name in sub.outcomes else outcome_bounds(run, sub)[name]

    def total(name: str, more: int = 0) -> Bounds:
        shares = [share(sub, name) for sub in subs]
        return more + sum(least for least, _ in shares), more + sum(most for _, most in shares)

    jobs = [call for sub in subs if sub.kind == "group" for call in sub.calls]
    remote = {call.event for sub in subs if sub.kind == "plain" and "size" not in sub.options for call in sub.calls
              if call.event.publisher is not process}
    # A pattern group may get its jobs through a subscription that has counted them already.
    least_received = len(remote) + sum("*" not in call.sub.pattern for call in jobs)
    return {"handled": total("handled", process.system_events), "failed": total("failed"),
            "pulled": (sum(len(sub.calls) for sub in subs if is_pulled(sub)), inf),
            "received": (least_received - process.statistics.get("replayed", 0), inf),
            "group_deliveries": (len(jobs), inf), "group_dead": burial_bounds(run, process)}


def miscounts(counts: dict[str, int], bounds: dict[str, Bounds]) -> Iterator[str]:
    for name, (least, most) in bounds.items():
        if name in counts and not least <= counts[name] <= most:
            shown = f"at least {least}" if counts[name] < least else f"at most {most}"
            yield f"counted {counts[name]} {name}, but its log shows {shown}"


def counts_are_true(run: Run) -> Iterator[Finding]:
    """The statistics and metrics of received, handled and failed events and of dead letters agree with the logs."""
    for process in run.processes.values():
        if not process.statistics:
            continue
        for sub in process.subs.values():
            for problem in miscounts(sub.outcomes, outcome_bounds(run, sub)):
                yield Finding(f"{sub} {problem}", [process])
        for problem in miscounts(process.statistics, statistic_bounds(run, process)):
            yield Finding(f"{process.name} {problem}", [process])
        for name, metric in METRICS.items():
            if process.metrics.get(metric) != process.statistics.get(name):
                yield Finding(f"{process.name} has the metric {metric} at {process.metrics.get(metric)}, but counted "
                              f"{process.statistics.get(name)} {name}", [process])


def met_failover(run: Run, published: float, answered: float, by: float) -> bool:
    return published < by and overlaps(undone_spans(run), published, min(by, answered + REPLICATION_SECONDS))


def may_be_forgotten(run: Run, event: Event, by: float) -> bool:
    """Whether a failover had removed it for good by then. Without a position, only its times can show that."""
    if event.at > by or event.kind == "event" and event.id in run.stored:
        return False
    if event.positions and event.kind != "scheduled":
        return any(failover.cut < by for failover, _ in rollbacks(run, event))
    return met_failover(run, event.at, event.reports[0][0] if event.reports else inf, by)


def loss_reports_are_true(run: Run) -> Iterator[Finding]:
    """A publisher reports that Redis has forgotten its events only if Redis has, and counts none without a warning."""
    for process in run.processes.values():
        events = [event for event in run.events.values() if event.publisher is process]
        offers = [offer for offer in run.offers.values() if offer.process is process]
        for at in process.loss_reports:
            if not any(may_be_forgotten(run, event, at) for event in events) and \
                    not any(met_failover(run, offer.at, offer.reported, at) for offer in offers):
                yield Finding(f"{process.name} reported a loss, but Redis had lost none of its events", [process])
        if process.statistics.get("rolled_back", 0) > 0 and not process.loss_reports:
            yield Finding(f"{process.name} counted rolled-back events without a warning", [process])


def figures_are_true(run: Run) -> Iterator[Finding]:
    """At the end, the list of groups and the members' metrics show no backlog, and the dead letters that Redis has."""
    if run.figures is None:
        return
    for team in teams(run, "group"):
        name = team[0].options["group"]
        listed: dict[str, object] = next((group for group in run.figures if group["group"] == name), {})
        expected = {"waiting": 0, "in_hand": 0, "retrying": 0, "dead": run.dead[name]}
        for figure, value in expected.items():
            if listed.get(figure) != value:
                yield Finding(f"{name} is listed with {listed.get(figure)} {figure}, not {value}", members(team))
        for sub in team:
            if not survived(run, sub.process):
                continue
            for metric in "group_waiting_events", "group_in_hand_events":
                gauge = sub.process.metrics.get((metric, name, sub.pattern))
                # A gauge is as old as the last heartbeat, and the run does not wait for slow ones.
                if gauge is None or gauge and heartbeat_ticks(sub.process.settings) <= 10:
                    yield Finding(f"{sub} has the metric {metric} at {gauge}, not 0", [sub.process])


def silences(run: Run, team: Team) -> Iterator[tuple[Event, Span]]:
    """When no handler of the team began although Redis had an event for it, with the event that waited longest."""
    calls = calls_of(team)
    first_calls = {call.event: call.begin for call in reversed(calls)}
    if team[0].kind == "group":
        since = min(sub.confirmed for sub in team)
        first_calls = {event: inf for event in run.events.values() if event.id in run.stored and event.at > since
                       and team[0].matches(event) and f"dead/{team[0].options['group']}/{event.id}" not in run.letters
                       } | first_calls
    backlog = sorted(((stored_by(run, event), begin, event) for event, begin in first_calls.items()
                      if event.kind in ("event", "job")), key=lambda item: item[0])
    times, oldest = [-inf, *(call.begin for call in calls), inf], 0
    for first, last in zip(times, times[1:]):
        while oldest < len(backlog) and backlog[oldest][1] < last:
            oldest += 1
        if oldest < len(backlog) and backlog[oldest][0] < last:
            yield backlog[oldest][2], (max(first, backlog[oldest][0]), min(last, run.settled))


def is_healthy_too_long(run: Run, team: Team, sub: Subscription, first: float, last: float) -> bool:
    """Faults that no member can notice, such as a stopped server or peer, do not count."""
    first, last, healthy = max(first, sub.confirmed), min(last, sub.unsubscribed), sub.process.healthy
    if sub.kind == "group" and any(count_between(healthy, max(first, begin), min(last, end)) >= REFUSED_TICKS
                                   for begin, end in run.refusals):
        return True
    limit = DEFAULT_SILENT_TICKS if run.defaults else SILENT_TICKS
    if count_between(healthy, first, last) < limit:
        return False
    troubles = [span for process in members(team) for span in troubles_of(run, process)]
    return sum(first < at < last and not overlaps(troubles, at, at) for at in healthy) >= limit


def stalled_is_not_healthy(run: Run) -> Iterator[Finding]:
    """A process does not stay healthy while one of its subscriptions makes no progress on a backlog."""
    unshared = [[sub] for sub in run.subs if sub.kind in ("plain", "from")]
    for team in unshared + teams(run, "group", "durable", "leader"):
        if team[0].kind == "group" and operations_on(run, team, "pause"):
            continue
        for event, (first, last) in silences(run, team):
            for sub in team:
                if is_healthy_too_long(run, team, sub, first, last):
                    yield Finding(f"{sub} was healthy while {event.id} waited and no handler began for "
                                  f"{last - first:.1f} s", [sub.process], event)


def conflicts_are_reported(run: Run) -> Iterator[Finding]:
    """If two running members of a group differ in key= or group.reclaim, a member warns within three heartbeats."""
    for team in teams(run, "group"):
        for one, other in combinations(team, 2):
            first = max(one.confirmed, other.confirmed)
            last = min(at for process in members([one, other]) for at in (process.closing, process.ended))
            differences = {"key": "*" in one.pattern and one.options.get("key") != other.options.get("key"),
                           "group.reclaim": len({each.settings.get("group.reclaim")
                                                 for each in members([one, other])}) > 1}
            for option in filter(differences.get, differences):
                troubles = troubles_of(run, one.process) + troubles_of(run, other.process)
                ticks = sum(first < at < last and not overlaps(troubles, at, at) for at in one.process.ticks)
                # One warning is enough for a setting of the process.
                teams_concerned = [team] if option == "key" else teams(run, "group")
                if ticks >= warning_ticks(one.process.settings) and \
                        not any(has_warned(each, option) for each in teams_concerned):
                    yield Finding(f"{one} and {other} differ in {option} without a warning", members(team))
