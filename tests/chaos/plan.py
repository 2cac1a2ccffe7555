"""Turns a seed into a plan: the topology, the processes with their settings and subscriptions, and the faults."""
from __future__ import annotations

from dataclasses import dataclass, field
from random import Random

TOPOLOGIES = ("single", "sentinel", "cluster", "unsharded", "proxy")
FIRST_UNSHARDED_SEED = 10000  # Lower seeds take turns among the first three topologies.
FIRST_PROXY_SEED = 10 ** 8  # Lower seeds lack the last one.
FIRST_OPERATIONS_SEED = 20000  # Lower seeds, which CI runs, lack the long faults of add_operations().
PAID, SENT, RELAYED, DUE, QUERY = "order.paid", "order.sent", "order.relayed", "timer.due", "query.price"
RETRIED, TIMED, OPERATED, LIMITED, OFFERED = "mail.send", "page.render", "row.import", "file.scan", "bill.issue"
QUOTE, SHARED, RARE, COMMON, BULK = "quote.get", "image.resize", "alarm.raised", "meter.read", "stock.counted"
SMALL_PRINT, LARGE_PRINT, PAGE = "card.ordered", "poster.ordered", "sheet.printed"
# With sharding, these share a partition.
BILLED, LOGGED, LISTED, REVIEWED = "ticket.billed", "ticket.logged", "ticket.listed", "ticket.reviewed"
# The types of each chain's stages, by the kind of its subscriptions.
CHAINS = {kind: [f"chain.{kind}.{stage}" for stage in (1, 2, 3)] for kind in ("group", "claim", "durable", "leader")}
TYPES = (PAID, SENT, RELAYED, DUE, QUERY, RETRIED, TIMED, OPERATED, LIMITED, OFFERED, QUOTE, SHARED, RARE, COMMON,
         BULK, SMALL_PRINT, LARGE_PRINT, PAGE, BILLED, LOGGED, LISTED, REVIEWED,
         *(event_type for stages in CHAINS.values() for event_type in stages))
PATTERN, RARE_PATTERN, FORBIDDEN_PATTERN = "order.*", "alarm.*", "secret.*"
JOB_PATTERNS = {RETRIED: "mail.*", OPERATED: "row.*", LIMITED: "file.*"}
PUBLISHERS, CONSUMERS = ("p1", "p2", "p3"), ("c1", "c2", "c3")
SHARERS, PRINTER = ("s1", "s2"), "l1"
HOLDER, BILLER, MEMBER = "n1", "n2", "n3"
ALL_STARTS = 99
FAULT_SECONDS = 8
LONG_OUTAGE_SECONDS, LONG_LAG_SECONDS, FAILING_SECONDS = 65, 5, 3.5
HINDERED_SECONDS, RELIEVED_SECONDS = 4, 4
RESENDING_SECONDS, SLOW_RESENDING_SECONDS = 6, 18  # for buses to reconnect and resend, without and with a slow link
# The type, number and size of events that exceed the backlog of the subscription "bulk", and the default outbox.bytes.
BACKLOG_FLOOD, OUTBOX_FLOOD = f"{BULK} 1000 16", f"{BULK} 50 900000"
# Each of these exceeds the backlog of the subscription "listener". The pages of the last one exceed the reserve too.
PAGE_FLOODS, RESERVE_FLOOD = (f"{SMALL_PRINT} 30 16", f"{PAGE} 60 16"), f"{LARGE_PRINT} 80 16"

# The probability of each feature.
FEATURES = {
    "lagging": 0.8, "dropping": 0.3, "crowd": 0.2, "replay": 0.6, "durable": 0.8, "leader": 0.8, "group": 0.7,
    "ordered-group": 0.5, "claim": 0.4, "relay": 0.4, "scheduled": 0.35, "requests": 0.6, "coalescing": 0.3,
    "outbox-file": 0.6, "replicas": 0.4, "small-history": 0.2, "small-outbox": 0.2, "mixed-sizes": 0.4,
    "released": 0.25, "acl": 0.3, "wire-formats": 0.2,
}
# Each of these has its own event type.
JOB_FEATURES = {"retries": 0.6, "timeouts": 0.35, "pause": 0.25, "purge": 0.25, "limit": 0.35, "dedup": 0.3}
EXPLICIT_SEEDS = (0, 2, 4)  # modulo 5: these also use ack=explicit
# Some runs on one server have no history, and then only these features.
WITHOUT_HISTORY = ("dropping", "relay", "requests", "coalescing", "small-outbox", "mixed-sizes", "acl", "wire-formats")
# The features that need no setting.
WITH_DEFAULTS = ("lagging", "dropping", "replay", "durable", "leader", "group", "ordered-group", "claim", "relay",
                 "scheduled", "requests", "mixed-sizes", "acl")
WIRE_FORMATS = ({"wire.format": "cloudevents"}, {"wire.time": "unix", "wire.data": "payload"},
                {"wire.attributes": "beside", "wire.time": "unix-float"})


