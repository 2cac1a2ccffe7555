"""The rule for chains: handlers that publish the input of the next stage."""
from __future__ import annotations

from collections.abc import Iterator
from math import inf

from facts import Finding, has_file, is_loss_excused, is_unprotected, members, rollbacks, survived, teams
from logs import ACKED, SHARED_KINDS, Event, Failover, Run, Subscription
from rules_shared import dead_letters

Stages = dict[str, list[Subscription]]  # by the type that they receive


def may_be_stored_unseen(run: Run, event: Event, failover: Failover) -> bool:
    """Whether the old master may have acknowledged it after the test's last look. No report shows its position."""
    publisher = event.publisher
    if run.partitions[event.type] not in failover.kept or event.at > failover.end or \
            publisher.ended < failover.inspected and not has_file(publisher):
        return False
    return not any(later.publisher is publisher and later.type == event.type and later.at > event.returned
                   and any(call.begin < failover.inspected for call in later.calls) for later in run.events.values())


def may_be_undone(run: Run, event: Event, reruns: list[Failover]) -> bool:
    """Whether a failover, other than these, may have removed it for good after Redis had acknowledged it."""
    if event.id in run.stored:
        return False
    if any(is_unprotected(run, event, failover, at) for failover, at in rollbacks(run, event)
           if failover not in reruns):
        return True
    return any(is_unprotected(run, event, failover, max(event.at, failover.inspected))
               and may_be_stored_unseen(run, event, failover) for failover in run.failovers if failover not in reruns)


def is_excused(run: Run, team: list[Subscription], event: Event, reruns: list[Failover]) -> bool:
    """Whether the manual allows that this stage never finished the event."""
    if may_be_undone(run, event, reruns) or dead_letters(run, team, event):
        return True
    if event.id not in run.stored:
        return any(run.trims.values()) and bool(event.positions) and is_loss_excused(run, team, event)
    # Only a process that was running when the event was published can take over its claim.
    return team[0].kind == "claim" and not any(survived(run, sub.process) and sub.confirmed < event.at for sub in team)


def lost_event(run: Run, stages: Stages, event: Event, reruns: list[Failover]) -> Event | None:
    """Where the chain ends early. One call whose follow-ups all reach the last stage is enough.

    `reruns` are the failovers after which an earlier job of the chain was resent. That job must run again unless its
    follow-ups are resent too, so these failovers excuse no loss.
    """
    team = stages[event.type]
    if team[0].kind == "group" and event.id in run.stored:
        reruns = [failover for failover, _ in rollbacks(run, event)]
    lost = event
    for call in sorted(event.calls, key=lambda call: call.begin):
        if call.succeeded and call.begin < run.settled:
            losses = (lost_event(run, stages, follow_up, reruns) for follow_up in call.follow_ups)
            if not (first := next(filter(None, losses), None)):
                return None
            lost = first
    return None if is_excused(run, team, event, reruns) else lost


def chain_delivery(run: Run) -> Iterator[Finding]:
    """Each acknowledged first event of a chain reaches the last stage on every branch, or the loss is documented."""
    stages = {team[0].pattern: team for team in teams(run, *SHARED_KINDS) if team[0].name.startswith("chain")}
    since = max((min(sub.confirmed for sub in team) for team in stages.values()), default=inf)
    for event in run.events.values():
        if event.kind == "event" and event.type in stages and since < event.at < run.snapshot and \
                (event.outcome == ACKED or event.id in run.stored) and (lost := lost_event(run, stages, event, [])):
            team = stages[lost.type]
            place = "is in the history" if lost.id in run.stored else "is not in the history"
            yield Finding(f"the chain of {event.id} ends at {lost.id}, which {team[0].name} never handled and which "
                          f"{place}", members(team) + [lost.publisher], lost)
