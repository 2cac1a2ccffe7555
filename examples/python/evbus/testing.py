"""Tests without a Redis server, with simulated outages and time. See evbus_memory(3)."""

from __future__ import annotations

import asyncio
import time
import uuid
from contextlib import contextmanager
from typing import Iterator, Optional

from . import _calls, _closing, _servers
from ._answer import this_thread
from ._arguments import INT_MAX, Seconds, as_count, as_milliseconds, as_switch, as_text
from ._lib import Code, error
from ._memory import memory
from ._servers import RealServerWarning
from ._tasks import running_loop

__all__ = ["RealServerWarning", "Store"]

_SERVES, _AWAY, _SILENT = range(3)


def _step(milliseconds: int) -> int:
    """Advance by a part of that time, and return the rest. Ctrl-C and cancellation take effect between the parts."""
    if this_thread.handles:
        raise error(Code.EDEADLK, "a handler cannot call advance() or idle(), which wait for handlers")
    calls, ended = list(_calls.running), _calls.ended_early
    left: int = memory.evbus_memory_step(milliseconds)
    for call in calls:
        call.advance((milliseconds - left) / 1000)
    wait = _calls.give_grace if milliseconds else _calls.await_completed
    wait()
    while not left and ended != _calls.ended_early:  # such a call may have published
        ended = _calls.ended_early
        memory.evbus_memory_step(0)
        wait()
    return left


class Store:
    """A new, empty in-process store, or the one with the given memory:// URL. Open buses with its `url`.

    Until it is closed, a bus that uses a real server causes a RealServerWarning.
    """

    def __init__(self, url: Optional[str] = None) -> None:
        self.url = as_text("url", url) if url else f"memory://{uuid.uuid4().hex}"
        for server in {bus.server for bus in _closing.open_buses() if bus.server}:
            _servers.warn(server)
        memory.evbus_memory_set(self.url, _SERVES)
        _servers.stores.add(self)

    def advance(self, seconds: Seconds) -> None:
        """Advance the time of all stores and buses of the process, and wait for the handlers that become due.

        Python's own clocks do not change. Raises Timeout if a handler stays busy for ten seconds, unless its
        job times out within `seconds`. One that has completed its event gets five seconds, once, and may then go on
        running.
        """
        if running_loop():
            raise error(Code.EDEADLK, "this would block the event loop: await aadvance() or aidle() instead")
        left = _step(as_milliseconds("seconds", seconds))
        while left:
            left = _step(left)

    def idle(self) -> None:
        """Wait until the buses have reconnected, all due events are delivered and their handlers have returned."""
        self.advance(0)

    async def aadvance(self, seconds: Seconds) -> None:
        """advance() for asyncio. Coroutine handlers run meanwhile."""
        left = await asyncio.to_thread(_step, as_milliseconds("seconds", seconds))
        while left:
            left = await asyncio.to_thread(_step, left)

    async def aidle(self) -> None:
        """idle() for asyncio."""
        await self.aadvance(0)

    @contextmanager
    def outage(self, *, silent: bool = False) -> Iterator[None]:
        """Within the block, connections fail, or with `silent` get no replies. The data stays."""
        memory.evbus_memory_set(self.url, _SILENT if as_switch("silent", silent) else _AWAY)
        try:
            yield
        finally:
            memory.evbus_memory_set(self.url, _SERVES)

    def delay(self, seconds: Seconds) -> None:
        """Delay everything that the store sends."""
        memory.evbus_memory_delay(self.url, as_milliseconds("seconds", seconds))

    def lose_answers(self, count: int) -> None:
        """Run the next `count` commands that publish, but disconnect instead of replying."""
        memory.evbus_memory_lose_answers(self.url, as_count("count", count, INT_MAX))

    def clear(self) -> None:
        """Empty the store and end its faults. Open buses discard their pending events and stay subscribed.

        Handlers that are running get a second to return, and what they publish meanwhile is discarded too.
        """
        was_busy, deadline = self._is_busy(), time.monotonic() + _calls.CLEANUP
        memory.evbus_memory_clear(self.url)
        if was_busy or self._is_busy():
            while self._is_busy() and time.monotonic() < deadline:
                time.sleep(0.001)
            memory.evbus_memory_clear(self.url)

    def _is_busy(self) -> bool:
        loop = running_loop()  # its handlers cannot run during the wait
        handlers = [one for bus in _closing.open_buses() if bus.path == self.url for one in list(bus.handlers)]
        return any(one.is_busy() for one in handlers if loop is None or getattr(one, "loop", None) is not loop)

    def close(self) -> None:
        """clear() it for the last time. The store is freed unless a bus still uses it."""
        _servers.stores.discard(self)
        self.clear()

    def __enter__(self) -> Store:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()