@dataclass(frozen=True)
class Link:
    """A slow path to all servers."""

    entrance: str  # its address
    round_trip_ms: int
    rate: int = 0  # the bytes that a connection can send in a second; 0: no limit

    def __str__(self) -> str:
        return f"{self.round_trip_ms} ms from Redis" + f", sending {self.rate // 1000} kB/s" * bool(self.rate)


@dataclass
class Role:
    """A process and its successors."""

    settings: dict[str, str]
    commands: list[str] = field(default_factory=list)
    released_starts: int = 0  # how many of its starts use the released library
    link: Link | None = None
    address: str = ""  # the source address of its connections


@dataclass
class Fault:
    kind: str
    target: str = ""  # a role, or the type whose master is hit
    seconds: float = 0
    how: str = ""
    lag: float = 0  # how long the replica receives nothing before a failover
    extras: list[Fault] = field(default_factory=list)
    step: int = 0  # of a clock, in seconds

    def __str__(self) -> str:
        words = [self.kind, self.how, self.target, f"{self.seconds} s" if self.seconds else "",
                 f"step {self.step:+} s" if self.step else "", f"lag {self.lag} s" if self.lag else ""]
        return " ".join(filter(None, words)) + "".join(f" + {extra}" for extra in self.extras)


def subscribers(roles: dict[str, Role], sub: str) -> list[str]:
    return [name for name, role in roles.items()
            if any(command.startswith(f"subscribe {sub} ") for command in role.commands)]


@dataclass
class Plan:
    seed: int
    topology: str
    features: list[str]
    roles: dict[str, Role]
    faults: list[Fault]

    def subscribers(self, sub: str) -> list[str]:
        return subscribers(self.roles, sub)

    def __str__(self) -> str:
        lines = [f"seed {self.seed}, {self.topology}: {' '.join(self.features)}"]
        for name, role in self.roles.items():
            release = f" (released library in {role.released_starts} starts)" if role.released_starts else ""
            note = f" ({role.link})" if role.link else release
            lines.append(f"  {name}{note}: " + " ".join(f"{key}={value}" for key, value in role.settings.items()))
            lines += [f"      {command}" for command in role.commands]
        return "\n".join(lines + [f"  fault: {fault}" for fault in self.faults])


