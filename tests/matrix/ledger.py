"""Reads the logs of a cell's processes while they grow. The format is that of the chaos test (logs.py)."""
from __future__ import annotations

import re
from collections import defaultdict
from dataclasses import dataclass, field
from math import inf
from pathlib import Path

STALL_SECONDS = 2  # without a tick; a shorter pause ends no lease
OUTBOX_DROPS = re.compile(r"(\d+) events? w(?:as|ere) dropped because the outbox was full")


@dataclass(eq=False)
class Process:
    name: str
    status: str = ""  # its exit status, "killed", or empty while it runs
    errors: str = ""  # its standard error
    ticks: int = 0
    last_tick: float = inf
    stalled: bool = False
    connections: int = 0
    outbox: int = 0  # events, at the last tick or after closing
    outbox_drops: int = 0  # as logged
    backlog_drops: dict[str, int] = field(default_factory=dict)  # by subscription, after closing
    confirmed: dict[str, float] = field(default_factory=dict)
    messages: list[str] = field(default_factory=list)  # log lines, errors of calls and system events

    @property
    def role(self) -> str:
        return self.name.split(".")[0]


@dataclass(eq=False)
class Event:
    """One publish call for an item. A redelivered input publishes its items again."""

    id: str
    publisher: Process
    at: float
    type: str
    item: str
    key: str
    thread: str
    scheduled: bool
    accepted: bool = False


@dataclass(eq=False)
class Call:
    process: Process
    sub: str
    event: str
    began: float
    intact: bool
    ended: float = inf
    result: int | None = None


class Ledger:
    def __init__(self) -> None:
        self.processes: dict[str, Process] = {}
        self.events: dict[str, Event] = {}
        self.copies: dict[tuple[str, str], list[Event]] = defaultdict(list)  # by type and item
        self.calls: dict[tuple[str, str], list[Call]] = defaultdict(list)  # by subscription and event
        self.letters: set[str] = set()
        self.cancellations: dict[str, int] = {}  # results, by event
        self.swept: dict[str, int] = {}
        self.offsets: dict[str, int] = defaultdict(int)

    def process(self, name: str) -> Process:
        return self.processes.setdefault(name, Process(name))

    def read(self, folder: Path, name: str) -> None:
        with open(folder / f"{name}.log", "rb") as log:
            log.seek(self.offsets[name])
            data = log.read()
        data = data[:data.rfind(b"\n") + 1]
        self.offsets[name] += len(data)
        process = self.process(name)
        for line in data.decode(errors="replace").splitlines():
            self.add(process, line)

    def add(self, process: Process, line: str) -> None:
        time, verb, *words = line.split(" ")
        at = int(time) / 1e6
        if verb == "tick":
            process.stalled |= at - process.last_tick > STALL_SECONDS
            process.ticks, process.last_tick, process.outbox = process.ticks + 1, at, int(words[1])
        elif verb == "item":
            event = Event(words[0], process, at, words[1], words[2], words[3], words[4], words[5] != "0")
            self.events[event.id] = event
            self.copies[event.type, event.item].append(event)
        elif verb == "published":
            self.events[words[0]].accepted = int(words[1]) >= 0
        elif verb == "begin":
            self.calls[words[0], words[1]].append(Call(process, words[0], words[1], at, words[5] == "1"))
        elif verb == "end":
            call = next(c for c in self.calls[words[0], words[1]] if c.process is process and c.result is None)
            call.ended, call.result = at, int(words[2])
        elif verb == "letter":
            self.letters.add(words[0])
        elif verb in ("cancelled", "swept"):
            (self.swept if verb == "swept" else self.cancellations)[words[0]] = int(words[1])
        elif verb == "confirmed":
            process.confirmed[words[0]] = at
        elif verb == "counters":
            process.backlog_drops[words[0]] = int(words[1])
        elif verb in ("log", "error", "system"):
            message = " ".join(words)
            process.messages.append(message)
            process.outbox_drops += sum(map(int, OUTBOX_DROPS.findall(message)))
            # The bus may connect before the process subscribes to evbus.mode.
            process.connections += verb == "log" and " -> hybrid (" in message

    def calls_for(self, sub: str, events: list[Event]) -> list[Call]:
        return [call for event in events for call in self.calls.get((sub, event.id), [])]

    def progress(self) -> int:
        """Repeating an item is not progress, so an endless redelivery does not keep a cell alive."""
        handled = {(sub, event.type, event.item) for (sub, name), calls in self.calls.items()
                   if (event := self.events.get(name)) and any(call.result == 0 for call in calls)}
        buried = {(event.type, event.item) for name in self.letters if (event := self.events.get(name))}
        return len(self.copies) + len(handled) + len(buried) + len(self.swept)

    def has_logged(self, text: str) -> bool:
        return any(text in message for process in self.processes.values() for message in process.messages)
