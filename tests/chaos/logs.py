"""Writes the test's journal, and reads it and the processes' logs into the facts that the rules judge.

A line is the time in microseconds of CLOCK_MONOTONIC, a word, and the arguments of the method `on_WORD` below:
ProcessReader for a process's NAME.log, JournalReader for the file `journal`. Other words are for people.
"""
from __future__ import annotations

import json
import re
import time
from collections import Counter, defaultdict
from dataclasses import dataclass, field
from datetime import datetime
from fnmatch import fnmatchcase
from functools import cache, cached_property
from math import inf
from pathlib import Path
from typing import Any

Position = tuple[int, int]
Span = tuple[float, float]

ACKED, EXPIRED, EVICTED, FAILED, UNKNOWN = 1, 3, 4, 5, 6
EFULL, EPARTIAL = -5, -19
CONNECTED_MODE = 2
STALL_SECONDS = 0.4  # without a tick; a process ticks ten times a second
SHARED_KINDS = ("durable", "leader", "group", "claim")
CONFLICT_WARNINGS = {"key": "members use both key=|the backlog was queued with key=",
                     "group.reclaim": "members reclaim events after both"}
OVERFLOW_WARNING = r"(\S+): \d+ events? will be redelivered, .* overflowed the outbox"
NAME_WARNING = r"(\S+): durable: the name is in use by \S+, whose lease lasts another (\d+) ms"
ABSENCE_WARNING = "it reads only the history until it has caught up"
CONNECTED_NOTICE = " -> hybrid ("
LOSS_WARNING = "Redis has lost up to|Redis has no record of this bus"

is_match = cache(fnmatchcase)


