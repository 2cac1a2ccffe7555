"""Injects the faults of a plan. Each fault is repaired before the next begins; its extras overlap with it."""
from __future__ import annotations

import re
import signal
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager

from fleet import Fleet
from history import History
from logs import CONFLICT_WARNINGS
from newcomers import Newcomers
from plan import CONSUMERS, PAID, PATTERN, SHARED, SHARERS, Fault
from proxy import Proxy
from rules_honesty import warning_ticks
from rules_jobs import RECOVERY_SECONDS
from servers import HOST, Cluster, Replicated, Server, Shard, slot_of
from system import wait_for

PROCESS_FAULTS = ("kill", "restart", "stop")
CRASH_FOLLOW_UPS = 40
BACKLOG_SECONDS = 0.9  # longer than the time between a chain's bursts, or between checkpoints
LISTENER_MS = {"well": 0, "slow": 20, "stuck": 600000}
LINGER_SECONDS = 2.6  # longer than a bus may stay with an old master


class Injector:
    def __init__(self, fleet: Fleet, history: History) -> None:
        self.fleet, self.history = fleet, history
        self.topology, self.journal = history.topology, history.journal
        self.newcomers = Newcomers(fleet)

    def sleep(self, seconds: float) -> None:
        deadline = time.monotonic() + seconds
        while (left := deadline - time.monotonic()) > 0:
            time.sleep(min(left, 0.25))
            if "small-history" in self.fleet.plan.features:
                self.history.record_trimming()

    def inject(self, fault: Fault) -> None:
        self.journal.write("fault", fault)
        if fault.kind == "absent":  # Its subscriptions have seen only an empty history.
            self.fleet.close(fault.target)
        self.fleet.set_flowing(fault.kind != "idle")
        if fault.kind in PROCESS_FAULTS:
            with self.process_fault(fault):
                self.sleep(fault.seconds if fault.kind == "stop" else 0)
        elif fault.kind == "crash":
            self.crash(fault)
        elif fault.kind == "process-clock":
            self.fleet.clocks[fault.target].step(fault.step)
        elif fault.kind == "slowdown":
            self.slow_down(fault)
        elif fault.kind == "flood":
            self.flood(fault)
        elif fault.kind == "listener":
            self.hinder_listener(fault)
        elif fault.kind == "join":
            self.join(fault)
        elif fault.kind == "failing":
            self.fail_handlers(fault)
        elif fault.kind == "downtime":
            self.downtime(fault)
        elif fault.kind == "redeploy":
            changes: dict[str, Callable[[Fault], None]] = {
                "key": self.change_key, "reclaim": self.change_reclaim, "pattern": self.widen_leader}
            changes[fault.how](fault)
        elif fault.kind == "unsubscribe":
            self.fleet.send(fault.target, "unsubscribe brief")
            return
        elif fault.kind in ("calm", "idle", "absent"):
            self.sleep(fault.seconds)
            if fault.kind == "absent":
                self.fleet.start(fault.target)
            return
        else:
            self.server_fault(fault)
        self.sleep(0.5 + sum(extra.seconds for extra in fault.extras if extra.kind == "calm"))

    @contextmanager
    def process_fault(self, fault: Fault) -> Iterator[None]:
        """A stopped process resumes after the block. Others are replaced before it if they end in time."""
        role = fault.target
        if fault.kind == "stop":
            self.fleet.suspend(role)
            yield
            self.fleet.resume(role)
            return
        if fault.kind == "kill":
            self.fleet.kill(role)
        else:
            self.fleet.send(role, "close")
            if not wait_for(lambda: self.fleet.has_exited(role), 0.6):  # It may be waiting for Redis.
                yield
                self.fleet.await_exit(role)
                self.fleet.start(role)
                return
            self.fleet.await_exit(role)
        self.sleep(fault.seconds)
        self.fleet.start(role)
        yield

    def await_follow_ups(self, role: str) -> None:
        """Returns in the middle of a burst, unless the worker has no work for three seconds."""
        before = self.fleet.log(role).count(b" follows ")
        wait_for(lambda: self.fleet.log(role).count(b" follows ") >= before + CRASH_FOLLOW_UPS, 3, 0.01)

    @contextmanager
    def backlog_in_full_redis(self, role: str) -> Iterator[None]:
        """The worker finds inputs in a Redis that accepts their acknowledgements but no ordinary events."""
        self.journal.write("outage")
        self.fleet.suspend(role)
        self.sleep(BACKLOG_SECONDS)
        for shard in self.topology.shards:
            shard.master.configure("maxmemory", 1)
        self.fleet.resume(role)
        yield
        for shard in self.topology.shards:
            shard.master.configure("maxmemory", 0)
        self.journal.write("repaired")

    def crash(self, fault: Fault) -> None:
        """Kills a worker whose follow-ups are in its outbox."""
        role = fault.target
        if fault.how == "full":
            with self.backlog_in_full_redis(role):
                self.sleep(BACKLOG_SECONDS)
                self.fleet.kill(role)
        else:
            self.await_follow_ups(role)
            self.fleet.kill(role)
        self.sleep(fault.seconds)
        self.fleet.start(role)

    def slow_down(self, fault: Fault) -> None:
        """One member prefetches part of a burst that it cannot handle. The other must take it."""
        victim, peer = SHARERS
        self.sleep(RECOVERY_SECONDS)
        self.fleet.send(victim, f"slow {3000 if fault.how == 'slow' else 600000}")
        self.fleet.send(peer, "slow 600")
        for _ in range(4):
            self.fleet.send(peer, f"burst {SHARED}")
        if fault.how == "kill":
            self.sleep(0.15)  # before it returns its jobs
            self.fleet.kill(victim)
        self.sleep(fault.seconds)
        if fault.how == "kill":
            self.fleet.start(victim)
        for role in SHARERS:
            self.fleet.send(role, "slow 0")

    def flood(self, fault: Fault) -> None:
        """Returns when the last publish call has."""
        before = self.fleet.log(fault.target).count(b" done flood\n")
        self.fleet.send(fault.target, f"flood {fault.how}")
        self.fleet.await_line(fault.target, b" done flood\n", count=before + 1)

    def hinder_listener(self, fault: Fault) -> None:
        self.fleet.send(fault.target, f"slow {LISTENER_MS[fault.how]}")
        for extra in fault.extras:
            if extra.kind == "flood":
                self.flood(extra)
        self.sleep(fault.seconds)
        for extra in fault.extras:
            if extra.kind != "flood":
                self.server_fault(extra)
        self.fleet.send(fault.target, "slow 0")

    def join(self, fault: Fault) -> None:
        """Running processes add a subscription, which their successors have too."""
        roles = fault.target.split(",")
        for role in roles:
            self.fleet.plan.roles[role].commands.append(fault.how)
            self.fleet.send(role, fault.how)
        self.sleep(fault.seconds)
        for extra in fault.extras:
            self.inject(extra)

    def fail_handlers(self, fault: Fault) -> None:
        """A process that is replaced meanwhile has a successor whose handlers work."""
        self.fleet.broadcast("fail")
        self.sleep(fault.seconds)
        for extra in fault.extras:
            self.inject(extra)
        self.fleet.broadcast("recover")

    def downtime(self, fault: Fault) -> None:
        """The consumers stop first and start last, so jobs wait, and publishers find the groups without members."""
        def stop(roles: list[str]) -> None:
            for role in roles:
                if fault.how == "kill":
                    self.fleet.kill(role)
                else:
                    self.fleet.close(role)

        others = [role for role in self.fleet.children if role not in CONSUMERS]
        self.journal.write("outage")
        stop(list(CONSUMERS))
        self.sleep(fault.seconds)
        stop(others)
        if "defaults" in self.fleet.plan.features:  # The step outlasts history.ttl.
            self.history.record_all()
            self.journal.write("archive")
        self.step_clock(fault.step)
        self.topology.await_agreement()
        for role in others:
            self.fleet.start(role)
        self.sleep(fault.seconds)  # The publishers trim the history.
        for role in CONSUMERS:
            self.fleet.start(role)
        self.journal.write("repaired")

    def redeploy(self, role: str, seconds: float, sub: str = "", old: str = "", new: str = "") -> None:
        """Restarts a role, and replaces a word of one of its subscriptions."""
        planned = self.fleet.plan.roles[role]
        planned.commands = [command.replace(old, new) if command.startswith(f"subscribe {sub} ") else command
                            for command in planned.commands]
        self.fleet.close(role)
        self.sleep(seconds)
        self.fleet.start(role)
        self.fleet.await_subscriptions(role)

    def await_warning(self, option: str) -> None:
        """Gives up when conflicts-are-reported can judge the silence."""
        for _ in range(warning_ticks(self.fleet.plan.roles["c1"].settings) // 5 + 4):
            if any(re.search(CONFLICT_WARNINGS[option].encode(), self.fleet.log(role)) for role in CONSUMERS):
                return
            self.fleet.await_ticks(5)
            self.sleep(0.01)

    def change_key(self, fault: Fault) -> None:
        """A rolling deploy, which pauses after the first member."""
        for index, role in enumerate(self.fleet.plan.subscribers("ordered")):
            self.redeploy(role, fault.seconds, "ordered", "key=type", "key=attr:k")
            if index == 0:
                self.await_warning("key")

    def change_reclaim(self, fault: Fault) -> None:
        """The deploy of one member is reverted."""
        settings = self.fleet.plan.roles[fault.target].settings
        usual, settings["group.reclaim"] = settings["group.reclaim"], "300ms"
        self.redeploy(fault.target, 0)
        self.await_warning("group.reclaim")
        self.sleep(fault.seconds)
        settings["group.reclaim"] = usual
        self.redeploy(fault.target, 0)

    def widen_leader(self, fault: Fault) -> None:
        self.redeploy(fault.target, fault.seconds, "widened", PAID, PATTERN)

    def step_clock(self, seconds: int) -> None:
        assert self.topology.clock
        self.journal.write("stepping")
        self.topology.clock.step(seconds)
        self.journal.write("stepped", seconds)

    def server_fault(self, fault: Fault) -> None:
        shard = self.topology.shard_of(self.topology.partition_of(fault.target))
        with ExitStack() as overlapping:
            def begin_extras() -> None:
                for extra in fault.extras:
                    if extra.kind in PROCESS_FAULTS:
                        overlapping.enter_context(self.process_fault(extra))
                    elif extra.kind == "flood":
                        self.flood(extra)
                    elif extra.kind == "listener":
                        self.hinder_listener(extra)

            self.journal.write("outage")
            actions = {"failover": self.failover, "maxmemory": self.maxmemory, "disconnect": self.disconnect,
                       "stop-server": self.stop_server, "kill-server": self.restart_server, "lag": self.lag,
                       "restart-server": self.restart_server, "move-slot": self.move_slot,
                       "switchover": self.switchover, "server-clock": self.step_servers, "maxclients": self.maxclients,
                       "lose-data": self.lose_data}
            with actions[fault.kind](fault, shard):
                begin_extras()
            for extra in fault.extras:
                if extra.kind == "newcomers":
                    self.newcomers.come_back(holder_survives=extra.how == "stop")
            self.topology.await_agreement()
            self.journal.write("repaired")
            if any(extra.kind == "stop" for extra in fault.extras):
                self.sleep(0.7)  # The other processes reconnect first.

    def admit_newcomers(self, fault: Fault) -> None:
        if any(extra.kind == "newcomers" for extra in fault.extras):
            self.newcomers.arrive()

    # Each of the following yields at the moment for the faults of processes.

    @contextmanager
    def maxmemory(self, fault: Fault, shard: Shard) -> Iterator[None]:
        shard.master.configure("maxmemory", 1)
        self.sleep(fault.seconds)
        yield
        shard.master.configure("maxmemory", 0)

    @contextmanager
    def maxclients(self, fault: Fault, shard: Shard) -> Iterator[None]:
        """All masters cut the connections for groups, or all connections of the buses."""
        command = "xreadgroup" if fault.how == "groups" else ""
        with ExitStack() as refusals:
            for each in self.topology.shards:
                refusals.enter_context(each.master.refusing_clients(command))
            self.journal.write("refusing")
            self.sleep(fault.seconds)
            yield
            self.journal.write("accepting")

    @contextmanager
    def step_servers(self, fault: Fault, shard: Shard) -> Iterator[None]:
        """A burst follows before the buses know. A step back lasts until the clock has caught up or is corrected."""
        def step(seconds: int) -> None:
            self.step_clock(seconds)
            self.fleet.send("p1", f"burst {fault.target}")

        step(fault.step)
        yield
        self.sleep(fault.seconds)
        if fault.step + fault.seconds < 0:
            step(-fault.step)

    @contextmanager
    def disconnect(self, fault: Fault, shard: Shard) -> Iterator[None]:
        """Twice, so that the second time may hit a recovery. Redis can also forget its scripts."""
        command = ("SCRIPT", "FLUSH") if fault.how == "scripts" else ("CLIENT", "KILL", "TYPE", fault.how)
        shard.master.call(*command)
        yield
        self.sleep(fault.seconds / 4)
        shard.master.call(*command)

    @contextmanager
    def stop_server(self, fault: Fault, shard: Shard) -> Iterator[None]:
        shard.master.suspend()
        self.sleep(fault.seconds)
        yield
        shard.master.resume()

    @contextmanager
    def restart_server(self, fault: Fault, shard: Shard) -> Iterator[None]:
        shard.master.end(signal.SIGKILL if fault.kind == "kill-server" else signal.SIGTERM)
        self.sleep(fault.seconds)
        yield
        shard.master.start()

    @contextmanager
    def lose_data(self, fault: Fault, shard: Shard) -> Iterator[None]:
        """The journal describes it as a failover to a replica that has the snapshot, or nothing."""
        server, kept = shard.master, "0-0"
        self.journal.write("cut", fault.how)
        if fault.how == "snapshot":
            with server.pausing_writes():
                kept = self.history.newest(server, "0")
                server.call("SAVE")
        self.admit_newcomers(fault)
        self.sleep(fault.lag)
        self.history.record_trimming()
        self.journal.write("kept", "0", kept)
        self.history.record_entries("unreplicated", server, "0", kept)
        server.end()
        self.journal.write("silent")
        self.sleep(fault.seconds)
        yield
        self.journal.write("replacing")
        server.start_without_log(keeps_snapshot=fault.how == "snapshot")
        self.journal.write("replaced", "kill")

    @contextmanager
    def lag(self, fault: Fault, shard: Shard) -> Iterator[None]:
        shard.cut_replication()
        self.sleep(fault.seconds)
        yield
        shard.allow_replication()

    @contextmanager
    def switchover(self, fault: Fault, shard: Shard) -> Iterator[None]:
        yield
        self.topology.switch_over(shard)
        self.cut_connections(fault, shard.master)
        shard.master, shard.replica = shard.replica, shard.master

    def cut_connections(self, fault: Fault, old: Server) -> None:
        for extra in fault.extras:
            if extra.kind == "cut-connections":
                assert isinstance(self.topology, Proxy)
                self.topology.cut_connections(old, extra.how)

    @contextmanager
    def move_slot(self, fault: Fault, source: Shard) -> Iterator[None]:
        cluster = self.topology
        assert isinstance(cluster, Cluster)
        partition = cluster.partition_of(fault.target)
        slot, target = slot_of(partition), cluster.shards[cluster.shards.index(source) - 1]
        yield
        target.master.call("CLUSTER", "SETSLOT", slot, "IMPORTING", cluster.ids[source.master])
        source.master.call("CLUSTER", "SETSLOT", slot, "MIGRATING", cluster.ids[target.master])
        count = 2  # The slot stays split for a while.
        while keys := source.master.call("CLUSTER", "GETKEYSINSLOT", slot, count):
            source.master.call("MIGRATE", HOST, target.master.port, "", 0, 20000, "KEYS", *keys)
            time.sleep(fault.seconds / 2 if count == 2 else 0)
            count = 1000
        for shard in [target, source] + cluster.shards:
            shard.master.call("CLUSTER", "SETSLOT", slot, "NODE", cluster.ids[target.master])
        cluster.owners[partition] = target

    @contextmanager
    def failover(self, fault: Fault, shard: Shard) -> Iterator[None]:
        old, extras = shard.master, {extra.kind: extra for extra in fault.extras}
        restored = extras.get("restore")
        if restored:  # A publisher dies with a backlog in its file, and its successor sends that during the lag.
            old.configure("min-replicas-to-write", 9)
            self.sleep(restored.seconds)
            self.fleet.kill(restored.target)
        shard.await_replication()
        self.journal.write("cut")
        shard.cut_replication()
        kept = {partition: self.history.newest(shard.replica, partition)
                for partition in self.history.partitions_on(shard)}
        if restored:
            old.configure("min-replicas-to-write", 0)
            self.fleet.start(restored.target)
        if "leader-change" in extras:
            self.change_leader()
        self.admit_newcomers(fault)
        self.sleep(fault.lag * 0.7)
        yield
        self.sleep(fault.lag * 0.3)
        if "idle" in extras:
            self.fleet.set_flowing(False)
        if restored:  # Its backlog gets no reports, so only the next step can show that the old master had it.
            role = restored.target
            wait_for(lambda: b" report " in self.fleet.log(role), 5)
        for partition, position in kept.items():
            self.journal.write("kept", partition, position)
            self.history.record_entries("unreplicated", old, partition, position)
        if "no-replicas" in extras:  # As after min-replicas-max-lag. The master fails right after a refusal.
            self.await_refusal(shard)
        self.replace_master(fault, shard, kept)

    def change_leader(self) -> None:
        """A leader is stopped until it is replaced, and learns of its successor, which then dies."""
        def gains() -> dict[str, int]:
            return {role: self.fleet.log(role).count(b'"change":"gained"') for role in CONSUMERS}

        before = gains()
        leader = max(before, key=before.__getitem__)
        self.fleet.suspend(leader)
        wait_for(lambda: gains() != before, 3.5, 0.1)
        successors = [role for role, count in gains().items() if count > before[role]]
        self.fleet.resume(leader)
        self.sleep(0.4)
        for role in successors[:1]:
            self.fleet.kill(role)
            self.fleet.start(role)

    def await_refusal(self, shard: Shard) -> None:
        def refusals() -> str:
            return shard.master.info("errorstats").get("errorstat_NOREPLICAS", "")

        shard.master.configure("min-replicas-to-write", 1)
        self.sleep(0.3)
        before = refusals()
        wait_for(lambda: refusals() != before, 1, 0.01)

    def replace_master(self, fault: Fault, shard: Shard, kept: dict[str, str]) -> None:
        old = shard.master
        if fault.how != "planned":
            if fault.how == "kill":
                old.end()
            else:
                old.suspend()
            self.journal.write("silent")
            self.sleep(fault.seconds)
        self.journal.write("replacing")
        self.topology.promote(shard)
        if not isinstance(self.topology, Proxy):  # which announces nothing
            self.journal.write("promoted")
        shard.allow_replication()
        shard.master, shard.replica = shard.replica, old
        if fault.how != "kill":
            old.resume()
            self.cut_connections(fault, old)
            if isinstance(self.topology, Replicated):
                linger = any(extra.kind == "linger" for extra in fault.extras)
                self.sleep(LINGER_SECONDS if linger else fault.seconds / 2)
                self.history.record_old_master(old, "0", kept["0"])
            else:
                self.journal.write("unobserved")
        self.topology.rejoin(shard)
        old.configure("min-replicas-to-write", 0)
        self.journal.write("replaced", fault.how)
