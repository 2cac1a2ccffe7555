"""Waiting for room where the library must not block: on an event loop, and for publish_wait on the main thread."""

from __future__ import annotations

import asyncio
import contextlib
import math
import time
from collections import OrderedDict
from ctypes import byref, c_int64
from typing import Callable, Dict, Hashable, Iterator, Optional, TypeVar

from ._lib import Code, Error, lib

T = TypeVar("T")

SHORTEST_PAUSE, LONGEST_PAUSE = 0.0001, 0.005  # seconds between two attempts
PASSING, OWN_BACKLOG = 1, 2  # EVBUS_OBSTACLE_*


class Wait:
    """The wait of one call. With 0 seconds, it lasts until the library stops asking for another attempt."""

    def __init__(self, seconds: float) -> None:
        self._seconds = seconds
        self._deadline = time.monotonic() + seconds if seconds else math.inf
        self._pause = SHORTEST_PAUSE

    def left(self) -> float:
        return self._deadline - time.monotonic()

    def next_pause(self) -> float:
        pause, self._pause = self._pause, min(2 * self._pause, LONGEST_PAUSE)
        return pause

    def obstacle(self, refusal: Error, *, blocks_thread: bool) -> int:
        """What the call that has just failed must wait for. Raises if it cannot wait."""
        obstacle = c_int64()
        kind = lib.evbus_last_obstacle(byref(obstacle))
        if not may_pass(refusal) or (kind == OWN_BACKLOG and blocks_thread):
            raise refusal
        if self.left() > 0:
            return obstacle.value
        raise Error(refusal.code, f"{refusal.message} (after publish.wait={round(self._seconds * 1000)}ms)") from None

    def attempt(self, publish: Callable[[], object]) -> Optional[int]:
        """None if the event was published, or else the obstacle. An event loop runs its consumers during the wait."""
        try:
            publish()
            return None
        except Error as refusal:
            return self.obstacle(refusal, blocks_thread=False)


def may_pass(refusal: Error) -> bool:
    """Whether waiting can help the call that has just failed."""
    return refusal.code == Code.EFULL and lib.evbus_last_obstacle(None) in (PASSING, OWN_BACKLOG)


def when_room(seconds: float, publish: Callable[[], T]) -> T:
    """Repeat `publish` while there is no room. After Ctrl-C, no attempt is left running."""
    wait = Wait(seconds)
    while True:
        try:
            return publish()
        except Error as refusal:
            wait.obstacle(refusal, blocks_thread=True)
        time.sleep(wait.next_pause())


class Waiters:
    """The coroutines that wait for room in one bus.

    Calls of one type form a line, which keeps their order. The first call of each type also joins the line for its
    obstacle, a backlog or the outbox. Only the first call in that line polls.
    """

    def __init__(self) -> None:
        self.lines: Dict[Hashable, OrderedDict[asyncio.Future[None], None]] = {}

    async def when_room(self, seconds: float, type: bytes, flags: int, publish: Callable[[], object]) -> None:
        wait, loop = Wait(seconds), asyncio.get_running_loop()
        key = (loop, flags, type)  # the flags decide which limits apply
        if key not in self.lines and wait.attempt(publish) is None:
            return
        with self._join(key) as turn:
            await turn  # needs no timer, because the calls ahead have earlier deadlines
            obstacle = wait.attempt(publish)
            while obstacle is not None:
                obstacle = await self._pass(obstacle, flags, wait, publish)

    async def _pass(self, obstacle: int, flags: int, wait: Wait, publish: Callable[[], object]) -> Optional[int]:
        """Wait until this obstacle is gone, and return the next one."""
        with self._join((asyncio.get_running_loop(), flags, obstacle)) as turn:
            if not turn.done():
                await asyncio.wait([turn], timeout=None if wait.left() == math.inf else wait.left())
            while (found := wait.attempt(publish)) == obstacle:
                await asyncio.sleep(wait.next_pause())
            return found

    @contextlib.contextmanager
    def _join(self, key: Hashable) -> Iterator[asyncio.Future[None]]:
        """A place in a line. The future is done when that place is the first."""
        line = self.lines.setdefault(key, OrderedDict())
        turn = asyncio.get_running_loop().create_future()
        line[turn] = None
        try:
            _wake(next(iter(line)))
            yield turn
        finally:
            del line[turn]
            if line:
                _wake(next(iter(line)))
            else:
                del self.lines[key]


def _wake(turn: asyncio.Future[None]) -> None:
    if not turn.done() and not turn.get_loop().is_closed():
        turn.set_result(None)
