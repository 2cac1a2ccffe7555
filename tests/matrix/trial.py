"""Runs one cell: starts Redis and the application, applies the circumstance, and waits for the last event."""
from __future__ import annotations

import signal
import subprocess
import time
from collections.abc import Callable
from pathlib import Path

from cells import Cell
from fleet import Fleet
from ledger import Ledger, Process
from link import start_link
from logs import Journal
from plan import Plan
from programs import FIRST, LAST, REDIS_ROOM, SINK, SOURCE, WAVES, Application
from servers import HOST, REPLICATION, Shard, Topology
from verdicts import Finding, Judge

# A process ticks ten times a second. The longest legitimate silence is a takeover after a kill, of about 6 seconds.
PATIENCE_TICKS = 150
OUTAGE_TICKS = 15
HEAD_START_TICKS = 20


class Stalled(Exception):
    """The application made no progress."""


class Patience:
    """Runs out when every process has ticked `limit` times without progress, or one far more often than that."""

    def __init__(self, limit: int) -> None:
        self.limit, self.progress = limit, -1
        self.since: dict[Process, int] = {}

    def is_over(self, progress: int, running: list[Process]) -> bool:
        if progress != self.progress:
            self.progress, self.since = progress, {}
        waited = [process.ticks - self.since.setdefault(process, process.ticks) for process in running]
        return not waited or min(waited) >= self.limit or max(waited) >= 4 * self.limit


