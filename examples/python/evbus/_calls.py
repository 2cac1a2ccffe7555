"""The handler calls that run while a Store is open. The library knows neither a call that has completed its event,
nor the event loop's timer that cancels a coroutine."""

from __future__ import annotations

import asyncio
import math
import threading
import time
from typing import Callable, Optional, Set

from ._event import Event
from ._lib import Code, error

PATIENCE = 10  # seconds for which a call may run, as in the library
CLEANUP = 1  # seconds for which a call may run after it was cancelled
SLACK = 0.01  # seconds by which the library's timeout may precede a call's

running: Set[Call] = set()
ended_early = 0  # changes when a call ends that had completed its event


class Call:
    def __init__(self, event: Event, loop: Optional[asyncio.AbstractEventLoop] = None) -> None:
        self.event = event
        self.loop = loop
        self.ended = threading.Event()
        self._deadline = math.inf
        self._expire: Optional[Callable[[], None]] = None
        running.add(self)

    def set_timeout(self, seconds: float, expire: Callable[[], None]) -> None:
        self._deadline, self._expire = time.monotonic() + seconds, expire

    def end(self) -> None:
        global ended_early
        ended_early += self.event._completed
        running.discard(self)
        self.ended.set()

    def advance(self, seconds: float) -> None:
        """Count simulated time towards its timeout."""
        self._deadline -= seconds
        if self._expire and self.loop and self.loop.is_running() and self._deadline < time.monotonic() + SLACK:
            self.loop.call_soon_threadsafe(self._expire)
            self._expire = None
            self.ended.wait(CLEANUP)


def await_completed() -> None:
    """Wait for the calls that have completed their event and still run."""
    for call in list(running):
        can_end = call.loop is None or call.loop.is_running()
        if call.event._completed and can_end and not call.ended.wait(PATIENCE):
            raise error(Code.ETIMEDOUT, f"a handler has not returned for {PATIENCE} s: does it wait for the test?")
