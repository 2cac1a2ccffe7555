"""Turns a cell into an application: its stages, its processes and their settings."""
from __future__ import annotations

from dataclasses import dataclass, replace

from cells import SETTINGS, Cell
from plan import QUERY, Link, Role

FIRST, SECOND, LAST = "first.item", "second.item", "last.item"
SOURCE, SINK, SLOW = "source", "sink", "slow"
WAVES = 3  # of first events: before, during and after the circumstance
GROUPS = ("group", "ordered")

# The limits are scaled down, so that a small application reaches them.
SCALE = {"outbox.bytes": "1MiB", "workers": "4", "group.retries": "2", "group.retry.delay": "200ms",
         "reconnect.backoff.max": "200ms", "redis.ping.interval": "1s"}
EVENT_BYTES = 2000
SLOW_BACKLOG = 16
# With redis-fills, the outbox keeps its default size. The backlog is larger than Redis, but fits into both together.
REDIS_ROOM, BACKLOG_BYTES = 4 << 20, 54 << 20


@dataclass(frozen=True)
class Stage:
    """A subscription to `type`, named like its first word. See struct step in process.c."""

    role: str
    type: str
    delay_ms: int = 0
    output: str = ""
    fan: int = 1
    step: str = "emit"
    depth: int = 9
    size: int = EVENT_BYTES

    @property
    def name(self) -> str:
        return self.type.split(".")[0]

    def children(self, item: str) -> list[str]:
        return [f"{item}.{index}" for index in range(self.fan)] if self.output and item.count(".") < self.depth else []


RESULTS = Stage(SINK, LAST)
# The first events in each wave, and the stages. One call of fan-out fills nearly half of the outbox.
PROGRAMS = {
    "one-shot": (20, [Stage("a", FIRST, 10, LAST), RESULTS]),
    "stages": (20, [Stage("a", FIRST, 10, SECOND, 6), Stage("a", SECOND, 1, LAST, size=16), RESULTS]),
    "pipeline": (20, [Stage("a", FIRST, 10, SECOND, 6), Stage("b", SECOND, 1, LAST, size=16), RESULTS]),
    "fan-out": (8, [Stage("a", FIRST, 50, SECOND, 30, size=14000), Stage("b", SECOND)]),
    "crawler": (3, [Stage("a", FIRST, 2, FIRST, 8, depth=2)]),
    "schedule": (20, [Stage("a", FIRST, 10, LAST, step="remind"), RESULTS]),
    "request": (20, [Stage("a", FIRST, 10, LAST, step="ask"), RESULTS]),
}


class Application:
    def __init__(self, cell: Cell) -> None:
        self.cell = cell
        self.wave_size, stages = PROGRAMS[cell.program]
        first, *others = stages
        self.settings = SCALE | SETTINGS[cell.settings]
        if cell.circumstance == "long-input" and "publish.wait" in self.settings:
            self.settings["publish.wait"] = "5s"  # All other workers may wait that long for a receiver on workers.
        if first.step == "ask" and cell.delivery == "loop":
            first = replace(first, step="defer")
        if cell.program == "fan-out":  # A whole wave runs at once, so the calls overlap also on a busy machine.
            self.settings["workers"] = str(self.wave_size)
        if cell.circumstance == "kill":  # The only timers that must fire.
            self.settings |= {"group.reclaim": "3s", "lease.ttl": "6s" if "lease.ttl" in self.settings else "3s"}
        if cell.circumstance == "redis-fills":
            self.settings |= {"outbox.bytes": SETTINGS[cell.settings].get("outbox.bytes", "64MiB"),
                              "history.max.bytes": "1MiB"}
            widest = WAVES * self.wave_size * first.fan ** (first.depth if first.output == FIRST else 1)
            first = replace(first, delay_ms=0, size=BACKLOG_BYTES // widest)
            others = [stage if stage is RESULTS else replace(stage, delay_ms=10) for stage in others]
        self.stages = {stage.type: stage for stage in (first, *others)}

    def wave(self, number: int) -> range:
        return range(number * self.wave_size, (number + 1) * self.wave_size)

    def kind_of(self, stage: Stage) -> str:
        return "plain" if stage.role == SINK else self.cell.kind

    def subscription(self, stage: Stage) -> str:
        if stage.role == SINK:
            return f"subscribe {stage.name} {stage.type} 0 none -"
        kind, delivery = self.cell.kind, self.cell.delivery
        options = [] if kind == "plain" else [f"{'group' if kind in GROUPS else kind}={stage.name}"]
        explicit = delivery == "queue" and kind not in ("plain", "group")
        concurrent = delivery == "workers" or (explicit and kind in ("ordered", "claim"))
        if concurrent or kind == "ordered":
            options.append("key=none" if kind in ("group", "claim") else "key=attr:k")
        options += ["deliver=workers"] * (delivery == "workers") + ["ack=explicit"] * explicit
        options += ["concurrency=4"] * (explicit and concurrent)
        queue = "-" if delivery != "queue" else "none" if explicit else "full=lag"
        pattern = f"{stage.name}.*" if kind == "ordered" else stage.type
        action = f"{stage.step},{stage.output},{stage.fan},{stage.size},{stage.depth}" if stage.output else "none"
        return f"subscribe {stage.name} {pattern} {stage.delay_ms} {action} {queue} {' '.join(options)}"

    def slow_subscriber(self) -> tuple[str, str]:
        """Its role and type: it reads what its own process publishes."""
        return (SOURCE, FIRST) if self.cell.program == "one-shot" else ("a", self.stages[FIRST].output)

    def roles(self) -> dict[str, Role]:
        roles = {SINK: Role({}), SOURCE: Role({})}
        for stage in self.stages.values():
            roles.setdefault(stage.role, Role({})).commands.append(self.subscription(stage))
            if self.kind_of(stage) in GROUPS:
                roles[SINK].commands.append(f"subscribe {stage.name}-dead {stage.type}.dead 0 letter -")
        if self.cell.settings == "failing":
            roles["a"].commands.insert(0, "unreliable")
        if self.cell.program == "request":
            roles[SINK].commands.append(f"subscribe responder {QUERY} 0 reply -")
        if self.cell.program == "one-shot":  # Connecting takes longer than the program's work.
            roles[SOURCE].link = Link("127.0.0.2", 10)
        if self.cell.program == "fan-out" and self.cell.circumstance != "redis-fills":  # A call outruns Redis.
            roles["a"].link = Link("127.0.0.2", 20)
        if self.cell.kind == "claim":  # Only another running process takes over a claim.
            roles |= {f"{name}2": Role({}, list(role.commands)) for name, role in roles.items() if name in ("a", "b")}
        if self.cell.circumstance in ("slow-subscriber", "long-input"):
            name, event_type = self.slow_subscriber()
            scope = "both" if self.cell.program == "schedule" else "local"  # Due events come from Redis.
            size = "" if "queue.size" in self.settings else f"size={SLOW_BACKLOG}"
            delay_ms = 30 if self.stages[FIRST].fan == 1 else 5
            roles[name].commands.insert(
                0, f"subscribe {SLOW} {event_type} {delay_ms} none - deliver=workers scope={scope} {size}")
        return roles
