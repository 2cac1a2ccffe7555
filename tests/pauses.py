#!/usr/bin/env python3
"""Runs a command, and stops all of its processes at random moments, as a throttled container does. Linux only."""
import argparse
import contextlib
import os
import random
import signal
import subprocess
import sys
import time
from collections.abc import Iterator


def running_children(parents: set[int]) -> Iterator[tuple[int, bool]]:
    """Yields each child of these processes, and whether it runs. One that a test has stopped must stay stopped."""
    for entry in os.scandir("/proc"):
        if entry.name.isdigit():
            with contextlib.suppress(OSError), open(f"{entry.path}/stat", "rb") as stat:
                state, parent = stat.read().rsplit(b")", 1)[1].split()[:2]
                if int(parent) in parents:
                    yield int(entry.name), state not in b"TtZ"


def signal_if_alive(pid: int, number: signal.Signals) -> None:
    with contextlib.suppress(ProcessLookupError):
        os.kill(pid, number)


def pause_tree(root: int, seconds: float) -> None:
    """Stops parents before their children and resumes them afterwards, so that no parent sees a child stopped."""
    with contextlib.ExitStack() as resume:
        generation = {root: True}
        while generation:
            for pid in (pid for pid, runs in generation.items() if runs):
                resume.callback(signal_if_alive, pid, signal.SIGCONT)
                signal_if_alive(pid, signal.SIGSTOP)
            generation = dict(running_children(set(generation)))
        time.sleep(seconds)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--pause", type=float, default=1.2, metavar="SECONDS", help="length of a pause; 0: none")
    parser.add_argument("--every", type=float, default=3, metavar="SECONDS", help="longest time between two pauses")
    parser.add_argument("command", nargs=argparse.REMAINDER)
    arguments = parser.parse_args()
    if not arguments.command or arguments.pause < 0 or arguments.every <= 0:
        parser.error("give a command, a pause of 0 or more, and a positive time between pauses")
    signal.signal(signal.SIGTERM, lambda number, _: sys.exit(128 + number))
    child = subprocess.Popen(arguments.command)
    try:
        while child.poll() is None:
            try:
                child.wait(random.uniform(0, arguments.every) if arguments.pause else None)
            except subprocess.TimeoutExpired:
                pause_tree(child.pid, arguments.pause)
    except KeyboardInterrupt:
        return 128 + signal.SIGINT
    finally:
        child.terminate()
    return child.returncode if child.returncode >= 0 else 128 - child.returncode


if __name__ == "__main__":
    sys.exit(main())
