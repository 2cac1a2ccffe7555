"""Cuts off a master's machine while clients run on both sides, and judges their logs. See README.md."""
from __future__ import annotations

import sys
import time
from collections import Counter
from collections.abc import Callable, Iterator
from operator import attrgetter
from pathlib import Path
from random import Random

from fleet import Fleet
from logs import ACKED, Journal, Run, read_run
from machines import MACHINES, Deployment, Network, documented_settings
from plan import Plan, Role
from seeds import PROGRAMS, SeededTest, main
from servers import HOST
from system import SetupError, wait_for

TOPOLOGIES = ("sentinel", "cluster", "unsharded")
SIDES = ("minority", "majority", "both")  # the machines that a client reaches during the partition
TYPES = ("order.placed", "order.sent", "order.paid")  # with sharding, one for each master
UNSHARDED_OWNER = 2  # the shard with the slot of {0}
BULK_EVENTS = 160  # 9 MB: more than a twelfth of the outbox, and less than a twelfth of the history
PATIENCE_SECONDS = 120  # more than a group needs to take over a job
ELECTION_SECONDS = 400  # after a split vote, Sentinels wait for twice their failover-timeout


def lost_events(run: Run) -> Iterator[str]:
    for sub in run.subs:
        if sub.kind == "leader" or sub.process.status:
            continue
        handled = {call.event for each in run.subs if each.options == sub.options for call in each.calls}
        lost = [event.id for event in run.events.values()
                if event.outcome == ACKED and sub.matches(event) and event not in handled]
        if lost:
            yield f"{sub} lacks {len(lost)} confirmed events: {' '.join(lost[:5])}"


def stalled_clients(run: Run, since: float, publishers: list[str], consumers: list[str]) -> Iterator[str]:
    events = [event for event in run.events.values() if event.at > since and event.outcome == ACKED]
    confirmed = {(event.publisher.role, event.type) for event in events}
    active = {call.sub for event in events if event.publisher.role in publishers for call in event.calls}
    for role in publishers:
        yield from (f"{role} has no confirmation for {name}" for name in TYPES if (role, name) not in confirmed)
    subs = [sub for sub in run.subs if sub.process.role in consumers and not sub.process.status]
    yield from (f"{sub} receives no new events" for sub in subs if sub.kind != "leader" and sub not in active)
    led = {sub.pattern for sub in subs if sub.kind == "leader" and sub in active}
    yield from (f"no leader receives {name}" for name in TYPES if name not in led)


def higher_tokens(run: Run) -> Iterator[str]:
    calls = [call for sub in run.subs if sub.kind == "leader" for call in sub.calls]
    last, highest = max(calls, key=attrgetter("begin")), max(calls, key=attrgetter("fence"))
    if highest.fence > last.fence:
        yield f"the last leader, {last.sub}, has the token {last.fence}, but {highest.sub} had {highest.fence}"


def failed_processes(run: Run) -> Iterator[str]:
    yield from (f"{process.name} {what}" for process, what in run.hangs)
    for process in run.processes.values():
        gave_up = process.role.startswith("brief") and process.errors.startswith("closing the bus")
        if process.status not in ("0", "killed") and not gave_up:
            yield f"{process.name} ended with status {process.status}: {process.errors}"


def topology_of(seed: int) -> str:
    return TOPOLOGIES[seed % len(TOPOLOGIES)]


