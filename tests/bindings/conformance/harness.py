"""What scenarios work with: the Redis server, driver processes, and assertions that wait."""

import os
import signal
import subprocess
import threading
import time
from dataclasses import dataclass
from pathlib import Path
from typing import Callable, Dict, List, Optional, Sequence, Tuple, TypeVar

T = TypeVar("T")

DEADLINE = 40  # seconds for any one condition; only a failing scenario waits that long
VALGRIND_ERROR = 99  # the exit status of a driver with EVB_TEST_VALGRIND


class Failure(Exception):
    """A scenario's expectation was not met."""


def shorten(value: object) -> str:
    text = str(value)
    return text if len(text) <= 400 else f"{text[:300]} ... {text[-60:]} ({len(text)} characters)"


def expect(condition: object, message: str) -> None:
    if not condition:
        raise Failure(message)


def same(actual: T, expected: T, what: str) -> None:
    if actual != expected:
        raise Failure(f"{what}: expected {shorten(expected)}, got {shorten(actual)}")


def until(condition: Callable[[], object], what: str) -> None:
    deadline = time.monotonic() + DEADLINE
    while not condition():
        expect(time.monotonic() < deadline, f"timed out waiting for {what}")
        time.sleep(0.02)


def settle() -> None:
    """Gives a wrong action time to happen. On a slow machine this can hide a fault, but never fails a scenario."""
    time.sleep(0.2)


class Server:
    """A Redis server, or a program that stands in for one, on a Unix socket."""

    def __init__(self, folder: Path, program: str) -> None:
        self.socket = folder / "redis.sock"
        config = folder / "redis.conf"
        config.write_text(f'port 0\nunixsocket {self.socket}\nsave ""\ndir {folder}\n')
        environment = {**os.environ, "TMPDIR": str(folder)}
        self.process = subprocess.Popen([program, str(config)], stdout=subprocess.DEVNULL, env=environment)

    def wait(self) -> None:
        until(self.socket.exists, "redis-server")

    def call(self, *command: str) -> None:
        subprocess.run(["redis-cli", "-e", "-s", str(self.socket), *command], check=True, stdout=subprocess.DEVNULL)

    def stop(self) -> None:
        self.process.kill()
        self.process.wait()


@dataclass
class Call:
    """The start of a handler call."""

    id: str
    type: str
    attempt: int
    data: str
    attrs: List[str]

    def attr(self, name: str) -> str:
        """Returns an attribute's text, whatever its type, or ""."""
        fields = (field.partition("=") for field in self.attrs)
        return next((value for key, _, value in fields if key.rstrip(":") == f"@{name}"), "")


