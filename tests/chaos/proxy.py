"""A master and its replica behind the one address of an HAProxy, which only the test switches."""
from __future__ import annotations

import os
import re
import shutil
import socket
import subprocess

from servers import HOST, Replicated, Server, Shard
from system import SetupError, require, spawn

CONFIG = """global
  nbthread 1
  maxconn 200
  stats socket ipv4@{host}:{admin} level admin
listen redis
  mode tcp
  bind {host}:{port}
  timeout connect 5s
  timeout client 1h
  timeout server 1h
  retries 0
  server {master} {host}:{master}
  server {replica} {host}:{replica} disabled
"""


class Proxy(Replicated):
    child: subprocess.Popen[bytes] | None = None

    def start(self) -> None:
        program = shutil.which("haproxy", path=os.environ["PATH"] + ":/usr/sbin")
        if not program:
            raise SetupError('HAProxy is not installed: run "make deps-all"')
        master, replica = self.add_pair()
        self.port, self.admin = self.ports.take(), self.ports.take()
        (self.folder / "haproxy.cfg").write_text(
            CONFIG.format(host=HOST, port=self.port, admin=self.admin, master=master.port, replica=replica.port))
        with open(self.folder / "haproxy.output", "ab") as output:
            self.child = spawn([program, "-db", "-f", "haproxy.cfg"], self.folder, output, output)
        require("HAProxy", lambda: self.ask("show info"))
        self.settings.update({"redis.host": HOST, "redis.port": str(self.port)})
        self.await_agreement()

    def stop(self) -> None:
        super().stop()
        if self.child:
            self.child.kill()
            self.child.wait()

    def client_ports(self) -> list[int]:
        return [self.port]

    def ask(self, command: str) -> str:
        with socket.create_connection((HOST, self.admin), 20) as connection, connection.makefile() as stream:
            connection.sendall(f"{command}\n".encode())
            return stream.read().strip()

    def order(self, command: str) -> None:
        if error := self.ask(command):
            raise SetupError(f"HAProxy refused {command}: {error}")

    def lead_to_replica(self, shard: Shard) -> None:
        self.order(f"disable server redis/{shard.master.port}; enable server redis/{shard.replica.port}")

    def cut_connections(self, old: Server, which: str) -> None:
        """If only the publishers move, the old master later relays their events to the other processes."""
        if which == "all":
            self.order(f"shutdown sessions server redis/{old.port}")
            return
        for client in re.findall(r"^id=(\d+) .* name=p\d\.", old.call("CLIENT", "LIST"), re.M):
            old.call("CLIENT", "KILL", "ID", client)

    def promote(self, shard: Shard) -> None:
        shard.replica.call("REPLICAOF", "NO", "ONE")
        self.lead_to_replica(shard)

    def switch_over(self, shard: Shard) -> None:
        shard.await_replication()
        require("FAILOVER", lambda: shard.master.call("FAILOVER"))
        require("the new master", lambda: shard.replica.call("ROLE")[0] == "master")
        self.lead_to_replica(shard)