class Scenario:
    def __init__(self, seed: int, library: str, folder: Path) -> None:
        self.random, self.topology, self.folder = Random(seed), topology_of(seed), folder
        self.network, self.deployment, self.journal = Network(), Deployment(folder), Journal(folder)
        self.settings = documented_settings("In every process")
        if self.topology == "cluster":
            self.settings |= documented_settings("With a sharded Cluster")
        program = PROGRAMS[library]
        self.fleet = Fleet(Plan(seed, self.topology, [], {}, []), self.journal, self.settings, program, program)
        self.victim = {"sentinel": 0, "cluster": self.random.randrange(3), "unsharded": UNSHARDED_OWNER}[self.topology]
        self.addresses = dict(zip(SIDES, [MACHINES[self.victim], MACHINES[self.victim - 1], HOST]))
        self.resets = self.random.random() < 0.2
        self.brief_count: Counter[str] = Counter()
        self.broken: list[str] = []

    def launch(self, kind: str, side: str, settings: dict[str, str], commands: list[str]) -> str:
        role = f"{kind}-{side}"
        hosts = ",".join(f"{server.host}:{server.port}" for server in self.random.sample(self.deployment.contacts, 3))
        connection = {"sentinel": {"sentinel.hosts": hosts}, "cluster": {"cluster.nodes": hosts},
                      "unsharded": {"cluster.nodes": hosts, "cluster.sharding": "no"}}[self.topology]
        self.fleet.plan.roles[role] = Role(connection | settings, commands, address=self.addresses[side])
        self.fleet.launch(role)
        self.fleet.send(role, *commands)
        return role

    def launch_publisher(self, kind: str, side: str, settings: dict[str, str], *commands: str) -> str:
        flows = [f"flow event {name} {self.random.randint(300, 700)} 1 0" for name in TYPES]
        return self.launch(kind, side, settings, [*flows, *commands])

    def launch_brief(self, side: str) -> str:
        self.brief_count[side] += 1
        settings = documented_settings("In short-lived programs")
        return self.launch_publisher(f"brief{self.brief_count[side]}", side, settings, "probe", "close")

    def start(self) -> None:
        if self.topology == "sentinel":
            self.deployment.start_sentinels()
        else:
            self.deployment.start_cluster()
        # The first consumer leads. Each side has its own groups, or a job run on the old master would hide its loss.
        for side in self.random.sample(SIDES, len(SIDES)):
            commands = [f"subscribe {kind}-{name} {name} 0 none - {kind}={value}" for name in TYPES
                        for kind, value in [("group", side), ("durable", f"{side}-{name}"), ("leader", "scheduler")]]
            self.fleet.await_subscriptions(self.launch("consumer", side, {}, commands))
        for side in SIDES:
            self.launch_publisher("busy", side, {}, "resume")
            # It sends as many heartbeats as it would in a partition of several minutes.
            self.launch_publisher("quiet", side, {"redis.ping.interval": "400ms"})
        # Once resumed, it sends one burst of large events to the master that is cut off.
        flow = f"flow event {TYPES[self.victim]} 3600000 {BULK_EVENTS} 1"
        self.fleet.await_line(self.launch("bulk", "minority", {}, [flow, "probe"]), b" report ")

    def expect(self, rule: str, violations: Callable[[Run], Iterator[str]], seconds: float = PATIENCE_SECONDS) -> None:
        """Waits until the rule holds. A run that has already failed waits less."""
        deadline, pause = time.monotonic() + (seconds / 4 if self.broken else seconds), 1.0
        while (found := list(violations(read_run(self.folder)))) and time.monotonic() < deadline:
            time.sleep(pause)
            pause = min(1.5 * pause, 15)  # Reading the logs is expensive.
        self.broken += [f"  {rule}: {violation}" for violation in found]

    def expect_progress(self, when: str, *sides: str) -> None:
        self.journal.write("expecting", "progress", when)
        since = time.monotonic()
        publishers, consumers = [], [f"consumer-{side}" for side in sides]
        for side in sides:
            self.fleet.send(f"quiet-{side}", "probe")
            publishers += [f"busy-{side}", f"quiet-{side}", self.launch_brief(side)]
        self.expect(f"progress {when}", lambda run: stalled_clients(run, since, publishers, consumers))

    def partition(self) -> None:
        time.sleep(self.random.uniform(0, 3))
        self.network.isolate(MACHINES[self.victim], self.resets)
        self.journal.write("isolated", MACHINES[self.victim], "resets" if self.resets else "drops")
        self.fleet.send("bulk-minority", "resume")
        # The cut outlasts the leases on the old master.
        end = time.monotonic() + int(self.settings["lease.ttl"].removesuffix("s")) + self.random.uniform(2, 8)
        for side in SIDES:
            self.fleet.send(f"quiet-{side}", "probe")
        for side in self.random.sample(SIDES * 2, 2 * len(SIDES)):
            self.launch_brief(side)
            time.sleep(self.random.uniform(0, 3))
        if not wait_for(lambda: self.deployment.has_failed_over(self.victim), ELECTION_SECONDS, interval=0.5):
            raise SetupError("the servers did not fail over")
        self.expect_progress("during the partition", "majority", "both")
        time.sleep(max(0, end - time.monotonic()))
        if self.random.random() < 0.5:  # A survivor would pass the old master's highest token on to the new one.
            self.fleet.kill("consumer-minority")
            self.fleet.start("consumer-minority")
        self.network.heal()
        self.journal.write("healed")

    def run(self) -> None:
        try:
            self.start()
            self.expect_progress("before the partition", *SIDES)
            if self.broken:
                return
            self.partition()
            self.expect_progress("after the partition", *SIDES)
            self.fleet.send("bulk-minority", "probe")  # Closing waits for this event, which follows the resent ones.
            self.fleet.close(*(role for role in self.fleet.children if not role.startswith("consumer")))
            self.expect("no loss", lost_events)
            self.expect("fencing", higher_tokens, seconds=0)
            self.fleet.close(*self.fleet.children)
            self.expect("clean exit", failed_processes, seconds=0)
        finally:
            for role in list(self.fleet.children):
                self.fleet.kill(role)
            self.deployment.stop()


def run_seed(seed: int, library: str, folder: Path) -> bool:
    title, began = f"seed {seed}, {topology_of(seed)}:", time.monotonic()
    try:
        scenario = Scenario(seed, library, folder)
        scenario.run()
    except (SetupError, OSError) as error:
        print("FAIL", title, "no verdict, because the test itself failed:", error)
        return False
    confirmed = [event for event in read_run(folder).events.values() if event.outcome == ACKED]
    print("FAIL" if scenario.broken else "ok  ", title, f"{len(confirmed)} confirmed events,",
          f"{sum(len(event.positions) > 1 for event in confirmed)} resent, {time.monotonic() - began:.0f} s")
    for line in scenario.broken:
        print(line)
    return not scenario.broken


if __name__ == "__main__":
    sys.exit(0 if main(SeededTest("check-partition", TOPOLOGIES, topology_of, run_seed)) else 1)