class Driver:
    """A running driver; README.md describes its commands."""

    def __init__(self, program: Path, arguments: Sequence[str], errors: Path, environment: Dict[str, str]) -> None:
        self.name = f"{program.parent.name}/{program.name}"
        self.errors = errors
        self.transcript: List[str] = []
        self._lines: Dict[Tuple[str, ...], List[List[str]]] = {}  # by keyword, and by subscription if it has one
        self._commands = 0
        self._ended = False
        self._changed = threading.Condition()
        with errors.open("wb") as stderr:
            self.process = subprocess.Popen(
                [str(program), *arguments],
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                stderr=stderr,
                env={**os.environ, **environment},
            )
        self._reader = threading.Thread(target=self._read, daemon=True)
        self._reader.start()

    def _read(self) -> None:
        assert self.process.stdout
        for raw in self.process.stdout:
            if not raw.endswith(b"\n"):
                break  # killed in the middle of a line
            line = raw[:-1].decode(errors="replace")
            fields = line.split("\t")
            with self._changed:
                self.transcript.append(f"< {shorten(line)}")
                if fields[0] in ("ok", "error"):
                    self._lines.setdefault(("answer",), []).append(fields)
                else:
                    size = 2 if fields[0] in ("start", "end", "left") else 1
                    self._lines.setdefault(tuple(fields[:size]), []).append(fields[size:])
                self._changed.notify_all()
        with self._changed:
            self._ended = True
            self._changed.notify_all()

    def wait_for(self, condition: Callable[[], object], what: str) -> None:
        """Waits for a condition on the driver's output."""
        with self._changed:
            self._changed.wait_for(lambda: condition() or self._ended, DEADLINE)
            expect(condition(), f"{self.name}: {'exited' if self._ended else 'timed out'} before {what}")

    def lines(self, *key: str, count: int = 0) -> List[List[str]]:
        """Returns the other fields of the lines that begin with `key`, once there are at least `count`."""
        self.wait_for(lambda: len(self._lines.get(key, ())) >= count, f"line {count} of '{' '.join(key)}'")
        return list(self._lines.get(key, ()))

    def calls(self, sub: str, count: int = 0) -> List[Call]:
        return [Call(f[0], f[1], int(f[2]), f[3], f[4:]) for f in self.lines("start", sub, count=count)]

    def started(self, sub: str, count: int = 0) -> List[str]:
        return [fields[0] for fields in self.lines("start", sub, count=count)]

    def finished(self, sub: str, count: int = 0) -> List[str]:
        return [fields[0] for fields in self.lines("end", sub, count=count)]

    def send(self, *command: object) -> int:
        """Sends a command without waiting. Returns its number for answer()."""
        assert self.process.stdin
        line = "\t".join(map(str, command))
        self.transcript.append(f"> {shorten(line)}")
        self.process.stdin.write(f"{line}\n".encode())
        self.process.stdin.flush()
        self._commands += 1
        return self._commands

    def answer(self, number: int) -> List[str]:
        return self.lines("answer", count=number)[number - 1]

    def do(self, *command: object) -> List[str]:
        """Runs a command that must succeed, and returns its results."""
        status, *results = self.answer(self.send(*command))
        expect(status == "ok", f"{self.name}: {command[0]} failed: {' '.join(results)}")
        return results

    def subscribe(self, sub: str, pattern: str, *options: str) -> None:
        self.do("subscribe", sub, pattern, *options)
        self.do("connected")

    def loop(self, sub: str, pattern: str, *options: str) -> None:
        self.do("loop", sub, pattern, *options)

    def wait_left(self, sub: str, loops: int = 1) -> None:
        self.lines("left", sub, count=loops)

    def publish(self, type: str, ids: Sequence[str], *fields: str) -> None:
        """Publishes an event without data for each id, and waits until Redis has them."""
        for id in ids:
            self.send("publish", type, "none", f"id={id}", *fields)
        self.do("flush")

    def stat(self, sub: str, name: str) -> int:
        return int(self.do("stat", sub, name)[0])

    def stderr(self) -> str:
        return self.errors.read_text(errors="replace")

    def terminate(self) -> None:
        """Starts a graceful shutdown."""
        self.process.send_signal(signal.SIGTERM)
        self.lines("closing", count=1)

    def wait_exit(self) -> None:
        self.wait_for(lambda: self._ended, "its exit")
        same(self.process.wait(DEADLINE), 0, f"{self.name}: exit status")

    def close(self) -> None:
        self.terminate()
        self.wait_exit()

    def kill(self) -> None:
        self.process.kill()
        self.process.wait()
        self._reader.join(DEADLINE)


class Run:
    """One scenario with one driver program, on a key prefix of its own."""

    def __init__(self, server: Server, folder: Path, program: Path, peer: Path) -> None:
        self.server = server
        self.folder = folder
        self.name = folder.name
        self.prefix = f"{self.name}:"
        self.drivers: List[Driver] = []
        self._program = program
        self._peer = peer

    def _start(self, program: Path, arguments: Sequence[str], environment: Dict[str, str]) -> Driver:
        defaults = (f"redis.path={self.server.socket}", f"key.prefix={self.prefix}", "redis.ping.timeout=60s",
                    "redis.connect.timeout=60s", "lease.ttl=60s", "group.retry.delay=10ms")
        settings = dict(argument.partition("=")[::2] for argument in (*defaults, *arguments))
        words = [f"{key}={value}" if value else key for key, value in settings.items() if value or key[0] == "@"]
        driver = Driver(program, words, self.folder / f"stderr{len(self.drivers)}", environment)
        self.drivers.append(driver)
        driver.lines("ready", count=1)
        return driver

    def subject(self, *arguments: str, environment: Optional[Dict[str, str]] = None) -> Driver:
        """Starts the driver under test. An argument "KEY=" removes one of the default settings."""
        return self._start(self._program, arguments, environment or {})

    def peer(self, *arguments: str) -> Driver:
        return self._start(self._peer, arguments, {})

    def operator(self) -> Driver:
        """Starts a peer that can administer groups, which the C++ driver cannot."""
        return self._start(self._peer.parents[1] / "python/driver", (), {})

    def finish(self) -> None:
        """Every driver that is still running must shut down cleanly."""
        for driver in self.drivers:
            if driver.process.returncode is None:
                driver.close()

    def report(self) -> str:
        lines = []
        for driver in self.drivers:
            lines.append(f"  -- {driver.name}")
            lines += [f"  {line}" for line in driver.transcript[-25:]]
            lines += [f"  ! {shorten(line)}" for line in driver.stderr().splitlines()[-12:]]
        return "\n".join(lines)


Scenario = Callable[[Run], None]
SCENARIOS: List[Tuple[str, Scenario]] = []


def scenario(capability: str) -> Callable[[Scenario], Scenario]:
    def register(function: Scenario) -> Scenario:
        SCENARIOS.append((capability, function))
        return function

    return register


def numbered(count: int, stem: str = "e") -> List[str]:
    return [f"{stem}{number}" for number in range(count)]