def topology_of(seed: int) -> str:
    if seed >= FIRST_PROXY_SEED:  # The order rotates, or EXPLICIT_SEEDS would always meet the same topologies.
        return TOPOLOGIES[(seed + seed // len(TOPOLOGIES)) % len(TOPOLOGIES)]
    return TOPOLOGIES[seed % (3 if seed < FIRST_UNSHARDED_SEED else 4)]


def keeps_defaults(seed: int) -> bool:
    """One of each three seeds. Its place rotates, so that it meets every topology."""
    return (seed + seed // 3) % 3 == 0


class Planner:
    def __init__(self, seed: int) -> None:
        self.seed, self.random, self.topology = seed, Random(seed), topology_of(seed)
        impossible = {"single": "replicas", "cluster": "ordered-group"}.get(self.topology)
        self.features = [name for name, p in FEATURES.items() if self.chance(p) and name != impossible]
        if keeps_defaults(seed):
            self.features = ["defaults"] + [name for name in self.features if name in WITH_DEFAULTS]
        elif self.topology == "single" and self.chance(0.12):
            self.features = ["no-history"] + [name for name in self.features if name in WITHOUT_HISTORY]
        self.roles: dict[str, Role] = {}

    def chance(self, probability: float) -> bool:
        return self.random.random() < probability

    def pick(self, *choices: str) -> str:
        return self.random.choice(choices)

    def seconds(self, least: float, most: float) -> float:
        return round(self.random.uniform(least, most), 1)

    def plan(self) -> Plan:
        self.add_roles()
        for name in PUBLISHERS:
            self.add_publisher(name)
        self.add_broadcast_subscriptions()
        self.add_shared_subscriptions()
        faults = self.faults()
        if not {"no-history", "defaults"} & {*self.features}:
            self.features += [name for name, p in JOB_FEATURES.items() if self.chance(p)]
            self.add_jobs()
            if "dedup" in self.features:
                self.add_idempotent_publishers(faults)
        if self.seed % 5 in EXPLICIT_SEEDS:
            self.features.append("explicit")
            self.use_explicit_completion()
        if "defaults" in self.features:
            self.use_defaults(faults)
        elif "no-history" not in self.features:
            self.extend(faults)
            if self.seed >= FIRST_OPERATIONS_SEED:
                self.add_retries_and_late_group(faults)
                # The two types need one partition, and a history with several blocks.
                if self.topology != "cluster" and "small-history" not in self.features and \
                        self.draws("summaries", 0.5):
                    self.add_rare_type(faults)
        return Plan(self.seed, self.topology, self.features, self.roles, faults)

    def draws(self, feature: str, probability: float) -> bool:
        """Starts the feature's own random sequence, so that it does not change the rest of a seed's plan."""
        self.random = Random(f"{feature} {self.seed}")
        if self.chance(probability):
            self.features.append(feature)
        return feature in self.features

    def use_defaults(self, faults: list[Fault]) -> None:
        """Removes all settings, and adds the faults in which careless defaults would lose events."""
        if self.draws("chained", 0.5):
            self.add_chains(faults)
        self.roles["b1"] = Role({})
        if self.chance(0.5):
            self.subscribe(["b1"], "bulk", BULK, "", 1, queue="size=200")
        else:
            self.subscribe(["b1"], "bulk", BULK, "deliver=workers key=all size=200", 1)
        for role in self.roles.values():
            role.settings.clear()

        faults.insert(self.random.randint(1, len(faults)), Fault("flood", "b1", how=BACKLOG_FLOOD))
        failovers = [fault for fault in faults if fault.kind == "failover"]
        if failovers and self.draws("long-lag", 0.7):
            failovers[0].lag = LONG_LAG_SECONDS
        outage = "kill-server" if self.topology == "single" else "stop-server"
        if self.draws("long-outage", 0.3):
            faults.insert(self.random.randint(1, len(faults)), Fault(outage, PAID, LONG_OUTAGE_SECONDS))
        self.add_consumer_faults(faults)
        self.add_listener(faults, outage)
        if self.topology == "single":
            for how in "snapshot", "empty":
                if self.draws(f"{how}-restart", 0.8):
                    self.add_lossy_restart(faults, how)
        if self.draws("newcomers", 0.8):
            self.add_newcomers(faults)
        # One partition could not hold these events. They come last, because they displace the failover window.
        if self.topology != "cluster" and self.draws("full-outbox", 0.5):
            faults.append(Fault(outage, BULK, 1, extras=[Fault("flood", "b1", how=OUTBOX_FLOOD)]))

    def add_lossy_restart(self, faults: list[Fault], how: str) -> None:
        """A durable subscription that ends before it has replaced a lost checkpoint may miss events, so that waits."""
        fault = Fault("lose-data", PAID, self.seconds(0.3, 1.2), how, self.seconds(2, 10) if how == "snapshot" else 0)
        for names in PUBLISHERS, CONSUMERS, ("w1",):
            if names[0] in self.roles and self.chance(0.3):
                fault.extras.append(self.process_fault(*names))
        if how == "empty" or self.chance(0.6):
            is_slow = any(role.link for role in self.roles.values())
            fault.extras.append(Fault("calm", seconds=SLOW_RESENDING_SECONDS if is_slow else RESENDING_SECONDS))
        faults.insert(self.random.randint(1, len(faults)), fault)

    def add_newcomers(self, faults: list[Fault]) -> None:
        """Roles of their own, because the fault stops them in turn. No later fault may lose data."""
        for name in HOLDER, BILLER, MEMBER:
            self.roles[name] = Role({})
        self.subscribe([BILLER], "billing", BILLED, "group=billing", 0, "unstored")
        kind, how = ("lose-data", "snapshot") if self.topology == "single" else ("failover", "kill")
        extras = [Fault("newcomers", how=self.pick("stop", "stop", "kill")), Fault("calm", seconds=RESENDING_SECONDS)]
        faults.append(Fault(kind, BILLED, 0.3, how, extras=extras))

    def add_consumer_faults(self, faults: list[Fault]) -> None:
        self.draws("failing", 1)
        extras = [self.process_fault(*CONSUMERS)] if self.chance(0.5) else []
        faults.insert(self.random.randint(1, len(faults)), Fault("failing", seconds=FAILING_SECONDS, extras=extras))
        self.draws("downtime", 1)
        how, hours = self.pick("close", "kill"), self.random.choice((2, 72, 144))
        faults.insert(self.random.randint(1, len(faults)), Fault("downtime", seconds=0.7, how=how, step=hours * 3600))

    def add_listener(self, faults: list[Fault], outage: str) -> None:
        """A role of its own, because a stuck handler would take a thread from the other subscriptions of a role."""
        self.draws("listener", 1)
        role = self.roles[PRINTER] = Role({})
        options, queue = self.random.choice((("deliver=workers key=all size=20", "-"), ("", "size=20")))
        self.subscribe([PRINTER], "listener", PAGE, options, 0, "share", queue)
        for name, event_type in ("print", SMALL_PRINT), ("print-large", LARGE_PRINT):
            options, queue = self.random.choice((("", "-"), ("deliver=workers key=none", "-"), ("", "size=20")))
            self.subscribe([PRINTER], name, event_type, f"group={name} retries=2 {options}", 0, name, queue)
        role.commands = [self.sometimes_explicit(command) for command in role.commands]
        role.commands += [f"flow event {SMALL_PRINT} 300 1 0", f"flow event {PAGE} 100 1 0"]
        for how in "slow", "stuck":
            faults.insert(self.random.randint(1, len(faults)), self.listener_fault(how, outage))

    def listener_fault(self, how: str, outage: str) -> Fault:
        """An outage begins before or after the overflow. The listener recovers in it, and must then get its events."""
        floods = [RESERVE_FLOOD] * self.chance(0.7) + [*PAGE_FLOODS]
        hindered = Fault("listener", PRINTER, HINDERED_SECONDS, how,
                         extras=[Fault("flood", PRINTER, how=flood) for flood in floods])
        relieved = Fault("listener", PRINTER, RELIEVED_SECONDS, "well")
        first = self.pick("no outage", "overflow", "overflow", "outage")
        if first == "outage":
            return Fault(outage, PAGE, 1, extras=[hindered, relieved])
        if first == "overflow":
            hindered.extras.append(Fault(outage, PAGE, 2, extras=[relieved]))
        return hindered

    def extend(self, faults: list[Fault]) -> None:
        if self.draws("group-requests", 0.4):
            self.add_group_requests()
        if self.draws("slow-link", 0.25):
            link = Link("127.0.0.2", self.random.randint(20, 100))
            for name in self.some(PUBLISHERS + CONSUMERS, 6):
                self.roles[name].link = link
        if "small-outbox" in self.features and self.draws("kept-outbox", 0.5):
            for role in self.roles.values():
                role.settings.pop("outbox.full", None)
        # A large event would exceed the limit by itself.
        if {"small-history", "mixed-sizes"} & {*self.features} == {"small-history"} and self.draws("byte-limit", 0.6):
            for role in self.roles.values():
                del role.settings["history.max.events"]
                role.settings["history.max.bytes"] = str(65536 * (12 if self.topology == "cluster" else 1))
        self.add_clock_steps(faults)
        if self.seed >= FIRST_OPERATIONS_SEED:
            self.add_operations(faults)
        # Their follow-ups would push all other events out of a small history.
        if "small-history" not in self.features and self.draws("chained", 0.5):
            self.add_chains(faults)
        if self.seed >= FIRST_OPERATIONS_SEED and "small-history" not in self.features and self.draws("slowdown", 0.4):
            self.add_slowdown(faults)

    def add_retries_and_late_group(self, faults: list[Fault]) -> None:
        for kind in "durable", "leader":
            if self.draws(f"{kind}-retries", 0.5):
                self.add_retries_in_place(kind)
        # A small history would lose most events before the group starts.
        if "small-history" not in self.features and self.draws("late-group", 0.6):
            self.add_late_group(faults)

    def sometimes_explicit(self, command: str) -> str:
        return self.explicit_form(command) if "explicit" in self.features and self.chance(0.5) else command

    def add_retries_in_place(self, kind: str) -> None:
        sub, delivery = f"{kind}-retrying", self.pick("loop", "workers key=all", "workers key=attr:k")
        command = (f"subscribe {sub} {self.shared_pattern()} 0 recover - {kind}={sub} "
                   f"retries={self.pick('2', 'forever', 'forever')} deliver={delivery}")
        for name in self.some(CONSUMERS, 2):
            self.roles[name].commands.append(self.sometimes_explicit(command))

    def add_late_group(self, faults: list[Fault]) -> None:
        """Its members start together, and one may fail while they copy the history."""
        pattern, names = self.shared_pattern(), self.some(CONSUMERS, 3)
        key = "attr:k" if pattern == PATTERN else "none"
        command = f"subscribe late {pattern} 2 none - group=late from=all deliver=workers key={key}"
        extras = [self.process_fault(*names)] if self.chance(0.5) else []
        fault = Fault("join", ",".join(names), self.seconds(0, 0.2), self.sometimes_explicit(command), extras=extras)
        faults.insert(self.random.randint(1, len(faults)), fault)

    def add_rare_type(self, faults: list[Fault]) -> None:
        """Each process of r2 reads the history again, and skips the blocks that earlier ones have summarized."""
        settings = {key: value for key, value in self.roles["c1"].settings.items() if key != "group.consumer"}
        self.roles["r1"] = Role(settings | {"publish.coalesce": self.pick("no", "yes")},
                                [f"flow event {COMMON} 100 20 0", f"flow event {RARE} 3000 1 0"])
        self.roles["r2"] = Role(dict(settings))
        self.subscribe(["r2"], "rare", self.pick(RARE, RARE_PATTERN), "from=all")
        self.subscribe(["r2"], "rare-durable", RARE, "durable=rare-durable")
        for fault in faults:  # What it summarizes on an old master must be rolled back too.
            if fault.target in TYPES and fault.kind not in ("idle", "maxclients"):
                fault.extras.append(Fault("kill", "r2"))
        faults += [Fault("kill", "r2"), Fault("restart", "r2")]

    def add_operations(self, faults: list[Fault]) -> None:
        def add(fault: Fault) -> None:
            faults.insert(self.random.randint(1, len(faults)), fault)

        if self.draws("maxclients", 0.3):
            add(Fault("maxclients", PAID, 4.5, self.pick("groups", "groups", "all")))
        if "ordered-group" in self.features and self.draws("changed-key", 0.3):
            for role in self.roles.values():
                role.commands = [each.replace("key=attr:k", "key=type") if each.startswith("subscribe ordered ")
                                 else each for each in role.commands]
            add(Fault("redeploy", seconds=self.seconds(0, 0.6), how="key"))
        members = subscribers(self.roles, "group")
        if len(members) > 1 and self.draws("changed-reclaim", 0.3):
            add(Fault("redeploy", self.pick(*members), 1, "reclaim"))
        if self.topology != "cluster" and self.draws("widened-leader", 0.25):
            leader = self.pick(*CONSUMERS)
            self.subscribe([leader], "widened", PAID, "leader=widened")
            add(Fault("redeploy", leader, self.seconds(0.3, 1), "pattern"))
        if members and self.draws("downtime", 0.35):
            for role in self.roles.values():  # The rules need the history, and the ids in it, to outlast the step.
                role.settings["history.ttl"] = "30d"
                if "publish.dedup" in role.settings:
                    role.settings["publish.dedup"] = "30d"
            how, days = self.pick("close", "kill"), self.random.choice((3, 10))
            add(Fault("downtime", seconds=0.7, how=how, step=days * 86400))

    def add_clock_steps(self, faults: list[Fault]) -> None:
        if self.draws("server-clock", 0.4):
            # Unlike the slow subscriptions, it keeps up until a burst overflows its backlog.
            self.subscribe(self.consumers(1), "steady", PAID, "durable=steady deliver=workers key=all size=8", 2)
            for step in self.random.sample((3, 60, -2, -60), 2):
                extras = [self.process_fault(*PUBLISHERS, *CONSUMERS, *CONSUMERS)] if self.chance(0.5) else []
                fault = Fault("server-clock", PAID, 2 if step < 0 else 0.5, extras=extras, step=step)
                faults.insert(self.random.randint(1, len(faults)), fault)
        if self.draws("process-clock", 0.4):
            for name in self.pick(*PUBLISHERS), self.pick(*CONSUMERS):
                fault = Fault("process-clock", name, step=self.random.choice((3, 60, -3, -60)))
                faults.insert(self.random.randint(1, len(faults)), fault)

    def add_roles(self) -> None:
        shared = {
            "redis.ping.interval": self.pick("300ms", "1s", "1s", "5s"),
            "lease.ttl": self.pick("1s", "1s", "2s", "3s"),
            "reconnect.backoff.max": self.pick("200ms", "1s"), "group.reclaim": "1500ms", "group.retry.delay": "40ms",
            "outbox.age": "10m", "workers": "24" if "crowd" in self.features else "10",
        }
        if "small-history" in self.features:
            shared["history.max.events"] = "720" if self.topology == "cluster" else "150"
        if "no-history" in self.features:
            shared["history.enabled"] = "no"
        for name in PUBLISHERS + CONSUMERS:
            self.roles[name] = role = Role(dict(shared))
            if self.chance(0.6):
                role.settings["group.consumer"] = name
            if self.topology != "single":
                role.settings["failover.window"] = self.pick("0", "3s", "3s", "3s", "20s", "20s", "20s")
        if "released" in self.features:
            for name in self.random.sample(sorted(self.roles), 2):
                self.roles[name].released_starts = self.random.choice((1, ALL_STARTS))

    def add_publisher(self, name: str) -> None:
        role = self.roles[name]
        if "outbox-file" in self.features and self.chance(0.7):
            role.settings.update({"outbox.file": f"{name}.outbox", "outbox.bytes": "16MiB", "outbox.sync": "none"})
        if "replicas" in self.features and self.chance(0.7):
            role.settings["publish.replicas"] = "1"
        if "small-outbox" in self.features and self.chance(0.6):
            policies = ["reject"] if "outbox.file" in role.settings else ["reject", "drop-oldest", "drop-newest"]
            role.settings.update({"outbox.events": "24", "outbox.full": self.pick(*policies)})
        burst = self.random.choice((1, 1, 3))
        if "coalescing" in self.features and self.chance(0.7):
            role.settings["publish.coalesce"], burst = "yes", 5
        elif "wire-formats" in self.features:
            role.settings.update(self.random.choice(WIRE_FORMATS))
        large_every = 25 if "mixed-sizes" in self.features else 0
        for event_type in PAID, SENT:
            period_ms = burst * self.random.randint(45, 90)
            role.commands.append(f"flow event {event_type} {period_ms} {burst} {large_every}")
        if "scheduled" in self.features and name != "p3":
            role.commands.append(f"flow scheduled {DUE} 150 1 0")
        if "requests" in self.features and name != "p1":
            role.commands.append(f"flow request {QUERY} {self.pick('20', '100')} 1 0")
        if self.chance(0.5):
            self.subscribe([name], "local", self.any_pattern(), f"deliver={self.pick('loop', 'inline', 'workers')}")
        if "replay" in self.features and self.chance(0.2):
            self.subscribe([name], "own", PAID, self.pick("from=all", f"durable=own-{name}"))

    def any_pattern(self) -> str:
        return self.pick(PAID, SENT, PATTERN)

    def shared_pattern(self) -> str:
        return self.pick(PAID, SENT) if self.topology == "cluster" else self.any_pattern()

    def consumers(self, *counts: int) -> list[str]:
        return self.random.sample(CONSUMERS, self.random.choice(counts))

    def subscribe(self, names: list[str], sub: str, pattern: str, options: str, delay_ms: int = 0,
                  action: str = "none", queue: str = "-") -> None:
        command = f"subscribe {sub} {pattern} {delay_ms} {action} {queue} {options}".strip()
        for name in names:
            self.roles[name].commands.append(command)

    def subscribe_slowly(self, names: list[str], sub: str, pattern: str, options: str, limits: str = "",
                         queues: bool = True) -> None:
        """One event at a time, a little slower than they are published."""
        delay_ms = self.random.randint(10, 18) * (1 if pattern == PATTERN else 2)
        limits = limits or f"size={self.pick('8', '20', '60')}"
        if queues and self.chance(0.3):
            self.subscribe(names, sub, pattern, options, delay_ms, queue=limits.replace(" ", ","))
        else:
            self.subscribe(names, sub, pattern, f"{options} deliver=workers key=all {limits}".strip(), delay_ms)

    def add_broadcast_subscriptions(self) -> None:
        for name in CONSUMERS:
            delivery = self.pick("loop", "inline", "workers", "workers key=attr:k")
            self.subscribe([name], "plain", self.any_pattern(), f"deliver={delivery}")
        self.subscribe(["c3"], "brief", PAID, "deliver=workers", 5)
        if "lagging" in self.features:
            for name in self.consumers(1, 2):
                self.subscribe_slowly([name], "lagging", self.any_pattern(), "")
        if "crowd" in self.features:
            names = self.consumers(1)
            for index in range(11):
                self.subscribe_slowly(names, f"crowd{index}", PAID, "", queues=False)
        if "dropping" in self.features:
            limits = f"size=10 full={self.pick('drop-oldest', 'drop-newest')}"
            self.subscribe_slowly(self.consumers(1), "dropping", self.any_pattern(), "", limits)
        if "replay" in self.features:
            self.subscribe(self.consumers(1, 2), "replay", self.any_pattern(), "from=all")
            self.subscribe_slowly(self.consumers(1), "slow-replay", self.any_pattern(), "from=now")
        if "relay" in self.features:
            self.subscribe(self.consumers(1), "relay", PAID, self.pick("deliver=loop", "deliver=workers"), 0, "relay")
        if "scheduled" in self.features:
            self.subscribe(self.consumers(2), "timer", DUE, "")
        if "requests" in self.features:
            self.subscribe(self.consumers(1, 2, 3), "responder", QUERY, "", 0, "reply")
        if "acl" in self.features and self.topology != "cluster":
            self.subscribe(self.consumers(1), "forbidden", FORBIDDEN_PATTERN, "")

    def add_shared_subscriptions(self) -> None:
        for kind in "durable", "leader":
            if kind in self.features:
                quick, slow = (f"{kind}-{self.random.randrange(100)}{speed}" for speed in ("q", "s"))
                self.subscribe(self.consumers(1, 1, 2), quick, self.shared_pattern(), f"{kind}={quick}")
                self.subscribe_slowly(self.consumers(1, 2), slow, self.shared_pattern(), f"{kind}={slow}",
                                      queues=kind == "durable")
        if "group" in self.features:
            pattern = self.pick(PAID, SENT)
            for name in self.consumers(1, 2, 3):
                if self.chance(0.3):
                    self.subscribe([name], "group", pattern, "group=group retries=3", 25, "flaky", "size=4")
                else:
                    self.subscribe([name], "group", pattern, "group=group retries=3 deliver=workers key=none size=3",
                                   90, "flaky")
        if "ordered-group" in self.features:
            self.subscribe(self.consumers(2, 3), "ordered", PATTERN,
                           "group=ordered retries=3 deliver=workers key=attr:k size=4", 35, "flaky")
        if "claim" in self.features:
            self.subscribe(self.consumers(2, 3), "claim", self.pick(PAID, SENT),
                           "claim=claim deliver=workers key=none", 8)

    def some(self, names: tuple[str, ...], most: int) -> list[str]:
        return self.random.sample(names, self.random.randint(1, most))

    def add_job_group(self, name: str, kind: str, event_type: str, options: str, action: str, delay_ms: int = 5,
                      operation: str = "") -> None:
        pattern, key = event_type, "none"
        if event_type in JOB_PATTERNS and self.topology != "cluster" and self.chance(0.4):
            pattern, key = JOB_PATTERNS[event_type], "attr:k"
        self.subscribe(self.some(CONSUMERS, 3), name, pattern,
                       f"group={name} deliver=workers key={key} {options}", delay_ms, action)
        publishers = self.some(PUBLISHERS, 2)
        for publisher in publishers:
            role = self.roles[publisher]
            burst = 4 if "publish.coalesce" in role.settings else 1
            role.commands.append(f"flow {kind} {event_type} {70 * len(publishers) * burst} {burst} 0")
        if operation:
            self.roles[self.some(PUBLISHERS, 1)[0]].commands.append(f"operate {operation} {pattern} {name}")

    def add_jobs(self) -> None:
        if "retries" in self.features:
            self.add_job_group("retrying", "event", RETRIED, "retries=2 size=4", "job")
        if "timeouts" in self.features:
            self.add_job_group("timed", "event", TIMED, "retries=1 size=4 timeout=600ms", "hang")
        if "pause" in self.features or "purge" in self.features:
            self.add_job_group("operated", "job", OPERATED, "retries=2 size=4", "job", 20,
                               "purge" if "purge" in self.features else "pause")
        if "limit" in self.features:
            self.add_job_group("limited", "job", LIMITED, "size=1", "none", 250, "limit")

    def add_group_requests(self) -> None:
        """A burst of urgent requests takes the members longer than its timeout, so some expire in the group."""
        for name in self.some(CONSUMERS, 2):
            self.subscribe([name], "quoting", QUOTE, "group=quoting deliver=workers key=none size=1", 25, "reply")
            if "explicit" in self.features and self.chance(0.7):
                self.roles[name].commands[-1] = self.explicit_form(self.roles[name].commands[-1])
        requester = self.roles[self.some(PUBLISHERS, 1)[0]]
        requester.commands += [f"flow request {QUOTE} 200 1 0", f"flow urgent {QUOTE} 700 5 0"]

    def add_chain_worker(self, name: str, link: Link | None) -> None:
        settings = {key: value for key, value in self.roles["c1"].settings.items() if key != "group.consumer"}
        if self.chance(0.6):
            settings["group.consumer"] = name
        if "outbox-file" in self.features and self.chance(0.3):
            settings.update({"outbox.file": f"{name}.outbox", "outbox.bytes": "16MiB", "outbox.sync": "none"})
        elif self.chance(0.5):
            settings["outbox.events"] = "128"
        if "replicas" in self.features and self.chance(0.7):
            settings["publish.replicas"] = "1"
        self.roles[name] = Role(settings, link=link)

    def add_stage(self, name: str, kind: str, event_type: str, action: str) -> None:
        sub = event_type.replace(".", "-")
        options, queue = f"{kind}={sub}" + " retries=10" * (kind == "group"), "-"
        if kind in ("group", "durable") and self.chance(0.3):
            queue = "size=20"
        elif self.chance(0.6):
            options += " deliver=workers" + " key=none" * (kind in ("group", "claim"))
        self.subscribe([name], sub, event_type, options, 0, action, queue)
        if "explicit" in self.features and self.chance(0.5):
            self.roles[name].commands[-1] = self.explicit_form(self.roles[name].commands[-1])

    def add_chains(self, faults: list[Fault]) -> None:
        """Only w1 has faults of its own, because a claim needs a process that outlives its holder."""
        link = None
        if self.chance(0.7):
            link = Link("127.0.0.3", self.random.randint(2, 20), self.random.randint(250, 500) * 1000)
        for name in "w1", "w2":
            self.add_chain_worker(name, link)
        source = self.roles[self.some(PUBLISHERS, 1)[0]]
        for kind, stages in CHAINS.items():
            source.commands.append(f"flow event {stages[0]} 800 4 0")
            actions = [*self.random.sample(("forward1", "forward3"), 2), "none"]
            for name in ("w1", "w2") if kind in ("group", "claim") or self.chance(0.3) else ("w1",):
                for event_type, action in zip(stages, actions):
                    self.add_stage(name, kind, event_type, action)
        for fault in faults:
            if fault.target in TYPES and fault.kind not in ("idle", "maxclients") and self.chance(0.3):
                fault.extras.append(self.process_fault("w1"))
        for how in "sending", "full":
            faults.insert(self.random.randint(1, len(faults)), Fault("crash", "w1", self.seconds(0, 0.6), how))

    def add_slowdown(self, faults: list[Fault]) -> None:
        """Roles of their own, because hung handlers would stop the other subscriptions of a role."""
        for name in SHARERS:
            settings = {key: value for key, value in self.roles["c1"].settings.items() if key != "group.consumer"}
            self.roles[name] = Role(settings | {"workers": "4"})
            options, queue = "deliver=workers", "-"
            if "explicit" in self.features and self.chance(0.5):
                options, queue = "ack=explicit concurrency=4", "none"
            self.subscribe([name], "sharing", SHARED, f"group=sharing retries=10 key=none {options}", 10, "share",
                           queue)
        self.roles[SHARERS[1]].commands.append(f"flow event {SHARED} 2000 1 0")
        how = self.pick("slow", "hang", "kill")
        faults.insert(self.random.randint(1, len(faults)), Fault("slowdown", seconds=12, how=how))

    def add_idempotent_publishers(self, faults: list[Fault]) -> None:
        """Roles of their own, because publish.dedup would apply to all events of a role."""
        for name in "i1", "i2":
            settings = {key: value for key, value in self.roles["c1"].settings.items() if key != "group.consumer"}
            settings["publish.dedup"] = "10m"
            if self.chance(0.5):
                settings.update({"outbox.file": f"{name}.outbox", "outbox.bytes": "1MiB", "outbox.sync": "none"})
            if "replicas" in self.features and self.chance(0.7):
                settings["publish.replicas"] = "1"
            self.roles[name] = Role(settings, [f"flow offer {OFFERED} {self.random.randint(60, 110)} 1 0"])
        self.subscribe(self.consumers(1), "once", OFFERED, "", 0, "count")
        for fault in faults:  # Only the faults of servers have extras.
            if fault.target in TYPES and fault.kind != "idle" and self.chance(0.3):
                fault.extras.append(Fault("kill", self.pick("i1", "i2")))

    def use_explicit_completion(self) -> None:
        """Replaces most handlers and queues, so that members of one group or name differ."""
        for role in self.roles.values():
            for index, command in enumerate(role.commands):
                if command.startswith("subscribe") and self.chance(0.7):
                    role.commands[index] = self.explicit_form(command)

    def explicit_form(self, command: str) -> str:
        """The same subscription, with the same order."""
        _, name, pattern, delay_ms, action, queue, *words = command.split()
        options = dict(word.split("=") for word in words + queue.split(",") if word != "-")
        if options.pop("deliver", "") == "workers" and (options.get("key") != "all" or self.chance(0.3)):
            options["concurrency"] = "10" if action == "hang" else self.pick("2", "4", "10")
        else:
            options["batch"] = self.pick("1", "4", "16")
        habits = ",".join(habit for habit in ("return", "cancel", "handoff") if self.chance(0.5)) or "none"
        return " ".join(["subscribe", name, pattern, delay_ms, action, habits, "ack=explicit",
                         *(f"{key}={value}" for key, value in options.items())])

    def process_fault(self, *names: str) -> Fault:
        kind = self.pick("kill", "restart", "stop")
        return Fault(kind, self.pick(*names), self.seconds(0.8, 2.5) if kind == "stop" else self.seconds(0, 0.6))

    def cut_connections(self, fault: Fault) -> None:
        """A proxy may leave the connections to the old master open."""
        if fault.how != "kill" and self.chance(0.75):
            fault.extras.append(Fault("cut-connections", how=self.pick("all", "publishers", "publishers")))

    def failover(self) -> Fault:
        fault = Fault("failover", self.pick(PAID, SENT), self.seconds(0.2, 1.6),
                      self.pick("kill", "kill", "stop", "planned"), self.seconds(0.5, 1.4) if self.chance(0.85) else 0)
        with_file = [name for name in PUBLISHERS if "outbox.file" in self.roles[name].settings]
        if with_file and self.chance(0.3):
            fault.extras.append(Fault("restore", self.pick(*with_file), 0.5))
        elif self.chance(0.6):
            fault.extras.append(self.process_fault(*PUBLISHERS, *with_file))
        if "leader" in self.features and self.chance(0.25):
            fault.extras.append(Fault("leader-change"))
        elif self.chance(0.5):
            fault.extras.append(self.process_fault(*CONSUMERS))
        if self.chance(0.6 if "replicas" in self.features else 0.1):
            fault.extras.append(Fault("no-replicas"))
        elif self.chance(0.2):
            fault.extras.append(Fault("idle"))
        if self.topology == "sentinel" and fault.how == "planned" and self.chance(0.4):
            fault.extras.append(Fault("linger"))
        if self.topology == "proxy":
            fault.how = self.pick("kill", "stop", "planned", "planned")
            self.cut_connections(fault)
        return fault

    def other_fault(self) -> Fault:
        kinds = ["process"] * 4 + ["maxmemory", "idle", "disconnect", "disconnect", "stop-server"] + {
            "single": ["kill-server", "kill-server", "restart-server", "restart-server", "process"],
            "sentinel": ["lag"],
            "proxy": ["lag", "switchover", "switchover", "switchover"],
            "cluster": ["lag", "move-slot", "move-slot", "move-slot", "move-slot", "switchover"],
        }["cluster" if self.topology == "unsharded" else self.topology]
        kind = self.pick(*kinds)
        if kind == "process":
            return self.process_fault(*PUBLISHERS, *CONSUMERS, *CONSUMERS)
        fault = Fault(kind, self.pick(PAID, SENT), self.seconds(0.3, 2.8 if kind in ("stop-server", "idle") else 1.2))
        if kind == "disconnect":
            fault.how = self.pick("normal", "pubsub", "scripts")
        if kind in ("move-slot", "switchover") and self.chance(0.5):  # Publishers reach the new master first.
            fault.extras.append(Fault("stop", self.pick(*CONSUMERS)))
        elif kind != "idle" and self.chance(0.5):
            fault.extras.append(self.process_fault(*PUBLISHERS, *CONSUMERS, *CONSUMERS))
        if self.topology == "proxy" and kind == "switchover":
            self.cut_connections(fault)
        return fault

    def faults(self) -> list[Fault]:
        count = 0 if self.topology == "single" else self.random.choice((1, 2, 2))
        faults = [self.failover() for _ in range(count)] + [self.other_fault()]
        while sum(0.6 + fault.seconds + fault.lag + (fault.kind == "failover") for fault in faults) < FAULT_SECONDS:
            faults.append(self.other_fault())
        self.random.shuffle(faults)
        faults.insert(self.random.randint(1, len(faults)), Fault("unsubscribe", "c3"))
        if self.chance(0.6 if "small-history" in self.features else 0.1):
            return [Fault("absent", self.pick(*CONSUMERS), 2.5)] + faults
        return [Fault("calm", seconds=self.seconds(0.5, 1.5))] + faults


def make_plan(seed: int) -> Plan:
    return Planner(seed).plan()
