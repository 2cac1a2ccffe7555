"""Child processes, ports and deadlines."""
from __future__ import annotations

import ctypes
import os
import signal
import socket
import subprocess
import time
from collections.abc import Callable
from pathlib import Path
from typing import IO

BUILD = Path(os.environ.get("B", "build")).resolve()
RELEASE_TABLE = Path(__file__).resolve().parents[1] / "compat/released/releases.txt"
RELEASE = RELEASE_TABLE.read_text().splitlines()[-1].split()[0]  # the newest
PR_SET_PDEATHSIG = 1
PORTS_PER_RUN, PORT_BLOCKS = 12, 40
LIBC = ctypes.CDLL(None)


class SetupError(Exception):
    """The test could not do what it planned, so there is no verdict on the library."""


def preloading(*libraries: str) -> dict[str, str]:
    """The environment for that. The address sanitizer would insist on being loaded first."""
    return {"LD_PRELOAD": " ".join(str(BUILD / library) for library in libraries),
            "ASAN_OPTIONS": os.environ.get("ASAN_OPTIONS", "") + ":verify_asan_link_order=0"} if libraries else {}


def spawn(command: list[str], folder: Path, stdout: IO[bytes], stderr: IO[bytes],
          environment: dict[str, str] | None = None) -> subprocess.Popen[bytes]:
    """Starts a child that the kernel kills when this process ends, however it ends."""
    parent = os.getpid()

    def die_with_parent() -> None:
        LIBC.prctl(PR_SET_PDEATHSIG, int(signal.SIGKILL))
        if os.getppid() != parent:
            os._exit(1)

    return subprocess.Popen(command, cwd=folder, stdin=subprocess.PIPE, stdout=stdout, stderr=stderr, bufsize=0,
                            preexec_fn=die_with_parent, start_new_session=True, env=os.environ | (environment or {}))


def wait_for(condition: Callable[[], object], seconds: float = 60, interval: float = 0.03) -> bool:
    """A condition that raises OSError, as a server that is not ready does, counts as false."""
    deadline = time.monotonic() + seconds
    while True:
        try:
            if condition():
                return True
        except OSError:
            pass
        if time.monotonic() > deadline:
            return False
        time.sleep(interval)


def require(what: str, condition: Callable[[], object], seconds: float = 60) -> None:
    if not wait_for(condition, seconds):
        raise SetupError(f"timed out waiting for {what}")


class Ports:
    """Reserves a block of ports against all other runs on this machine, until this process ends."""

    def __init__(self) -> None:
        base = int(os.environ.get("PORT_BASE", "14000"))
        for first in range(base, base + PORT_BLOCKS * PORTS_PER_RUN, PORTS_PER_RUN):
            self.lock = socket.socket(socket.AF_UNIX)
            self.free = list(range(first, first + PORTS_PER_RUN))
            try:
                self.lock.bind(f"\0evbus-chaos-{first}")
                for port in self.free:
                    socket.create_server(("127.0.0.1", port)).close()
                return
            except OSError:
                self.lock.close()
        raise SetupError(f"no free block of ports from {base} on: lower JOBS or set PORT_BASE")

    def take(self) -> int:
        return self.free.pop(0)
