"""Starts, commands and ends the processes of a run."""
from __future__ import annotations

import signal
import subprocess
from collections import Counter
from pathlib import Path

import clocks
from logs import Journal
from plan import Plan
from system import preloading, spawn, wait_for

ANSWER_SECONDS = 60


class Fleet:
    """Each role has at most one process at a time. The second process of role c1 is called c1.2."""

    def __init__(self, plan: Plan, journal: Journal, settings: dict[str, str], current: Path, released: Path) -> None:
        self.plan, self.journal, self.settings = plan, journal, settings
        self.programs = {"current": current, "released": released}
        self.children: dict[str, subprocess.Popen[bytes]] = {}
        self.starts: Counter[str] = Counter()
        self.flowing = False
        self.clocks = {role: clocks.Clock(journal.folder, role) for role in plan.roles
                       if any(fault.kind == "process-clock" and fault.target == role for fault in plan.faults)}

    def name(self, role: str) -> str:
        return f"{role}.{self.starts[role]}"

    def log(self, role: str) -> bytes:
        return (self.journal.folder / f"{self.name(role)}.log").read_bytes()

    def environment(self, role: str) -> dict[str, str]:
        planned = self.plan.roles[role]
        variables = {"CHAOS_DETOUR": planned.link.entrance} if planned.link else {}
        if planned.address:
            variables["CHAOS_SOURCE"] = planned.address
        libraries = ["chaos-detour.so"] if variables else []
        if role in self.clocks:
            return preloading(*libraries, clocks.LIBRARY) | variables | self.clocks[role].environment
        return preloading(*libraries) | variables

    def launch(self, role: str) -> None:
        planned, folder = self.plan.roles[role], self.journal.folder
        self.starts[role] += 1
        name = self.name(role)
        library = "released" if self.starts[role] <= planned.released_starts else "current"
        settings = {"bus.name": name, **self.settings, **planned.settings}
        self.journal.write("start", name, library)
        with open(folder / f"{name}.log", "ab") as log, open(folder / f"{name}.err", "ab") as errors:
            self.children[role] = spawn([str(self.programs[library]), *(f"{k}={v}" for k, v in settings.items())],
                                        folder, log, errors, self.environment(role))

    def start(self, role: str, commands: list[str] | None = None) -> None:
        self.launch(role)
        commands = self.plan.roles[role].commands if commands is None else commands
        self.send(role, *commands, "resume" if self.flowing else "pause")
        self.await_line(role, b" done resume\n" if self.flowing else b" done pause\n")

    def send(self, role: str, *commands: str) -> None:
        pipe = self.children[role].stdin
        assert pipe
        try:
            pipe.write("".join(f"{command}\n" for command in commands).encode())
        except BrokenPipeError:
            pass  # The exit status reports the crash.

    def await_line(self, role: str, *alternatives: bytes, count: int = 1) -> None:
        def arrived() -> bool:
            return self.children[role].poll() is not None or sum(map(self.log(role).count, alternatives)) >= count

        if not wait_for(arrived, ANSWER_SECONDS):
            self.journal.write("hung", self.name(role), "never logged", alternatives[0].decode().strip())

    def broadcast(self, command: str, *roles: str) -> None:
        """Returns when these processes, or all, have run the command."""
        line = f" done {command}\n".encode()
        before = {role: self.log(role).count(line) for role in roles or self.children}
        for role in before:
            self.send(role, command)
        for role, count in before.items():
            self.await_line(role, line, count=count + 1)

    def await_ticks(self, count: int) -> None:
        for role, before in [(role, self.log(role).count(b" tick ")) for role in self.children]:
            self.await_line(role, b" tick ", count=before + count)

    def set_flowing(self, flowing: bool) -> None:
        self.flowing = flowing
        for role in self.children:
            self.send(role, "resume" if flowing else "pause")

    def await_subscriptions(self, role: str) -> None:
        for command in self.plan.roles[role].commands:
            verb, name = command.split()[:2]
            if verb == "subscribe":
                self.await_line(role, f" confirmed {name}\n".encode(), f" refused {name}\n".encode())

    def suspend(self, role: str) -> None:
        self.journal.write("suspend", self.name(role))
        self.children[role].send_signal(signal.SIGSTOP)

    def resume(self, role: str) -> None:
        self.children[role].send_signal(signal.SIGCONT)
        self.journal.write("resume", self.name(role))

    def kill(self, role: str) -> None:
        child = self.children.pop(role)
        child.kill()
        status = child.wait()
        self.journal.write("exit", self.name(role), "killed" if status == -signal.SIGKILL else status)

    def has_exited(self, role: str) -> bool:
        return self.children[role].poll() is not None

    def await_exit(self, role: str) -> None:
        if wait_for(lambda: self.has_exited(role), ANSWER_SECONDS):
            self.journal.write("exit", self.name(role), self.children.pop(role).wait())
        else:
            self.journal.write("hung", self.name(role), "did not exit")
            self.kill(role)

    def close(self, *roles: str) -> None:
        for role in roles:
            self.send(role, "close")
        for role in roles:
            self.await_exit(role)