class Journal:
    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.file = open(folder / "journal", "a", buffering=1)
        self.write("clock", time.time_ns() // 1000 - time.monotonic_ns() // 1000)

    def write(self, *words: object) -> None:
        print(time.monotonic_ns() // 1000, *words, file=self.file)


@dataclass
class Gap:
    at: float
    first: float
    last: float
    cause: str
    pattern: str | None
    seconds: float  # its length by the servers' clock, which includes their steps


@dataclass(eq=False)
class Process:
    name: str
    released: bool
    started: float
    connected: float = inf  # its first tick with Redis
    closing: float = inf
    closed: float = inf
    ended: float = inf
    status: str = ""  # its exit status, or "killed"
    errors: str = ""  # its standard error
    settings: dict[str, str] = field(default_factory=dict)
    subs: dict[str, Subscription] = field(default_factory=dict)
    gaps: list[Gap] = field(default_factory=list)
    leader_changes: list[tuple[float, dict[str, Any]]] = field(default_factory=list)
    refusals: list[str] = field(default_factory=list)
    foreign_leases: list[tuple[str, Span]] = field(default_factory=list)  # on the durable name of each pattern
    ticks: list[float] = field(default_factory=list)
    healthy: list[float] = field(default_factory=list)  # the ticks at which the health report said so
    stalls: list[Span] = field(default_factory=list)  # it was stopped, got no CPU time, or could not send
    disconnections: list[Span] = field(default_factory=list)
    outbox_peak: int = 0
    statistics: dict[str, int] = field(default_factory=dict)  # after closing
    metrics: dict[tuple[str, ...], float] = field(default_factory=dict)  # by name and label values, except the bus
    system_events: int = 0
    mode_changes: list[float] = field(default_factory=list)  # including those that are too brief for a tick
    connections: list[float] = field(default_factory=list)  # when it connected or reconnected
    conflicts: set[tuple[str, str]] = field(default_factory=set)  # the groups and options that it has warned about
    overflows: set[str] = field(default_factory=set)  # the patterns whose follow-ups overflowed its outbox
    loss_reports: list[float] = field(default_factory=list)  # when it warned that Redis had forgotten its events
    first_absence: float = inf  # when it first warned that it had left a channel to catch up
    disputes: list[Span] = field(default_factory=list)  # a member with a shorter group.reclaim could take its jobs

    @property
    def role(self) -> str:
        return self.name.split(".")[0]


@dataclass(eq=False)
class Event:
    id: str
    publisher: Process
    at: float
    kind: str  # event, job, scheduled, request or follow-up
    type: str
    key: str
    thread: str
    delay: float
    size: int  # of its data
    local_only: bool
    unstored: bool  # it is kept out of the history
    result: int | None = None  # of the publish call
    failure: str = ""  # its error message
    returned: float = inf
    reports: list[tuple[float, int]] = field(default_factory=list)
    error: int = 0  # of its last report
    replies: list[tuple[int, str]] = field(default_factory=list)
    cancelling: bool = False
    cancelled: bool = False
    positions: set[Position] = field(default_factory=set)  # all that it has had
    calls: list[Call] = field(default_factory=list)

    @property
    def accepted(self) -> bool:
        return self.result is not None and self.result >= 0

    @property
    def missed_redis(self) -> bool:
        return self.result == EPARTIAL and "missed by Redis" in self.failure

    @property
    def accepted_for_redis(self) -> bool:
        return not self.local_only and (self.accepted or self.result == EPARTIAL and not self.missed_redis)

    def missed(self, sub: Subscription) -> bool:
        """The message names a few subscriptions by their patterns, and counts the rest."""
        named = re.search(r"the subscription to (.*?)( and \d+ more)? \(", self.failure)
        return self.result == EPARTIAL and bool(named and (named[2] or sub.pattern in named[1].split(", ")))

    def accepted_for(self, sub: Subscription) -> bool:
        return self.accepted or self.result == EPARTIAL and not self.missed(sub)

    @property
    def outcome(self) -> int | None:
        return self.reports[0][1] if self.reports else None

    @property
    def over_limit(self) -> bool:
        return self.outcome == FAILED and self.error == EFULL


@dataclass(eq=False)
class Subscription:
    process: Process
    name: str
    pattern: str
    options: dict[str, str]
    is_queue: bool
    created: float
    action: str
    confirmed: float = inf
    first_refused: float = inf
    unsubscribed: float = inf
    dropped: int | None = None
    peak: int = 0
    outcomes: dict[str, int] = field(default_factory=dict)  # its statistics after closing
    returns: list[tuple[str, float]] = field(default_factory=list)  # events that it returned without a call, and when
    calls: list[Call] = field(default_factory=list)

    @cached_property
    def kind(self) -> str:
        return next((kind for kind in (*SHARED_KINDS, "from") if kind in self.options), "plain")

    @property
    def retries_in_place(self) -> float:
        if self.kind not in ("durable", "leader") or self.is_queue and self.options.get("ack") != "explicit":
            return 0
        return float(self.options.get("retries", "inf").replace("forever", "inf"))

    @property
    def refused(self) -> bool:
        return self.first_refused < inf

    def matches(self, event: Event) -> bool:
        return is_match(event.type, self.pattern)

    def __str__(self) -> str:
        return f"{self.process.name}/{self.name}"


@dataclass(eq=False)
class Call:
    """A handler call, or the processing of an event from a queue."""

    sub: Subscription
    event: Event
    begin: float
    position: Position | None
    fence: int
    end: float = inf
    succeeded: bool = False
    attempt: int = 0  # only of jobs and with retries in place, like the next two
    fate: str = ""  # succeed, fail, reject, hang or abandon
    delay: float = 0  # until the retry
    follow_ups: list[Event] = field(default_factory=list)

    @property
    def process(self) -> Process:
        return self.sub.process

    @property
    def exhausted(self) -> bool:
        """Whether it was the last retry in place, after which the event is skipped."""
        return 0 < self.sub.retries_in_place < self.attempt

    @property
    def holds(self) -> bool:
        """Whether the event must be delivered again before later events of its key."""
        return self.sub.retries_in_place > 0 and not self.succeeded and not self.exhausted


@dataclass
class Operation:
    process: Process
    group: str
    step: str  # pause, resume, purge or limit
    limit: int
    at: float
    done: float = inf
    result: int = -1


@dataclass
class Offer:
    """One attempt to publish an id with publish.dedup."""

    process: Process
    id: str
    type: str
    at: float
    reported: float = inf
    outcome: int | None = None
    receivers: int = -1


@dataclass(eq=False)
class Failover:
    """Also a restart that loses data. Its snapshot, or its empty database, takes the place of the replica."""

    cut: float  # from then on, the replica received nothing
    emptied: bool = False  # it lost the writes from before the cut too
    inspected: float = inf  # the journal may lack the positions that the old master assigned from then on
    silent: float = inf  # the old master was killed or stopped
    replacing: float = inf  # until then, no process could reach the new master
    promoted: float = inf
    end: float = inf  # the old master could no longer accept events
    unobserved: bool = False  # the old master ran again, and stepped down before the test could read its history
    stale: list[Event] = field(default_factory=list)  # what only the old master had when it was demoted
    kept: dict[str, Position] = field(default_factory=dict)  # the replica's newest position in each partition


@dataclass
class Step:
    """A step of the servers' clock."""

    at: float
    done: float
    seconds: int


@dataclass
class Key:
    name: str
    length: int  # the events in the history, or the entries of another stream or a sorted set
    size: int  # in bytes
    expires: bool


@dataclass(eq=False)
class Run:
    clock: float = 0  # Unix time minus monotonic time
    defaults: bool = False  # no process has a setting that the topology does not need
    processes: dict[str, Process] = field(default_factory=dict)
    events: dict[str, Event] = field(default_factory=dict)
    partitions: dict[str, str] = field(default_factory=dict)  # by type
    stored: dict[str, list[Position]] = field(default_factory=dict)  # the last snapshot of the history, by id
    archive: dict[str, list[Position]] = field(default_factory=dict)  # what it had before it aged; part of `stored`
    archived: float = inf
    letters: dict[str, list[tuple[int, str]]] = field(default_factory=dict)  # their attempts and reasons, likewise
    buriers: dict[str, str] = field(default_factory=dict)  # the process that made each dead letter
    snapshot: float = inf
    operations: list[Operation] = field(default_factory=list)
    offers: dict[str, Offer] = field(default_factory=dict)
    counted: list[tuple[Process, str]] = field(default_factory=list)  # the offered ids that were received
    trims: dict[str, list[tuple[float, Position]]] = field(default_factory=lambda: defaultdict(list))
    failovers: list[Failover] = field(default_factory=list)
    outages: list[Span] = field(default_factory=list)  # all faults of servers
    refusals: list[Span] = field(default_factory=list)  # no member of a group had a connection for reading
    steps: list[Step] = field(default_factory=list)
    healed: float = inf
    probing: float = inf
    stalled: bool = False  # the backlog did not drain before the probes
    settled: float = inf
    idle_rate: int = 0  # commands a second on all masters, before the first event
    final_rates: list[int] = field(default_factory=list)  # the same in each second after the backlog had drained
    keys: list[Key] = field(default_factory=list)  # all that Redis had at the end
    dead: Counter[str] = field(default_factory=Counter)  # the dead letters of each group at that time
    figures: list[dict[str, Any]] | None = None  # what evbus_groups_json() returned then
    hangs: list[tuple[Process, str]] = field(default_factory=list)
    corrupt: list[tuple[Process, str]] = field(default_factory=list)

    @property
    def subs(self) -> list[Subscription]:
        return [sub for process in self.processes.values() for sub in process.subs.values()]

    @property
    def partition_count(self) -> int:
        return 12 if len(set(self.partitions.values())) > 1 else 1

    def time_of(self, position: Position) -> float:
        return self.first_shown(position[0] / 1000)

    def first_shown(self, unix_time: float) -> float:
        """When the servers' clock first reached this time."""
        at, since = unix_time - self.clock, -inf
        for step in self.steps:
            if at < step.done:
                break
            at, since = at - step.seconds, step.at
        return max(at, since)

    def servers_time(self, at: float) -> float:
        return at + self.clock + sum(step.seconds for step in self.steps if step.done < at)


def parse_position(text: str) -> Position | None:
    milliseconds, _, number = text.partition("-")
    return (int(milliseconds), int(number)) if number else None


class Reader:
    at = 0.0

    def __init__(self, run: Run) -> None:
        self.run = run

    def read(self, lines: list[list[str]]) -> None:
        for stamp, word, *arguments in lines:
            method = getattr(self, f"on_{word}", None)
            if method:
                self.at = int(stamp) / 1e6
                method(*arguments)

    def add_position(self, event_id: str, text: str) -> Position | None:
        position = parse_position(text)
        if position and event_id in self.run.events:
            self.run.events[event_id].positions.add(position)
        return position


class JournalReader(Reader):
    def on_clock(self, microseconds: str) -> None:
        self.run.clock = int(microseconds) / 1e6

    def on_defaults(self) -> None:
        self.run.defaults = True

    def on_partition(self, event_type: str, partition: str) -> None:
        self.run.partitions[event_type] = partition

    def on_start(self, name: str, library: str) -> None:
        self.run.processes[name] = Process(name, library == "released", self.at)

    def on_exit(self, name: str, status: str) -> None:
        self.run.processes[name].ended, self.run.processes[name].status = self.at, status

    def on_hung(self, name: str, *words: str) -> None:
        self.run.hangs.append((self.run.processes[name], " ".join(words)))

    def on_outage(self) -> None:
        self.run.outages.append((self.at, inf))

    def on_repaired(self) -> None:
        self.run.outages[-1] = (self.run.outages[-1][0], self.at)

    def on_refusing(self) -> None:
        self.run.refusals.append((self.at, inf))

    def on_accepting(self) -> None:
        self.run.refusals[-1] = (self.run.refusals[-1][0], self.at)

    def on_stepping(self) -> None:
        self.run.steps.append(Step(self.at, self.at, 0))

    def on_stepped(self, seconds: str) -> None:
        self.run.steps[-1].done, self.run.steps[-1].seconds = self.at, int(seconds)

    def on_cut(self, how: str = "") -> None:
        self.run.failovers.append(Failover(self.at, emptied=how == "empty"))
        if how == "empty":
            self.run.archive = {}

    def on_kept(self, partition: str, position: str) -> None:
        failover = self.run.failovers[-1]
        failover.kept[partition] = parse_position(position) or (0, 0)
        failover.inspected = min(failover.inspected, self.at)

    def on_unreplicated(self, event_id: str, position: str) -> None:
        self.add_position(event_id, position)

    def on_stale(self, event_id: str, position: str) -> None:
        if event_id in self.run.events:
            self.add_position(event_id, position)
            self.run.failovers[-1].stale.append(self.run.events[event_id])

    def on_replacing(self) -> None:
        self.run.failovers[-1].replacing = self.at

    def on_promoted(self) -> None:
        self.run.failovers[-1].promoted = self.at

    def on_silent(self) -> None:
        self.run.failovers[-1].silent = self.at

    def on_unobserved(self) -> None:
        self.run.failovers[-1].unobserved = True

    def on_replaced(self, how: str) -> None:
        failover = self.run.failovers[-1]
        failover.end = failover.silent if how == "kill" else self.at

    def on_trimmed(self, partition: str, oldest: str) -> None:
        self.run.trims[partition].append((self.at, parse_position(oldest) or (0, 0)))

    def on_snapshot(self) -> None:
        self.run.snapshot, self.run.letters = self.at, {}
        self.run.stored = {name: list(positions) for name, positions in self.run.archive.items()}

    def on_archive(self) -> None:
        """Events that the history drops from now on are still owed. Dead letters must stay in Redis."""
        self.run.archive = {name: positions for name, positions in self.run.stored.items() if name in self.run.events}
        self.run.archived = self.at

    def on_letter(self, name: str, attempts: str, *reason: str) -> None:
        self.run.letters.setdefault(name, []).append((int(attempts), " ".join(reason)))

    def on_burier(self, name: str, process: str) -> None:
        self.run.buriers[name] = process

    def on_stored(self, event_id: str, position: str) -> None:
        found = self.add_position(event_id, position) or (0, 0)
        if found not in self.run.archive.get(event_id, ()):
            self.run.stored.setdefault(event_id, []).append(found)

    def on_healed(self) -> None:
        self.run.healed = self.at

    def on_probing(self, state: str) -> None:
        self.run.probing, self.run.stalled = self.at, state == "stalled"

    def on_settled(self) -> None:
        self.run.settled = self.at

    def on_idle_rate(self, commands: str) -> None:
        self.run.idle_rate = int(commands)

    def on_final_rate(self, commands: str) -> None:
        self.run.final_rates.append(int(commands))

    def on_keys(self) -> None:
        self.run.keys, self.run.dead = [], Counter()

    def on_dead(self, group: str) -> None:
        self.run.dead[group] += 1

    def on_key(self, length: str, size: str, ttl_ms: str, *name: str) -> None:
        self.run.keys.append(Key(" ".join(name), int(length), int(size), ttl_ms != "-1"))


class ProcessReader(Reader):
    def __init__(self, run: Run, process: Process) -> None:
        super().__init__(run)
        self.process = process
        self.running: dict[tuple[str, str], list[Call]] = defaultdict(list)

    def on_setting(self, key: str, value: str) -> None:
        self.process.settings[key] = value

    def on_tick(self, mode: str, outbox_events: str, healthy: str = "0") -> None:
        process = self.process
        previous = process.ticks[-1] if process.ticks else self.at
        if self.at - previous > STALL_SECONDS:
            process.stalls.append((previous, self.at))
        if int(mode) not in (0, CONNECTED_MODE):
            process.disconnections.append((previous, self.at + 0.1))
        if int(mode) == CONNECTED_MODE:
            process.connected = min(process.connected, self.at)
        if healthy == "1":
            process.healthy.append(self.at)
        process.ticks.append(self.at)
        process.outbox_peak = max(process.outbox_peak, int(outbox_events))

    def on_subscribe(self, name: str, pattern: str, _delay_ms: str, action: str, queue: str, *options: str) -> None:
        pairs = dict(word.split("=", 1) for word in (*options, *queue.split(",")) if "=" in word)
        self.process.subs[name] = Subscription(self.process, name, pattern, pairs, queue != "-", self.at, action)

    def on_confirmed(self, name: str) -> None:
        self.process.subs[name].confirmed = self.at

    def on_refused(self, name: str) -> None:
        self.process.subs[name].first_refused = self.at

    def on_unsubscribed(self, name: str) -> None:
        self.process.subs[name].unsubscribed = self.at

    def on_counters(self, name: str, dropped: str, peak: str) -> None:
        self.process.subs[name].dropped, self.process.subs[name].peak = int(dropped), int(peak)

    def on_outcomes(self, name: str, delivered: str, failed: str) -> None:
        self.process.subs[name].outcomes = {"delivered": int(delivered), "failed": int(failed)}

    def on_return(self, name: str, event_id: str) -> None:
        self.process.subs[name].returns.append((event_id, self.at))

    def on_metric(self, sample: str, value: str) -> None:
        name = sample.partition("{")[0].removeprefix("evbus_")
        self.process.metrics[(name, *re.findall(r'(?<!bus)="(.*?)"', sample))] = float(value)

    def on_groups(self, *words: str) -> None:
        self.run.figures = json.loads(" ".join(words)) or []

    def on_log(self, _level: str, *words: str) -> None:
        for option, warning in CONFLICT_WARNINGS.items():
            if match := re.search(rf"group (\S+): ({warning})", " ".join(words)):
                self.process.conflicts.add((match[1], option))
        if match := re.search(OVERFLOW_WARNING, " ".join(words)):
            self.process.overflows.add(match[1])
        if match := re.search(NAME_WARNING, " ".join(words)):
            self.process.foreign_leases.append((match[1], (self.at, self.at + int(match[2]) / 1000)))
        if re.search(LOSS_WARNING, " ".join(words)):
            self.process.loss_reports.append(self.at)
        if CONNECTED_NOTICE in " ".join(words):
            self.process.connections.append(self.at)
        if ABSENCE_WARNING in " ".join(words):
            self.process.first_absence = min(self.process.first_absence, self.at)

    def on_publish(self, event_id: str, kind: str, event_type: str, key: str, thread: str, delay_ms: str,
                   size: str = "0") -> None:
        self.run.events[event_id] = Event(
            event_id, self.process, self.at, kind.removeprefix("local-").removeprefix("unstored-"), event_type, key,
            thread, int(delay_ms) / 1000, int(size), kind.startswith("local-"), kind.startswith("unstored-"))

    def on_published(self, event_id: str, result: str) -> None:
        self.run.events[event_id].result, self.run.events[event_id].returned = int(result), self.at

    def on_failed(self, event_id: str, *words: str) -> None:
        self.run.events[event_id].failure = " ".join(words)

    def on_report(self, event_id: str, outcome: str, error: str, position: str) -> None:
        self.run.events[event_id].error = int(error)
        self.run.events[event_id].reports.append((self.at, int(outcome)))
        self.add_position(event_id, position)

    def on_reply(self, event_id: str, error: str, answers: str) -> None:
        self.run.events[event_id].replies.append((int(error), answers))

    def on_cancel(self, event_id: str) -> None:
        self.run.events[event_id].cancelling = True

    def on_cancelled(self, event_id: str, result: str) -> None:
        self.run.events[event_id].cancelled = result == "1"

    def on_begin(self, name: str, event_id: str, event_type: str, position: str, fence: str, intact: str) -> None:
        sub, event = self.process.subs[name], self.run.events.get(event_id)
        if not event or event.type != event_type or intact != "1" or not sub.matches(event):
            self.run.corrupt.append((self.process, f"{sub} received {event_id} as {event_type}, intact: {intact}"))
            return
        call = Call(sub, event, self.at, self.add_position(event_id, position), 0 if fence == "-" else int(fence))
        for calls in sub.calls, event.calls, self.running[name, event_id]:
            calls.append(call)

    def on_follows(self, name: str, input_id: str, event_id: str) -> None:
        if self.running[name, input_id]:
            self.running[name, input_id][-1].follow_ups.append(self.run.events[event_id])

    def on_end(self, name: str, event_id: str, result: str) -> None:
        if self.running[name, event_id]:
            call = self.running[name, event_id].pop(0)
            call.end, call.succeeded = self.at, result == "0"

    def on_job(self, name: str, event_id: str, attempt: str, fate: str, delay_ms: str) -> None:
        if self.running[name, event_id]:
            call = self.running[name, event_id][0]
            call.attempt, call.fate, call.delay = int(attempt), fate, int(delay_ms) / 1000

    def on_attempt(self, name: str, event_id: str, attempt: str) -> None:
        if self.running[name, event_id]:
            self.running[name, event_id][-1].attempt = int(attempt)

    def on_operate(self, group: str, step: str, limit: str) -> None:
        self.run.operations.append(Operation(self.process, group, step, int(limit), self.at))

    def on_operated(self, group: str, result: str) -> None:
        operation = next(operation for operation in reversed(self.run.operations) if operation.group == group)
        operation.done, operation.result = self.at, int(result)

    def on_offer(self, name: str, event_id: str, event_type: str) -> None:
        self.run.offers[name] = Offer(self.process, event_id, event_type, self.at)

    def on_offered(self, name: str, outcome: str, receivers: str) -> None:
        offer = self.run.offers[name]
        offer.reported, offer.outcome, offer.receivers = self.at, int(outcome), int(receivers)

    def on_counted(self, event_id: str) -> None:
        self.run.counted.append((self.process, event_id))

    def on_system(self, event_type: str, *words: str) -> None:
        self.process.system_events += 1
        if event_type == "evbus.mode":
            self.process.mode_changes.append(self.at)
        if event_type not in ("evbus.gap", "evbus.leader", "evbus.refused"):
            return
        data = json.loads(" ".join(words))
        if event_type == "evbus.leader":
            self.process.leader_changes.append((self.at, data))
        elif event_type == "evbus.refused":
            self.process.refusals.append(data["pattern"])
        else:
            since, until = (datetime.fromisoformat(data[key].replace("Z", "+00:00")).timestamp()
                            for key in ("from", "to"))
            first, last = self.run.first_shown(since), self.run.first_shown(until)
            self.process.gaps.append(Gap(self.at, first, last, data["cause"], data.get("pattern"), until - since))

    def on_statistic(self, name: str, value: str) -> None:
        self.process.statistics[name] = int(value)

    def on_closing(self) -> None:
        self.process.closing = self.at

    def on_closed(self, result: str) -> None:
        self.process.closed = self.at if result == "0" else inf


def add_disputes(run: Run) -> None:
    """While the processes differ in group.reclaim, live members may be taken for dead, if a warning says so."""
    processes = list(run.processes.values())
    if any(option == "group.reclaim" for process in processes for _, option in process.conflicts):
        usual = processes[0].settings.get("group.reclaim")
        spans = [(each.started, each.ended) for each in processes if each.settings.get("group.reclaim") != usual]
        for process in processes:
            process.disputes = spans


def add_congestion(run: Run) -> None:
    """While a follow-up waits, so does its input's acknowledgement, and renewals may be behind it on the link."""
    for event in run.events.values():
        if event.kind == "follow-up" and event.positions:
            stalls, stored = event.publisher.stalls, run.time_of(min(event.positions))
            if stored - event.at <= STALL_SECONDS:
                continue
            if stalls and stalls[-1][0] <= event.at <= stalls[-1][1]:
                stalls[-1] = stalls[-1][0], max(stalls[-1][1], stored)
            else:
                stalls.append((event.at, stored))


def parse_run(files: dict[str, str]) -> Run:
    """Takes the text of each file by its name. Ignores an unfinished last line."""
    def lines(name: str, *words: str, other: bool = False) -> list[list[str]]:
        return [line for line in split.get(name, []) if (line[1] in words) != other]

    split = {name: [line.split(" ") for line in text.split("\n")[:-1]] for name, text in files.items()}
    run = Run()
    early = "start", "clock", "stepping", "stepped"
    JournalReader(run).read(lines("journal", *early))
    readers = {f"{name}.log": ProcessReader(run, process) for name, process in run.processes.items()}
    for name, reader in readers.items():  # Events first, because all other lines refer to them.
        reader.read(lines(name, "publish"))
    for name, reader in readers.items():
        reader.read(lines(name, "publish", other=True))
        reader.process.errors = files.get(f"{reader.process.name}.err", "")
    JournalReader(run).read(lines("journal", *early, other=True))
    add_disputes(run)
    add_congestion(run)
    run.events = dict(sorted(run.events.items(), key=lambda item: item[1].at))
    run.operations.sort(key=lambda operation: operation.at)
    return run


def read_run(folder: Path) -> Run:
    paths = [folder / "journal", *folder.glob("*.log"), *folder.glob("*.err")]
    return parse_run({path.name: path.read_text(errors="replace") for path in paths})
