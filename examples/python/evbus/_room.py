"""The setting publish_wait where the library must not block: on an event loop, and on the thread that gets Ctrl-C."""

from __future__ import annotations

import asyncio
import contextlib
import time
from collections import OrderedDict
from typing import Callable, Dict, Hashable, Iterator, Optional, TypeVar

from ._lib import Code, Error

T = TypeVar("T")

SHORTEST_PAUSE, LONGEST_PAUSE = 0.0001, 0.005  # seconds between two attempts
# How the library's refusal ends if waiting cannot help. An event loop runs its consumers during the wait.
TOO_LARGE = "; the event is larger than that"
OWN_BACKLOG = "; this thread is its consumer"


class Wait:
    """The wait of one call."""

    def __init__(self, seconds: float) -> None:
        self._seconds = seconds
        self._deadline = time.monotonic() + seconds
        self._pause = SHORTEST_PAUSE

    def left(self) -> float:
        return self._deadline - time.monotonic()

    def next_pause(self) -> float:
        pause, self._pause = self._pause, min(2 * self._pause, LONGEST_PAUSE)
        return pause

    def obstacle(self, refusal: Error) -> str:
        """What the call must wait for. Raises if it cannot wait."""
        if refusal.code != Code.EFULL or refusal.message.endswith(TOO_LARGE):
            raise refusal
        obstacle, separator, cause = refusal.message.partition("; ")
        if self.left() > 0:
            return obstacle
        waited = f"after publish.wait={round(self._seconds * 1000)}ms"
        raise Error(refusal.code, f"{obstacle} {waited}{separator}{cause}") from None

    def attempt(self, publish: Callable[[], object]) -> Optional[str]:
        """None if the event was published, or else the obstacle."""
        try:
            publish()
            return None
        except Error as refusal:
            return self.obstacle(refusal)


def when_room(seconds: float, publish: Callable[[], T]) -> T:
    """Repeat `publish` while there is no room. After Ctrl-C, no attempt is left running."""
    wait = Wait(seconds)
    while True:
        try:
            return publish()
        except Error as refusal:
            if refusal.message.endswith(OWN_BACKLOG):
                raise
            wait.obstacle(refusal)
        time.sleep(wait.next_pause())


class Waiters:
    """The coroutines that wait for room in one bus.

    Calls of one type form a line, which keeps their order. The first call of each type also joins the line for its
    obstacle, a backlog or the outbox. Only the first call in that line polls.
    """

    def __init__(self) -> None:
        self._lines: Dict[Hashable, OrderedDict[asyncio.Future[None], None]] = {}

    async def when_room(self, seconds: float, type: bytes, flags: int, publish: Callable[[], object]) -> None:
        wait, loop = Wait(seconds), asyncio.get_running_loop()
        key = (loop, flags, type)  # the flags decide which limits apply
        if key not in self._lines and not wait.attempt(publish):
            return
        with self._join(key) as turn:
            await turn  # needs no timer, because the calls ahead have earlier deadlines
            obstacle = wait.attempt(publish)
            while obstacle:
                obstacle = await self._pass(obstacle, flags, wait, publish)

    async def _pass(self, obstacle: str, flags: int, wait: Wait, publish: Callable[[], object]) -> Optional[str]:
        """Wait until this obstacle is gone, and return the next one."""
        with self._join((asyncio.get_running_loop(), flags, obstacle)) as turn:
            if not turn.done():
                await asyncio.wait([turn], timeout=wait.left())
            while (found := wait.attempt(publish)) == obstacle:
                await asyncio.sleep(wait.next_pause())
            return found

    @contextlib.contextmanager
    def _join(self, key: Hashable) -> Iterator[asyncio.Future[None]]:
        """A place in a line. The future is done when that place is the first."""
        line = self._lines.setdefault(key, OrderedDict())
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
                del self._lines[key]


def _wake(turn: asyncio.Future[None]) -> None:
    if not turn.done() and not turn.get_loop().is_closed():
        turn.set_result(None)
