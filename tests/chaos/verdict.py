"""The list of rules, and the report on a run."""
from __future__ import annotations

from collections.abc import Callable, Iterator
from dataclasses import dataclass, field

import rules_chains as chains
import rules_delivery as delivery
import rules_honesty as honesty
import rules_jobs as jobs
import rules_newcomers as newcomers
import rules_redis as redis
import rules_resending as resending
import rules_room as room
import rules_shared as shared
import rules_sharing as sharing
from facts import Finding, rollbacks
from logs import Event, Run

Rule = Callable[[Run], Iterator[Finding]]

# A run waits for these before it ends.
EVENTUAL_RULES: list[Rule] = [
    delivery.progress, delivery.acknowledged_is_kept, delivery.local_delivery, delivery.remote_delivery,
    shared.durable_delivery, shared.leader_delivery, shared.group_delivery, shared.claim_delivery,
    delivery.scheduled_once, jobs.job_delivery, jobs.published_once, chains.chain_delivery, delivery.accepted_is_kept,
    newcomers.unstored_jobs_run,
]
# Then it waits for these.
RESTING_RULES: list[Rule] = [redis.returns_to_idle, redis.keys_are_bounded, honesty.figures_are_true]


def drains_when_idle(run: Run) -> Iterator[Finding]:
    """The backlog drains without the help of new events."""
    if run.stalled and is_drained(run):
        yield Finding("the backlog drained only after new events were published", list(run.processes.values()))


RULES: dict[str, Rule] = {rule.__name__.replace("_", "-"): rule for rule in [
    *EVENTUAL_RULES, drains_when_idle, delivery.no_duplicates, delivery.order, delivery.stored_once,
    delivery.outcomes_are_reported, delivery.drops_are_counted, delivery.gaps_have_a_cause,
    delivery.counters_agree, delivery.leaves_old_master, delivery.nothing_from_before, delivery.rollbacks_are_reported,
    room.publishing_never_blocks, delivery.requests_complete_once, delivery.no_handler_after_close,
    room.memory_is_bounded, delivery.refusals_are_reported, delivery.events_are_intact, delivery.no_crash,
    shared.checkpoint_duplicates, shared.work_duplicates, shared.key_exclusivity, shared.one_holder,
    shared.fencing_tokens, jobs.retries_keep_their_delay, jobs.attempts_are_counted, jobs.letters_tell_why,
    jobs.hung_jobs_time_out, jobs.pause_holds, jobs.purge_removes_backlog, jobs.limit_is_true, *RESTING_RULES,
    honesty.counts_are_true, honesty.stalled_is_not_healthy, honesty.conflicts_are_reported,
    sharing.no_idling_beside_work, shared.retries_in_place, honesty.loss_reports_are_true, room.partial_is_true,
    room.local_delivery_continues, room.healthy_jobs_survive, resending.finished_stays_finished,
    newcomers.standby_waits,
]}


@dataclass
class Verdict:
    broken: dict[str, list[Finding]] = field(default_factory=dict)


def all_hold(run: Run, rules: list[Rule]) -> bool:
    return not any(True for rule in rules for _ in rule(run))


def is_drained(run: Run) -> bool:
    return all_hold(run, EVENTUAL_RULES)


def is_at_rest(run: Run) -> bool:
    return all_hold(run, RESTING_RULES)


def judge(run: Run) -> Verdict:
    verdict = Verdict()
    for name, rule in RULES.items():
        for finding in rule(run):
            verdict.broken.setdefault(name, []).append(finding)
    return verdict


def story(run: Run, event: Event, about: str) -> list[str]:
    """What happened to an event, in the subscriptions that the text `about` names."""
    steps = [(event.at, f"{event.publisher.name} published it as {event.type}, result {event.result}")]
    steps += [(at, f"reported with outcome {outcome}") for at, outcome in event.reports]
    steps += [(run.time_of(position), "stored at %d-%d" % position +
               (", still there at the end" if position in run.stored.get(event.id, ()) else ""))
              for position in event.positions]
    steps += {(failover.end, "removed by a rollback") for failover, _ in rollbacks(run, event)}
    steps += [(call.begin, f"{call.sub} handled it" + ("" if call.succeeded else " without success") +
               (f" (attempt {call.attempt}: {call.fate}, delay {call.delay} s)" if call.fate else ""))
              for call in event.calls if call.sub.name in about]
    return [f"{at:.3f} {text}" for at, text in sorted(steps)]


def describe(run: Run, verdict: Verdict) -> list[str]:
    lines = []
    for name, findings in verdict.broken.items():
        lines.append(f"BROKEN {name} ({len(findings)} times): {RULES[name].__doc__}")
        for index in sorted({0, len(findings) // 2, len(findings) - 1}):
            finding = findings[index]
            released = any(process.released for process in finding.blamed)
            lines.append(f"    {finding.text}" + (" (a released process took part)" if released else ""))
            if finding.event:
                lines += [f"        {step}" for step in story(run, finding.event, finding.text)]
    return lines
