"""Three machines in a private network, whose servers have the manual's settings and fail over by themselves."""
from __future__ import annotations

import itertools
import os
import re
import subprocess
from pathlib import Path

from servers import Server
from system import LIBC, SetupError, require

MANUAL = Path(__file__).resolve().parents[2] / "man/evbus_scaling.7.md"
MACHINES = ["127.0.1.1", "127.0.1.2", "127.0.1.3"]
CLONE_NEWUSER, CLONE_NEWNET = 0x10000000, 0x40000000
SLOT_RANGES = [(0, 5460), (5461, 10922), (10923, 16383)]


def documented(introduction: str) -> list[str]:
    """The lines of the code block in "Network partitions" whose introduction begins with these words."""
    section = MANUAL.read_text().partition("### Network partitions\n")[2].partition("\n#")[0]
    block = re.search(rf"^{introduction}.*?```\w+\n(.*?)```", section, re.M | re.S)
    if not block:
        raise SetupError(f'"Network partitions" in {MANUAL} has no code block after "{introduction}"')
    return block[1].splitlines()


def documented_settings(introduction: str) -> dict[str, str]:
    return dict(line.replace(" ", "").split("=") for line in documented(introduction))


class Network:
    """Moves this process into a new network namespace, so its ports and firewall rules affect nobody else."""

    def __init__(self) -> None:
        files = {"setgroups": "deny", "uid_map": f"0 {os.geteuid()} 1", "gid_map": f"0 {os.getegid()} 1"}
        if LIBC.unshare(CLONE_NEWUSER | CLONE_NEWNET) != 0:
            raise SetupError("cannot create a network namespace: use a system on which `unshare -rn true` works")
        for name, text in files.items():
            Path("/proc/self", name).write_text(text)
        self.run("ip", "link", "set", "lo", "up")

    def run(self, *command: str) -> None:
        if subprocess.call(["env", f"PATH={os.environ['PATH']}:/usr/sbin:/sbin", *command]) != 0:
            raise SetupError(f"{command[0]} failed: the test needs iproute2 and nftables (make deps-all)")

    def isolate(self, machine: str, resets: bool) -> None:
        """Addresses outside MACHINES, including the test's own, still reach every machine."""
        others = ", ".join(other for other in MACHINES if other != machine)
        action = "tcp flags & rst == 0 reject with tcp reset" if resets else "drop"
        self.run("nft", f"""table ip cut {{ chain input {{
            type filter hook input priority 0
            ip saddr {machine} ip daddr {{ {others} }} {action}
            ip daddr {machine} ip saddr {{ {others} }} {action}
        }}; }}""")

    def heal(self) -> None:
        self.run("nft", "delete table ip cut")


class Deployment:
    """Each shard has a server on every machine. Machine N has the master of shard N."""

    def __init__(self, folder: Path) -> None:
        self.folder, self.ports = folder, itertools.count(7000)
        self.servers: list[Server] = []
        self.shards: list[list[Server]] = []  # the initial master, then its replicas
        self.contacts: list[Server] = []  # for sentinel.hosts or cluster.nodes

    def add(self, machine: str, config: list[str], *arguments: str) -> Server:
        lines = [f"bind-source-addr {machine}", "protected-mode no", *config]
        self.servers.append(Server(self.folder, next(self.ports), lines, *arguments, host=machine))
        return self.servers[-1]

    def add_shard(self, machines: list[str], *config: str) -> list[Server]:
        lines = ['save ""', "repl-diskless-sync-delay 0", *documented("On every master and replica"), *config]
        self.shards.append([self.add(machine, [*lines, f"cluster-announce-ip {machine}"]) for machine in machines])
        return self.shards[-1]

    def await_replicas(self) -> None:
        for master, *_ in self.shards:
            require("two replicas", lambda: master.call("INFO", "replication").count("state=online") == 2)

    def start_sentinels(self) -> None:
        master, *replicas = self.add_shard(MACHINES)
        for replica in replicas:
            replica.call("REPLICAOF", master.host, master.port)
        self.await_replicas()
        config = [f"sentinel monitor mymaster {master.host} {master.port} 2", *documented("On every Sentinel")]
        self.contacts = [self.add(machine, config, "--sentinel") for machine in MACHINES]
        for sentinel in self.contacts:
            require("the Sentinels to meet", lambda: "slaves=2,sentinels=3" in sentinel.call("INFO", "sentinel"))

    def start_cluster(self) -> None:
        config = ["cluster-enabled yes", *documented("On every node of a Cluster")]
        for index, slots in enumerate(SLOT_RANGES):
            master, *_ = self.add_shard(MACHINES[index:] + MACHINES[:index], *config)
            master.call("CLUSTER", "ADDSLOTSRANGE", *slots)
            self.contacts.append(master)
        for epoch, server in enumerate(self.servers, 1):
            server.call("CLUSTER", "SET-CONFIG-EPOCH", epoch)
        for server, other in itertools.combinations(self.servers, 2):
            server.call("CLUSTER", "MEET", other.host, other.port)
        for master, *replicas in self.shards:
            for replica in replicas:
                require("a replica", lambda: replica.call("CLUSTER", "REPLICATE", master.call("CLUSTER", "MYID")))
        self.await_replicas()
        for server in self.servers:
            require("the nodes to agree", lambda: server.call("CLUSTER", "NODES").count("slave") == 6)
            require("the Cluster", lambda: "state:ok" in server.call("CLUSTER", "INFO"))

    def has_failed_over(self, shard: int) -> bool:
        """Whether a former replica is a master that accepts writes."""
        states = [replica.call("INFO", "replication") for replica in self.shards[shard][1:]]
        return any("role:master" in state and "state=online" in state for state in states)

    def stop(self) -> None:
        for server in self.servers:
            server.end()
