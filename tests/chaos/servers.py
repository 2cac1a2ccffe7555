"""Redis servers and their topologies. Only the test starts failovers, so a busy machine causes none."""
from __future__ import annotations

import binascii
import re
import signal
import socket
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import IO, Any

import clocks
from plan import JOB_PATTERNS, PATTERN, RARE_PATTERN
from system import Ports, preloading, require, spawn, wait_for

HOST = "127.0.0.1"
PARTITION_TAGS = "0 654 10 36 193 634 737 522 102 440 408 496".split()  # evbus_protocol(7)
ACL_MANUAL = Path(__file__).resolve().parents[2] / "man/evbus_acl.7.md"
REPLICATION = ["user replica on >replica +@all ~* &*", "masteruser replica", "masterauth replica",
               "repl-diskless-sync no", "repl-ping-replica-period 1",
               "repl-timeout 100000000"]  # A clock step must not disconnect the replica, or FAILOVER never ends.


class ReplyError(OSError):
    """An error reply from Redis."""


def documented_acl(beginning: str) -> str:
    """The rules in the code block of evbus_acl(7) that begins with these words."""
    blocks = (" ".join(block.split()) for block in re.findall(r"```text\n(.*?)```", ACL_MANUAL.read_text(), re.S))
    return next(block for block in blocks if block.startswith(beginning)).removeprefix("ACL SETUSER ")


def read_reply(stream: IO[bytes]) -> Any:
    line = stream.readline()
    kind, text = line[:1], line[1:-2].decode()
    if kind in (b"-", b""):
        raise ReplyError(text or "connection closed")
    if kind == b"+":
        return text
    if kind == b":":
        return int(text)
    if text == "-1":
        return None
    if kind == b"$":
        return stream.read(int(text) + 2)[:-2].decode(errors="replace")
    return [read_reply(stream) for _ in range(int(text))]


class Server:
    def __init__(self, folder: Path, port: int, config: list[str], *arguments: str,
                 clock: clocks.Clock | None = None, host: str = HOST) -> None:
        self.host = host
        self.environment = preloading(clocks.LIBRARY) | clock.environment if clock else {}
        self.folder, self.port, self.config, self.arguments = folder / f"redis-{port}", port, config, arguments
        self.folder.mkdir()
        self.start()

    def start(self, *more_config: str) -> None:
        lines = [f"port {self.port}", f"bind {self.host}", *self.config, *more_config]
        (self.folder / "redis.conf").write_text("\n".join(lines) + "\n")
        with open(self.folder / "output", "ab") as output:
            self.child = spawn(["redis-server", "./redis.conf", *self.arguments], self.folder, output, output,
                               self.environment)
        self.responsive = True
        require(f"the server in {self.folder}", lambda: self.call("PING"))

    def start_without_log(self, keeps_snapshot: bool) -> None:
        """Ignores the append-only file, and then writes a new one, so that later restarts lose nothing."""
        if not keeps_snapshot:
            (self.folder / "dump.rdb").unlink(missing_ok=True)
        self.start("appendonly no")
        self.configure("appendonly", "yes")
        require("the append-only file", lambda: all(
            self.info("persistence")[f"aof_rewrite_{state}"] == "0" for state in ("scheduled", "in_progress")))

    @contextmanager
    def connect(self) -> Iterator[Callable[..., Any]]:
        """Yields a function that runs commands on one connection."""
        def call(*words: object) -> Any:
            request = f"*{len(words)}\r\n" + "".join(f"${len(str(word).encode())}\r\n{word}\r\n" for word in words)
            connection.sendall(request.encode())
            return read_reply(stream)

        with socket.create_connection((self.host, self.port), 20) as connection, connection.makefile("rb") as stream:
            yield call

    def call(self, *words: object, readonly: bool = False) -> Any:
        with self.connect() as call:
            if readonly and "cluster-enabled yes" in self.config:
                call("READONLY")
            return call(*words)

    @contextmanager
    def refusing_clients(self, command: str) -> Iterator[None]:
        """Refuses new connections, and cuts those of the buses whose last command begins with this text."""
        with self.connect() as call:
            limit = call("CONFIG", "GET", "maxclients")[1]
            call("CONFIG", "SET", "maxclients", 1)
            self.responsive = False
            for client in re.findall(rf"^id=(\d+) .* name=\w+\.\d+ .* cmd={command}", call("CLIENT", "LIST"), re.M):
                call("CLIENT", "KILL", "ID", client)
            yield
            call("CONFIG", "SET", "maxclients", limit)
            self.responsive = True

    @contextmanager
    def pausing_writes(self) -> Iterator[None]:
        self.call("CLIENT", "PAUSE", 60000, "WRITE")
        yield
        self.call("CLIENT", "UNPAUSE")

    def info(self, section: str) -> dict[str, str]:
        return dict(line.split(":", 1) for line in self.call("INFO", section).splitlines() if ":" in line)

    def configure(self, name: str, value: object) -> None:
        self.call("CONFIG", "SET", name, value)

    def end(self, how: signal.Signals = signal.SIGKILL) -> None:
        self.responsive = False
        self.child.send_signal(how)
        self.child.wait(60)

    def suspend(self) -> None:
        self.responsive = False
        self.child.send_signal(signal.SIGSTOP)

    def resume(self) -> None:
        """A server that was suspended in a script replies BUSY until that has ended."""
        self.child.send_signal(signal.SIGCONT)
        require(f"the server in {self.folder}", lambda: self.call("PING"))
        self.responsive = True

    def disconnect_clients(self) -> None:
        for kind in "normal", "pubsub":
            self.call("CLIENT", "KILL", "TYPE", kind)


