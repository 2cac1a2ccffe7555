"""What the tests share: a redis-server of their own, conditions to wait for, and programs that run apart."""

import os
import subprocess
import sys
import tempfile
import time
import unittest
from pathlib import Path
from typing import Any, Callable, TypeVar

import evbus

ROOT = Path(__file__).parents[3]
T = TypeVar("T")


def until(condition: Callable[[], T], seconds: float = 10.0) -> T:
    """Wait until condition() is true, and return what it returns."""
    end = time.monotonic() + seconds
    while True:
        value = condition()
        if value:
            return value
        if time.monotonic() > end:
            raise AssertionError(f"not within {seconds} s")
        time.sleep(0.01)


class Redis:
    def __init__(self) -> None:
        self.folder = tempfile.TemporaryDirectory()
        self.socket = self.folder.name + "/redis"
        self.url = "unix://" + self.socket
        self.start()

    def start(self) -> None:
        options = ["--port", "0", "--unixsocket", self.socket, "--dir", self.folder.name, "--appendonly", "yes"]
        command = ["timeout", "300", "redis-server", *options]  # it ends even if this process is killed
        self.server = subprocess.Popen(command, stdout=subprocess.DEVNULL)
        ping = ["redis-cli", "-s", self.socket, "ping"]
        until(lambda: subprocess.run(ping, capture_output=True).stdout == b"PONG\n")

    def stop(self) -> None:
        self.server.terminate()
        self.server.wait()

    def remove(self) -> None:
        self.stop()
        self.folder.cleanup()


class WithRedis(unittest.TestCase):
    """Tests that share a server, each with keys of its own."""

    redis: Redis

    @classmethod
    def setUpClass(cls) -> None:
        cls.redis = Redis()
        cls.addClassCleanup(cls.redis.remove)

    def bus(self, **settings: Any) -> evbus.Bus:
        return evbus.Bus(self.redis.url, key_prefix=self.id() + ":", **settings)

    def open(self, **settings: Any) -> evbus.Bus:
        bus = self.bus(**settings)
        self.addCleanup(bus.close)
        return bus


def environment() -> dict[str, str]:
    return {**os.environ, "PYTHONPATH": str(Path(evbus.__file__).parents[1]), "PYTHONFAULTHANDLER": "1"}


def run(program: str, *arguments: str, timeout: float = 30, **options: Any) -> "subprocess.CompletedProcess[str]":
    """Run the text of a program in a Python of its own. One that hangs is an error."""
    command = [sys.executable, "-c", program, *arguments]
    return subprocess.run(command, capture_output=True, text=True, timeout=timeout, env=environment(), **options)