class Trial:
    def __init__(self, cell: Cell, folder: Path, program: Path) -> None:
        self.cell, self.folder, self.application, self.ledger = cell, folder, Application(cell), Ledger()
        self.judge, self.journal = Judge(self.application, self.ledger), Journal(folder)
        self.topology = Topology(folder, "redis.username" in self.application.settings, False)
        self.roles = self.application.roles()
        self.workers = [role for role in self.roles if role not in (SOURCE, SINK)]
        self.fleet = Fleet(Plan(0, "single", [], self.roles, []), self.journal, {}, program, program)
        self.links: list[subprocess.Popen[bytes]] = []
        self.suspended: list[str] = []
        self.findings: list[Finding] = []

    def start_redis(self) -> None:
        settings = self.application.settings
        prefix = settings.get("key.prefix", "evbus:")
        names = ["events:*", "inbox:*", *(f"events:{stage.name}.*" for stage in self.application.stages.values())]
        channels = " ".join(f"&{prefix}{name}" for name in names)
        persistence = ["appendonly yes", "appendfsync no"] * (self.cell.circumstance == "restart")
        self.redis = self.topology.add_server(*REPLICATION, *persistence, permissions=channels)
        if "publish.replicas" in settings:
            replica = self.topology.add_server(*REPLICATION, f"replicaof {HOST} {self.redis.port}")
            Shard(self.redis, replica).await_replication()
        for name, role in self.roles.items():
            port = self.topology.ports.take()
            role.settings = {key: value.format(file=f"{name}.outbox", port=port) for key, value in settings.items()}
            role.settings |= {"redis.host": HOST, "redis.port": str(self.redis.port)}
            if role.link:
                self.links.append(start_link(self.folder, role.link, [self.redis.port]))

    def process(self, role: str) -> Process:
        return self.ledger.process(self.fleet.name(role))

    def reap(self, role: str, killed: bool = False) -> None:
        process, child = self.process(role), self.fleet.children[role]
        if killed:
            self.fleet.kill(role)
        else:
            self.fleet.await_exit(role)
        self.ledger.read(self.folder, process.name)
        process.status = "killed" if killed and child.returncode == -signal.SIGKILL else str(child.returncode)
        process.errors = (self.folder / f"{process.name}.err").read_text(errors="replace")

    def update(self) -> None:
        for role in list(self.fleet.children):
            self.ledger.read(self.folder, self.fleet.name(role))
            if self.fleet.has_exited(role):
                self.reap(role)
                if self.process(role).status != "0":
                    raise Stalled()

    def wait(self, condition: Callable[[], object], ticks: int = PATIENCE_TICKS, interval: float = 0.05) -> bool:
        """Returns False after that many ticks without progress."""
        patience, size, progress = Patience(ticks), -1, 0
        while True:
            self.update()
            if condition():
                return True
            before, size = size, sum(self.ledger.offsets.values())
            progress = progress if size == before else self.ledger.progress()
            if patience.is_over(progress, [self.process(r) for r in self.fleet.children if r not in self.suspended]):
                return False
            time.sleep(interval)

    def require(self, what: str, condition: Callable[[], object]) -> None:
        if not self.wait(condition):
            self.findings.append(("stalled", f"no progress while waiting for {what}"))
            raise Stalled()

    def pass_ticks(self, count: int) -> None:
        sink = self.process(SINK)
        until = sink.ticks + count
        self.require("ticks", lambda: sink.ticks >= until)

    def start(self, *roles: str) -> None:
        for role in roles:
            self.fleet.launch(role)
            self.fleet.send(role, *self.roles[role].commands)

    def subscriptions(self, role: str) -> set[str]:
        return {command.split()[1] for command in self.roles[role].commands if command.startswith("subscribe ")}

    def await_subscriptions(self, *roles: str) -> None:
        for role in roles:
            names = self.subscriptions(role)
            self.require(f"the subscriptions of {role}", lambda: names <= self.process(role).confirmed.keys())

    def close(self, *roles: str) -> None:
        for role in roles:
            self.fleet.send(role, "close")
        self.require(f"{' and '.join(roles)} to close", lambda: not self.fleet.children.keys() & roles)

    def send_wave(self, number: int) -> None:
        """A one-shot publisher is a new process each time, which closes without waiting for a connection."""
        wave = self.application.wave(number)
        command = f"send {FIRST} {wave.start} {len(wave)}"
        if self.cell.program == "one-shot":
            self.require("the publisher to end", lambda: SOURCE not in self.fleet.children)
            self.start(SOURCE)
            self.fleet.send(SOURCE, command, "close")
        else:
            self.fleet.send(SOURCE, command)
        self.require("the publisher", lambda: (FIRST, str(wave[-1])) in self.ledger.copies)

    def start_redis_last(self) -> None:
        """The least favourable order: the publisher connects before the workers."""
        self.require("the subscribe calls", lambda: all(
            self.fleet.log(role).count(b" done subscribe\n") == len(self.subscriptions(role))
            for role in (SINK, *self.workers)))
        self.send_wave(0)
        self.suspended = self.workers
        for role in self.suspended:
            self.fleet.suspend(role)
        self.redis.start()
        source = self.process(SOURCE)
        self.wait(lambda: source.status or (source.connections and not source.outbox), HEAD_START_TICKS)
        for role in self.suspended:
            self.fleet.resume(role)
        self.suspended = []
        self.await_subscriptions(SINK, *self.workers)
        self.send_wave(1)

    def start_workers_last(self) -> None:
        """Redis stores the first wave before any group exists."""
        source = self.process(SOURCE)
        ticks = source.ticks + 1  # The next tick may have counted the outbox before the wave.
        self.require("the first wave to be stored",
                     lambda: source.status or (source.ticks > ticks and source.connections and not source.outbox))
        for role in reversed(self.workers):  # A stage's output may be larger than the history.
            self.start(role)
            self.await_subscriptions(role)

    def interrupt(self) -> None:
        """Strikes while the first wave is being handled, and sends the second one meanwhile."""
        circumstance = self.cell.circumstance
        self.wait(lambda: self.ledger.calls, HEAD_START_TICKS, 0.01)
        self.journal.write("begin", circumstance)
        if circumstance == "restart":
            self.redis.end(signal.SIGTERM)
            self.send_wave(1)
            self.pass_ticks(OUTAGE_TICKS)
            self.redis.start()
        elif circumstance == "redis-full":
            self.redis.configure("maxmemory", 1)
            self.send_wave(1)
            self.pass_ticks(OUTAGE_TICKS)
            self.redis.configure("maxmemory", 0)
        else:
            for role in (role for role in ("a", "b") if role in self.roles):
                if circumstance == "kill":
                    self.reap(role, killed=True)
                else:
                    self.close(role)
                if role == "a":
                    self.send_wave(1)
                self.start(role)
            self.await_subscriptions(*self.workers)
        self.journal.write("end", circumstance)

    def sweep(self) -> None:
        """Asks Redis whether it still has an event whose cancellation has completed."""
        cancelled = [event for event, result in self.ledger.cancellations.items() if result >= 0]
        self.fleet.send(SINK, *(f"sweep {LAST} {event}" for event in cancelled))
        self.require("the list of scheduled events",
                     lambda: sum(result >= 0 for result in self.ledger.swept.values()) == len(cancelled))

    def exercise(self) -> None:
        circumstance = self.cell.circumstance
        if circumstance == "redis-last":
            self.redis.end()
        late = self.cell.settings == "late-group" and circumstance != "redis-last"
        self.start(SINK, *self.workers * (not late), *[SOURCE] * (self.cell.program != "one-shot"))
        if circumstance == "redis-last":
            self.start_redis_last()
        else:
            self.await_subscriptions(SINK, *self.workers * (not late))
            if circumstance == "redis-fills":
                self.redis.configure("maxmemory", int(self.redis.info("memory")["used_memory"]) + REDIS_ROOM)
            if circumstance == "long-input":
                self.fleet.send(SINK, f"long {FIRST}")
            self.send_wave(0)
            if late:
                self.start_workers_last()
            if circumstance == "long-input":
                self.require("the long call", lambda: any(b" held\n" in self.fleet.log(r) for r in self.workers))
            if circumstance in ("restart", "redis-full", "deploy", "kill"):
                self.interrupt()
            else:
                self.send_wave(1)
        self.send_wave(WAVES - 1)
        self.wait(self.judge.is_finished, interval=0.2)
        self.findings += self.judge.completion()
        if circumstance == "long-input":
            for role in self.workers:
                self.fleet.send(role, "hurry")
        if not self.judge.waiting():
            self.close(*(role for role in self.fleet.children if role != SINK))
            self.sweep()
            self.close(SINK)

    def run(self) -> list[Finding]:
        try:
            self.start_redis()
            self.exercise()
        except Stalled:
            pass
        finally:
            for role in list(self.fleet.children):
                self.reap(role, killed=True)
            self.topology.stop()
            for link in self.links:
                link.kill()
                link.wait()
            for path in self.folder.glob("*.outbox"):
                path.unlink()
        for name in self.ledger.processes:
            self.ledger.read(self.folder, name)
        return self.findings + list(self.judge.guarantees())