class Shard:
    """A master and its replica, if it has one."""

    def __init__(self, *servers: Server) -> None:
        self.master, self.replica = servers[0], servers[-1]

    def await_replication(self) -> None:
        def linked() -> bool:
            info = self.replica.info("replication")
            return info.get("master_link_status") == "up" and info["master_port"] == str(self.master.port)

        # A master sends 16 KiB of its snapshot in each turn of its loop, and resent events make those turns long.
        require("the replication link", linked, 240)
        offset = int(self.master.info("replication")["master_repl_offset"])
        require("the replica", lambda: int(self.replica.info("replication")["slave_repl_offset"]) >= offset)

    def cut_replication(self) -> None:
        """From now on the replica receives nothing, because it cannot log in again."""
        self.await_replication()
        self.replica.configure("masterauth", "wrong")
        self.replica.call("CLIENT", "KILL", "TYPE", "master")

    def allow_replication(self) -> None:
        self.replica.configure("masterauth", "replica")


class Topology:
    """One server with an append-only file. The other topologies extend it."""

    def __init__(self, folder: Path, acl: bool, clock_steps: bool) -> None:
        # All data servers share it. A Sentinel keeps the real one, because a step stops its failovers for 30 s.
        self.clock = clocks.Clock(folder, "servers") if clock_steps else None
        self.folder, self.acl, self.ports = folder, acl, Ports()
        self.servers: list[Server] = []
        self.shards: list[Shard] = []
        self.settings = {"redis.username": "app", "redis.password": "secret"} if acl else {}

    def add_server(self, *config: str, permissions: str = "") -> Server:
        channels = " ".join(f"&evbus:events:{pattern}" for pattern in (PATTERN, RARE_PATTERN, *JOB_PATTERNS.values()))
        user = documented_acl("ACL SETUSER app on >secret resetkeys") + f" {channels} {permissions}"
        lines = ['save ""', *config] + [f"user {user}"] * self.acl
        self.servers.append(Server(self.folder, self.ports.take(), lines, clock=self.clock))
        return self.servers[-1]

    def start(self) -> None:
        self.shards = [Shard(self.add_server("appendonly yes", "appendfsync no"))]
        self.settings.update({"redis.host": HOST, "redis.port": str(self.servers[0].port)})

    def stop(self) -> None:
        for server in self.servers:
            server.end()

    def client_ports(self) -> list[int]:
        return [server.port for server in self.servers]

    def count_commands(self) -> int:
        return sum(int(shard.master.info("stats")["total_commands_processed"]) for shard in self.shards)

    def partition_of(self, event_type: str) -> str:
        return "0"

    def shard_of(self, partition: str) -> Shard:
        return self.shards[0]

    def promote(self, shard: Shard) -> None:
        """Makes the replica the master, whatever it lacks."""
        raise NotImplementedError

    def switch_over(self, shard: Shard) -> None:
        """A coordinated failover, which loses nothing."""
        raise NotImplementedError

    def rejoin(self, shard: Shard) -> None:
        """Makes the old master, which may be dead, a replica."""
        raise NotImplementedError

    def await_agreement(self) -> None:
        """Waits until all servers know their roles and each other's."""


class Replicated(Topology):
    """A master and one replica. After a failover, the old master accepts events until it is demoted."""

    def add_pair(self) -> tuple[Server, Server]:
        master, replica = (self.add_server(*REPLICATION) for _ in range(2))
        replica.call("REPLICAOF", HOST, master.port)
        self.shards = [Shard(master, replica)]
        return master, replica

    def demote(self, shard: Shard) -> None:
        shard.replica.call("REPLICAOF", HOST, shard.master.port)

    def rejoin(self, shard: Shard) -> None:
        if shard.replica.child.poll() is None:
            self.demote(shard)
        else:
            (shard.replica.folder / "dump.rdb").unlink(missing_ok=True)
            shard.replica.start(f"replicaof {HOST} {shard.master.port}")

    def await_agreement(self) -> None:
        self.shards[0].await_replication()


