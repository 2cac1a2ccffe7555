"""Tests without a Redis server, with simulated outages and time. See evbus_memory(3)."""

from __future__ import annotations

import asyncio
import uuid
from contextlib import contextmanager
from datetime import timedelta
from typing import Iterator, Optional, Union

from . import _closing, _servers
from ._answer import this_thread
from ._lib import Code, error
from ._memory import memory
from ._servers import RealServerWarning
from ._tasks import running_loop

__all__ = ["RealServerWarning", "Store"]

Seconds = Union[float, timedelta]

_SERVES, _AWAY, _SILENT = range(3)


def _milliseconds(duration: Seconds) -> int:
    return round((duration if isinstance(duration, timedelta) else timedelta(seconds=duration)).total_seconds() * 1000)


class Store:
    """A new, empty in-process store, or the one with the given memory:// URL. Open buses with its `url`.

    Until it is closed, a bus that uses a real server causes a RealServerWarning.
    """

    def __init__(self, url: Optional[str] = None) -> None:
        self.url = url or f"memory://{uuid.uuid4().hex}"
        for server in {bus.server for bus in _closing.open_buses() if bus.server}:
            _servers.warn(server)
        memory.evbus_memory_set(self.url, _SERVES)
        _servers.stores.add(self)

    def advance(self, seconds: Seconds) -> None:
        """Advance the time of all stores and buses of the process, and wait for the handlers that become due.

        Python's own clocks do not change. Raises Timeout if handlers stay busy for ten seconds.
        """
        if this_thread.handles:
            raise error(Code.EDEADLK, "a handler cannot call advance() or idle(), which wait for handlers")
        if running_loop():
            raise error(Code.EDEADLK, "this would block the event loop: await aadvance() or aidle() instead")
        memory.evbus_memory_advance(_milliseconds(seconds))

    def idle(self) -> None:
        """Wait until all due events are delivered and their handlers have returned."""
        self.advance(0)

    async def aadvance(self, seconds: Seconds) -> None:
        """advance() for asyncio. Coroutine handlers run meanwhile."""
        await asyncio.to_thread(self.advance, seconds)

    async def aidle(self) -> None:
        """idle() for asyncio."""
        await self.aadvance(0)

    @contextmanager
    def outage(self, *, silent: bool = False) -> Iterator[None]:
        """Within the block, connections fail, or with `silent` get no replies. The data stays."""
        memory.evbus_memory_set(self.url, _SILENT if silent else _AWAY)
        try:
            yield
        finally:
            memory.evbus_memory_set(self.url, _SERVES)

    def delay(self, seconds: Seconds) -> None:
        """Delay everything that the store sends."""
        memory.evbus_memory_delay(self.url, _milliseconds(seconds))

    def lose_answers(self, count: int) -> None:
        """Run the next `count` commands that publish, but disconnect instead of replying."""
        memory.evbus_memory_lose_answers(self.url, count)

    def close(self) -> None:
        """Free the store and its data. Close its buses first."""
        _servers.stores.discard(self)
        memory.evbus_memory_reset(self.url)

    def __enter__(self) -> Store:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()
