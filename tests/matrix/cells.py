"""The dimensions, the rules that exclude combinations, and the choice of cells."""
from __future__ import annotations

import itertools
import re
from collections.abc import Iterator
from pathlib import Path
from random import Random
from typing import NamedTuple

PRODUCTION_FILE = Path(__file__).resolve().parents[2] / "examples/deploy/production.conf"


def production_settings() -> dict[str, str]:
    """With the optional ones. The run fills in {file} and {port}, and sets up the ACL user and the replica."""
    settings = dict(re.findall(r"^#?([a-z.]+) *= (.+)$", PRODUCTION_FILE.read_text(), re.MULTILINE))
    # The run has its own names, log and server, without TLS.
    for key in ("bus.name", "log.stderr", "redis.host", "redis.password.file", "tls.enabled", "tls.ca.file"):
        del settings[key]
    return settings | {"redis.password": "secret", "outbox.file": "{file}", "http.listen": "127.0.0.1:{port}"}


PRODUCTION = production_settings()
# Its settings, one decision at a time.
CHECKLIST = {name: {key: PRODUCTION[key] for key in keys.split()} for name, keys in {
    "outbox-file": "outbox.file",
    "acl": "redis.username redis.password",
    "key-prefix": "key.prefix",
    "replicas": "publish.replicas",
    "http": "http.listen",
}.items()}
SETTINGS: dict[str, dict[str, str]] = {
    "defaults": {},
    "failing": {},  # The defaults, with handlers that fail for a while.
    "late-group": {},  # The defaults, with groups that start after the first events.
    **CHECKLIST,
    # What evbus_backpressure(7) offers instead of the default.
    "reject": {"outbox.full": "reject"},
    "publish-wait": {"publish.wait": "60s"},
    "file-reject": CHECKLIST["outbox-file"] | {"outbox.full": "reject"},
    # What only log messages recommend.
    "large-outbox": {"outbox.events": "1000000", "outbox.bytes": "128MiB"},
    "large-queue": {"queue.size": "200000", "queue.bytes": "128MiB"},
    "small-history": {"history.max.bytes": "64MiB"},
    "long-lease": {"lease.ttl": "30s"},
    "checklist": PRODUCTION,
}
DIMENSIONS = {
    "program": ("one-shot", "stages", "pipeline", "fan-out", "crawler", "schedule", "request"),
    "kind": ("plain", "group", "ordered", "durable", "leader", "claim"),
    "delivery": ("loop", "workers", "queue"),
    "settings": tuple(SETTINGS),
    "circumstance": ("none", "redis-last", "restart", "redis-full", "redis-fills", "deploy", "kill",
                     "slow-subscriber", "long-input"),
}
# Combinations that no correct program has.
INVALID = {
    "program=request delivery=loop kind=durable,leader,claim":
        "a handler on the loop cannot wait for a reply, and only a group can settle an event later",
    "circumstance=redis-fills kind=plain,durable,leader,claim": "only a group frees memory by handling events",
    "circumstance=redis-fills program=one-shot,schedule,request": "these programs build up no backlog",
    "circumstance=long-input delivery=loop": "a long call would block the loop",
    "circumstance=long-input delivery=queue kind=group,durable,leader": "these queues have one consumer",
    "circumstance=long-input kind=plain": "the events of a plain subscription are not inputs",
    "settings=failing kind=plain,group,ordered,claim": "only durable subscriptions and leaders retry in place",
    "settings=late-group kind=plain,durable,leader,claim": "the value is about groups that start late",
}
# Faults of earlier releases that need more than two values to show.
FIXED = (
    "stages/durable/loop/publish-wait/slow-subscriber",  # skipped events
    "stages/group/loop/publish-wait/slow-subscriber",  # buried jobs
    "fan-out/group/workers/file-reject/none",  # buried jobs
    "fan-out/claim/workers/file-reject/deploy",  # abandoned claims
    "stages/group/workers/defaults/redis-fills",  # a deadlock
    "crawler/group/workers/defaults/redis-fills",  # a deadlock
    "crawler/ordered/workers/defaults/redis-fills",  # a deadlock with a nearly empty outbox
    "stages/group/workers/publish-wait/long-input",  # idle workers
)
# Calls that overflow a local backlog. The reserve takes their events, except with publish.wait: those cells show that
# the entries of exceptions.ini are still needed.
OVERFLOWING = tuple(f"fan-out/{kind}/loop/{settings}/slow-subscriber"
                    for kind in ("group", "durable") for settings in ("publish-wait", "defaults"))

Combination = tuple[tuple[int, str], ...]


class Rule:
    """`kind=group,ordered delivery=loop` matches the cells that have one of the values in each named dimension."""

    def __init__(self, text: str) -> None:
        self.values = {name: values.split(",") for name, _, values in (word.partition("=") for word in text.split())}
        for name, values in self.values.items():
            if name not in DIMENSIONS:
                raise ValueError(f"unknown dimension '{name}': use {', '.join(DIMENSIONS)}")
            for value in values:
                if value not in DIMENSIONS[name]:
                    raise ValueError(f"unknown {name} '{value}': use {', '.join(DIMENSIONS[name])}")

    def matches(self, cell: Cell) -> bool:
        return all(getattr(cell, name) in values for name, values in self.values.items())


INVALID_RULES = {Rule(text): reason for text, reason in INVALID.items()}


class Cell(NamedTuple):
    program: str
    kind: str
    delivery: str
    settings: str
    circumstance: str

    def __str__(self) -> str:
        return "/".join(self)

    def why_invalid(self) -> str | None:
        return next((reason for rule, reason in INVALID_RULES.items() if rule.matches(self)), None)

    def combinations(self, size: int) -> Iterator[Combination]:
        return itertools.combinations(enumerate(self), size)


def parse_cell(name: str) -> Cell:
    values = name.split("/")
    if len(values) != len(DIMENSIONS) or any(len(value.replace(",", " ").split()) != 1 for value in values):
        raise ValueError(f"a cell's name is {'/'.join(DIMENSIONS).upper()}")
    Rule(" ".join(f"{dimension}={value}" for dimension, value in zip(DIMENSIONS, values)))
    cell = Cell(*values)
    if cell.why_invalid():
        raise ValueError(f"{name} is excluded: {cell.why_invalid()}")
    return cell


def valid_cells() -> list[Cell]:
    return [cell for cell in itertools.starmap(Cell, itertools.product(*DIMENSIONS.values()))
            if not cell.why_invalid()]


def cover(size: int, seed: int, given: list[Cell]) -> Iterator[Cell]:
    """Yields cells until they and the given ones have each valid combination of `size` values. Greedy."""
    cells = valid_cells()
    Random(seed).shuffle(cells)
    holders: dict[Combination, list[int]] = {}
    for index, cell in enumerate(cells):
        for combination in cell.combinations(size):
            holders.setdefault(combination, []).append(index)
    gains = [len(list(cells[0].combinations(size)))] * len(cells)

    def take(cell: Cell) -> Cell:
        for combination in cell.combinations(size):
            for index in holders.pop(combination, []):
                gains[index] -= 1
        return cell

    for cell in given:
        take(cell)
    while holders:
        yield take(cells[gains.index(max(gains))])


def pairs() -> list[Cell]:
    fixed = [parse_cell(name) for name in FIXED]
    return fixed + list(cover(2, 0, fixed)) + [parse_cell(name) for name in OVERFLOWING]


def triples(seed: int) -> Iterator[Cell]:
    """Never ends: once all triples are covered, it covers them again with other cells."""
    for next_seed in itertools.count(seed):
        yield from cover(3, next_seed, [])