class Sentinel(Replicated):
    def start(self) -> None:
        master, replica = self.add_pair()
        config = [f"sentinel monitor mymaster {HOST} {master.port} 1",
                  "sentinel down-after-milliseconds mymaster 600000",
                  f"sentinel known-replica mymaster {HOST} {replica.port}"]
        if self.acl:
            config.append("user " + documented_acl("ACL SETUSER app on >secret resetchannels &+switch-master"))
            self.settings.update({"sentinel.username": "app", "sentinel.password": "secret"})
        self.sentinel = Server(self.folder, self.ports.take(), config, "--sentinel")
        self.servers.append(self.sentinel)
        self.settings["sentinel.hosts"] = f"{HOST}:{self.sentinel.port}"
        self.await_agreement()

    def promote(self, shard: Shard) -> None:
        require("SENTINEL FAILOVER", lambda: self.sentinel.call("SENTINEL", "FAILOVER", "mymaster"))
        require("the Sentinel to name the new master", lambda: self.sentinel.call(
            "SENTINEL", "GET-MASTER-ADDR-BY-NAME", "mymaster") == [HOST, str(shard.replica.port)])

    def demote(self, shard: Shard) -> None:
        super().demote(shard)
        shard.replica.disconnect_clients()


def slot_of(partition: str) -> int:
    return binascii.crc_hqx(partition.encode(), 0) % 16384


class Cluster(Topology):
    MODE = {"cluster.patterns": "yes"}

    def start(self) -> None:
        permissions = documented_acl("+cluster|slots")
        for _ in range(6):
            bus_port = self.ports.take()
            self.add_server(*REPLICATION, "cluster-enabled yes", f"cluster-port {bus_port}",
                            "cluster-node-timeout 2000", "cluster-replica-no-failover yes",
                            "cluster-allow-replica-migration no", "cluster-require-full-coverage no",
                            permissions=permissions)
        self.ids = {server: server.call("CLUSTER", "MYID") for server in self.servers}
        self.shards = [Shard(*self.servers[index::3]) for index in range(3)]
        self.owners = {tag: self.shards[slot_of(tag) * 3 // 16384] for tag in PARTITION_TAGS}
        for index, shard in enumerate(self.shards):
            shard.master.call("CLUSTER", "ADDSLOTSRANGE", -(-index * 16384 // 3), -(-(index + 1) * 16384 // 3) - 1)
        for index, server in enumerate(self.servers):
            server.call("CLUSTER", "SET-CONFIG-EPOCH", index + 1)
        for index, server in enumerate(self.servers):
            for other in self.servers[:index]:
                server.call("CLUSTER", "MEET", HOST, other.port, other.port - 1)
        for shard in self.shards:
            require("CLUSTER REPLICATE", lambda: shard.replica.call("CLUSTER", "REPLICATE", self.ids[shard.master]))
        self.settings["cluster.nodes"] = ",".join(f"{HOST}:{server.port}" for server in self.servers)
        self.settings.update(self.MODE)
        self.await_agreement()
        require("the Cluster", lambda: all("state:ok" in server.call("CLUSTER", "INFO") for server in self.servers))

    def partition_of(self, event_type: str) -> str:
        return PARTITION_TAGS[binascii.crc_hqx(event_type.encode(), 0) % len(PARTITION_TAGS)]

    def shard_of(self, partition: str) -> Shard:
        return self.owners[partition]

    def promote(self, shard: Shard) -> None:
        shard.replica.call("CLUSTER", "FAILOVER", "TAKEOVER")

    def switch_over(self, shard: Shard) -> None:
        def promoted() -> bool:
            if shard.replica.call("ROLE")[0] != "master":
                shard.replica.call("CLUSTER", "FAILOVER")
            return wait_for(lambda: shard.replica.call("ROLE")[0] == "master", 7)

        require("CLUSTER FAILOVER", promoted)

    def rejoin(self, shard: Shard) -> None:
        if shard.replica.child.poll() is not None:
            (shard.replica.folder / "dump.rdb").unlink(missing_ok=True)
            shard.replica.start()
        require("the old master to step down", lambda: shard.replica.call("ROLE")[0] == "slave")

    def await_agreement(self) -> None:
        def view(server: Server) -> tuple[object, ...]:
            owners = sorted((first, last, master[1]) for first, last, master, *_ in server.call("CLUSTER", "SLOTS"))
            return server.call("CLUSTER", "NODES").count("slave"), re.findall(
                r"current_epoch:\d+", server.call("CLUSTER", "INFO")), owners

        def agreed() -> bool:
            views = [view(server) for server in self.servers]
            return views[0][0] == len(self.shards) and all(other == views[0] for other in views)

        for shard in self.shards:
            shard.await_replication()
        require("the nodes to agree", agreed)


class Unsharded(Cluster):
    MODE = {"cluster.sharding": "no"}

    def partition_of(self, event_type: str) -> str:
        return "0"
