"""The rule that members share their work when handlers slow down, hang or die."""
from __future__ import annotations

from collections.abc import Iterator
from math import inf

from facts import Finding, members, overlaps, teams
from logs import Event, Run, Subscription
from rules_jobs import RECOVERY_SECONDS, Team, stored_by

IDLE_SECONDS = 4
TAKEOVER_SECONDS = 6  # group.reclaim, the grace period after a reconnect, and the time between searches


def is_mostly_idle(sub: Subscription, first: float, last: float) -> bool:
    threads = int(sub.options.get("concurrency") or sub.process.settings["workers"])
    busy = sum(max(0, min(call.end, last) - max(call.begin, first)) for call in sub.calls)
    is_member = sub.confirmed < first and last < min(sub.process.closing, sub.process.ended)
    return is_member and busy < threads * (last - first) / 2


def was_available(run: Run, team: Team, event: Event, first: float, last: float) -> bool:
    """Whether the job was ordinary work all the time. After several crashes or stalls, it may have to run alone."""
    troubles = run.outages + [span for each in members(team) for span in each.stalls + each.disconnections]
    kills = [each.ended for each in members(team) if each.status == "killed" and event.at < each.ended < last]
    return stored_by(run, event) < first and not overlaps(troubles, event.at - RECOVERY_SECONDS, last) \
        and len(kills) <= 1 and all(at + TAKEOVER_SECONDS < first for at in kills)


def no_idling_beside_work(run: Run) -> Iterator[Finding]:
    """No job waits for long to start while a member leaves most of its threads idle."""
    for team in teams(run, "group"):
        if team[0].action != "share":
            continue
        for event in filter(team[0].matches, run.events.values()):
            last = min((call.begin for call in event.calls), default=inf)
            first = last - IDLE_SECONDS
            if last == inf or not was_available(run, team, event, first, last):
                continue
            for sub in team:
                if is_mostly_idle(sub, first, last):
                    yield Finding(f"{sub} was mostly idle while {event.id} waited {last - event.at:.1f} s",
                                  members(team), event)
