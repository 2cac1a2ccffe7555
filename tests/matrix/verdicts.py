"""Judges a cell by its ledger. README.md explains each verdict."""
from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterator
from math import inf

from ledger import Call, Event, Ledger, Process
from programs import FIRST, GROUPS, SINK, SLOW, SOURCE, WAVES, Application, Stage

VERDICTS = ("stalled", "buried", "skipped", "missed", "unsent", "lost", "reordered", "repeated", "overtaken",
            "uncancelled", "overrun", "corrupted", "crashed")
BLOCKING_CALLS = 3
Finding = tuple[str, str]  # a verdict, and what happened


class Judge:
    def __init__(self, application: Application, ledger: Ledger) -> None:
        self.application, self.cell, self.ledger = application, application.cell, ledger

    def unhandled(self) -> Iterator[tuple[Stage, str]]:
        """The items at which a branch ends early. A plain subscription misses what happens while it is down."""
        interrupted = self.cell.kind == "plain" and self.cell.circumstance in ("deploy", "kill")
        todo = [(self.application.stages[FIRST], str(number))
                for wave in range(WAVES - 1 if interrupted else 0, WAVES) for number in self.application.wave(wave)]
        for stage, item in todo:
            if any(call.result == 0 for call in self.ledger.calls_for(stage.name, self.copies(stage, item))):
                todo += [(self.application.stages[stage.output], child) for child in stage.children(item)]
            else:
                yield stage, item

    def copies(self, stage: Stage, item: str) -> list[Event]:
        return self.ledger.copies.get((stage.type, item), [])

    def is_trimmed(self, stage: Stage) -> bool:
        """With redis-fills, the history is too short for a sink that loses its connection."""
        return self.cell.circumstance == "redis-fills" and stage.role == SINK and any(
            '"cause":"trimmed"' in message for process in self.of_role(SINK) for message in process.messages)

    def of_role(self, role: str) -> list[Process]:
        return [process for process in self.ledger.processes.values() if process.role == role]

    def cause(self, stage: Stage, copies: list[Event], drops: Counter[Process]) -> str | None:
        """Why an item was not handled. None: the guarantee allows it, and the program was told."""
        plain = self.cell.kind == "plain"
        if any(event.id in self.ledger.letters for event in copies):
            return "buried"
        if any(call.result for call in self.ledger.calls_for(stage.name, copies)):
            return None if plain else "skipped"
        if not copies:
            return "lost"
        publisher = copies[-1].publisher
        if publisher.role != SOURCE:
            drops[publisher] += 1
            return None if (plain and drops[publisher] <= publisher.outbox_drops) or self.is_trimmed(stage) else "lost"
        if self.cell.program == "one-shot" and not self.of_role(SOURCE)[-1].connections:
            return "unsent"
        subscribed = min(process.confirmed.get(stage.name, inf) for process in self.ledger.processes.values())
        return "missed" if copies[-1].at < subscribed else "lost"

    def losses(self) -> Iterator[Finding]:
        drops: Counter[Process] = Counter()
        for stage, item in self.unhandled():
            if cause := self.cause(stage, self.copies(stage, item), drops):
                yield cause, f"{stage.type} {item}"

    def waiting(self) -> list[Process]:
        return [process for process in self.ledger.processes.values() if process.outbox and not process.status]

    def is_finished(self) -> bool:
        return not self.waiting() and all(verdict == "buried" for verdict, _ in self.losses())

    def blocking_event(self) -> str | None:
        """An event that a durable subscription or leader keeps retrying, so that the later ones wait."""
        for stage in self.application.stages.values():
            last = self.calls(stage)[-BLOCKING_CALLS:]
            failed = [call for call in last if call.event == last[0].event and call.result != 0]
            if self.application.kind_of(stage) in ("durable", "leader") and len(failed) == BLOCKING_CALLS:
                return last[0].event
        return None

    def completion(self) -> list[Finding]:
        """To be called while the processes run, once the cell has finished or makes no more progress."""
        losses = list(self.losses())
        if event := self.blocking_event():
            return [("stalled", f"{len(losses)} items are not handled, and the handler keeps failing for {event}")]
        if not self.waiting():
            return [loss for loss in losses if loss[0] != "buried"]  # guarantees() reports each dead letter
        outboxes = ", ".join(f"{process.outbox} in {process.name}" for process in self.waiting())
        return [("stalled", f"{len(losses)} items are not handled, and events stay in the outbox: {outboxes}")]

    def calls(self, stage: Stage) -> list[Call]:
        return sorted((call for (sub, _), calls in self.ledger.calls.items() if sub == stage.name for call in calls),
                      key=lambda call: call.began)

    def order(self, stage: Stage) -> Iterator[Finding]:
        """First deliveries follow the order of each publishing thread; with concurrent handlers, for each key."""
        kind = self.application.kind_of(stage)
        if kind in ("group", "claim"):
            return
        keyed = stage.role != SINK and (kind == "ordered" or self.cell.delivery == "workers")
        newest: dict[tuple[object, ...], Event] = {}
        running: dict[tuple[Process, str], Call] = {}
        seen: set[str] = set()
        for call in self.calls(stage):
            if call.result != 0 and self.cell.settings == "failing":  # Later events must wait for the retry.
                continue
            event = self.ledger.events[call.event]
            other, running[call.process, event.key] = running.get((call.process, event.key)), call
            if kind == "ordered" and other and other.ended > call.began and not self.may_repeat(stage):
                yield "reordered", f"{stage.name} began {event.id} while it handled {other.event}, of the same key"
            if event.id not in seen and not event.scheduled:
                lane = event.publisher, event.thread, keyed and event.key
                if newest.setdefault(lane, event).at > event.at:
                    yield "reordered", f"{stage.name} got {event.id} after {newest[lane].id}"
                newest[lane] = event
            seen.add(event.id)

    def may_repeat(self, stage: Stage) -> bool:
        """See "By subscription and fault" in evbus_failures(7), and "When follow-ups are lost" in
        evbus_backpressure(7)."""
        kind, circumstance = self.application.kind_of(stage), self.cell.circumstance
        if kind == "plain":
            return False
        processes = self.ledger.processes.values()
        if circumstance == "kill" or any(p.stalled for p in processes) or self.ledger.has_logged("be redelivered"):
            return True
        if kind in (*GROUPS, "claim"):
            return any(process.connections > 1 for process in processes)
        return circumstance == "deploy" and self.cell.delivery == "workers"

    def duplicates(self, stage: Stage) -> Iterator[Finding]:
        """A plain subscription ends with its process. Its successor may get the same event from an outbox file."""
        plain = self.application.kind_of(stage) == "plain"
        if not self.may_repeat(stage):
            counts = Counter((call.event, plain and call.process) for call in self.calls(stage) if call.result == 0)
            for (event, _), count in counts.items():
                if count > 1:
                    yield "repeated", f"{stage.name} handled {event} {count} times"

    def slow_subscriber(self) -> Iterator[Finding]:
        """It gets each event of its process, or the drop is counted. With publish.wait, nothing is dropped."""
        _, event_type = self.application.slow_subscriber()
        missing = Counter(event.publisher for event in self.ledger.events.values()
                          if event.type == event_type and event.accepted and not event.scheduled
                          and SLOW in event.publisher.backlog_drops and (SLOW, event.id) not in self.ledger.calls)
        for process, count in missing.items():
            if count > (0 if "publish.wait" in self.application.settings else process.backlog_drops[SLOW]):
                yield "overrun", f"{process.name} dropped {count} events, and counted {process.backlog_drops[SLOW]}"

    def guarantees(self) -> Iterator[Finding]:
        """To be called when all processes have ended."""
        for stage in self.application.stages.values():
            yield from self.order(stage)
            yield from self.duplicates(stage)
            yield from (("corrupted", call.event) for call in self.calls(stage) if not call.intact)
        yield from self.slow_subscriber()
        for event in (event for event, result in self.ledger.swept.items() if result == 1):
            yield "uncancelled" if self.ledger.cancellations[event] else "overtaken", event
        yield from (("buried", event) for event in sorted(self.ledger.letters))
        for process in self.ledger.processes.values():
            if process.status not in ("0", "killed"):
                yield "crashed", f"{process.name} ended with status {process.status}: {process.errors.strip()[:300]}"


def summarize(findings: list[Finding]) -> dict[str, str]:
    """One line for each verdict."""
    details = defaultdict(list)
    for verdict, detail in findings:
        details[verdict].append(detail)
    return {verdict: first + f", and {len(rest)} more" * bool(rest) for verdict, (first, *rest) in details.items()}
