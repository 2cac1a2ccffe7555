"""Subscriptions, and those whose events a loop takes."""

from __future__ import annotations

import asyncio
import itertools
from contextlib import suppress
from ctypes import byref
from typing import AsyncIterator, Awaitable, Callable, Dict, Iterator, Optional, TypeVar

from ._answer import patient
from ._event import Event
from ._lib import BusHandle, Code, Error, EventHandle, SubHandle, api, error, lib
from ._options import Options, log, option_string, refuse_resumable
from ._queue import BATCH, Queue

S = TypeVar("S", bound="Subscription")

STATISTICS = ("delivered", "failed", "dropped", "queued", "peak", "polled", "leading", "lag_ms", "slow")
EXPLICIT = ("leader", "claim", "poll", "concurrency")  # options of a loop that need ack=explicit


class Subscription:
    """Delivers the events of a pattern until cancel(), or until the bus is closed."""

    _handle: Optional[SubHandle] = None
    _last_stats = dict.fromkeys(STATISTICS, 0)

    def __init__(self, pattern: str) -> None:
        self.pattern = pattern

    def __enter__(self: S) -> S:
        return self

    def __exit__(self, *_: object) -> None:
        self.cancel()

    def wait(self, timeout: Optional[float] = None) -> None:
        """Wait until Redis has confirmed it."""
        patient(timeout, lambda timeout_ms: lib.evbus_sub_wait(self._handle, timeout_ms))

    def stats(self) -> Dict[str, int]:
        """The values of evbus_sub_stat(3). "leading" is the fencing token while this bus is the leader, else 0."""
        handle = self._handle
        if handle is None:
            return dict(self._last_stats)
        return {name: api.evbus_sub_stat(handle, name) for name in STATISTICS}

    def cancel(self) -> None:
        """End it. Outside its handler, no call of the handler runs afterwards."""
        self._unsubscribe()

    async def abort(self) -> None:
        """End it and wait for its handler. Running coroutines are cancelled, and their events are returned."""
        await asyncio.to_thread(self.cancel)

    def _unsubscribe(self) -> None:
        self._last_stats = {**self.stats(), "queued": 0, "leading": 0, "slow": 0}
        self._handle = None


class Events(Subscription):
    """Events that wait until `for`, `async for` or get() takes them.

    With group, leader or claim, an event is handled when the loop asks for the next one. If the loop ends before, it
    comes again. With ack="call", and with get(), it is handled when its ack() is called.
    """

    def __init__(self, bus: BusHandle, pattern: str, options: Options) -> None:
        super().__init__(pattern)
        self._in_group = "group" in options
        self._explicit = any(name in options for name in EXPLICIT) or options.get("ack") == "explicit"
        self.settles = (self._explicit or self._in_group) and options.get("ack") != "call"
        room: Options = {}
        if self._explicit:
            refuse_resumable(options)
            options = {"key": "none", **options, "ack": "explicit"}
        else:  # the events stay in the queue, where they can still be taken after the bus is closed
            room = {key: options.pop(key) for key in ("size", "bytes", "full") if key in options}
            if self.settles:
                options["ack"] = "call"
        self._bus = bus
        queue = Queue(bus, option_string(room))
        self._handle = lib.evbus_queue_subscribe(queue.handle, pattern, option_string(options), 0)
        self._queue: Optional[Queue] = queue
        self._limit = 0 if self._explicit else int(str(options.get("limit", 0)))
        self._taken = itertools.count(1)

    def stats(self) -> Dict[str, int]:
        stats, queue = super().stats(), self._queue
        if queue and not self._explicit:
            stats.update({name: api.evbus_queue_stat(queue.handle, name) for name in ("queued", "peak", "slow")})
        return stats

    def cancel(self) -> None:
        """End it. Loops over it end, too, and events that wait are dropped."""
        super().cancel()
        queue, self._queue = self._queue, None
        if queue:
            queue.end()
            if self._explicit:
                self._cancelled_queue = queue  # freeing it would return the events that are still being handled

    def get(self, timeout: Optional[float] = None) -> Event:
        """The next event. Raises evbus.Timeout, or evbus.Error when the end is reached."""
        event: Event = patient(timeout, self._take_or_raise)
        return event

    def _take_or_raise(self, timeout_ms: int) -> Event:
        queue = self._queue
        event = queue and self._take(queue, timeout_ms)
        if event:
            return event
        if queue is None or queue.ended:
            raise error(Code.ECLOSED, "the subscription has ended" if queue else "the subscription was cancelled")
        raise error(Code.ETIMEDOUT, "no event came in time")

    def _take(self, queue: Queue, timeout_ms: int) -> Optional[Event]:
        handle = EventHandle()
        if queue.ended or not lib.evbus_queue_next(queue.handle, timeout_ms, byref(handle), None):
            return None
        event = Event.received(handle, self._bus)
        if self._explicit and event.type == "evbus.answer":
            queue.end()
            return None
        if next(self._taken) == self._limit:
            queue.end()
        return event

    def __iter__(self) -> Iterator[Event]:
        while True:
            try:
                event = self.get()
            except Error as problem:
                if problem.code != Code.ECLOSED:
                    raise
                return
            try:
                yield event
            except GeneratorExit:
                self._abandon(event, cancelled=False)
                raise
            self._acknowledge(event)
            del event  # closing waits for an event that is held

    async def __aiter__(self) -> AsyncIterator[Event]:
        task = asyncio.current_task()
        for number in itertools.count(1):
            if number % BATCH == 0:
                await asyncio.sleep(0)  # other tasks have their turn, even if there always is an event
            event = await self._get_async()
            if event is None:
                return
            try:
                yield event
            except (GeneratorExit, asyncio.CancelledError):
                self._abandon(event, cancelled=task is not None and was_cancelled(task))
                raise
            self._acknowledge(event)
            del event

    async def feed(self, handler: Callable[[Event], Awaitable[object]]) -> None:
        """Call a coroutine function with each event, one after the other. Bus.subscribe() does more."""
        async for event in self:
            try:
                await handler(event)
            except Exception:
                log.exception("the handler of %s failed", self.pattern)
                if self.settles:
                    with suppress(Error):
                        event.nack()

    async def _get_async(self) -> Optional[Event]:
        queue = self._queue  # kept, and its descriptor with it, while the loop watches it
        while queue and not queue.ended:
            try:
                event = self._take(queue, 0)
            except Error as problem:
                if problem.code != Code.ECLOSED:
                    raise
                break
            if event:
                return event
            await queue.readable()
        return None

    def _acknowledge(self, event: Event) -> None:
        if self.settles:
            with suppress(Error):  # the body has settled it, or the bus is closed and another member gets it
                event.ack()

    def _abandon(self, event: Event, cancelled: bool) -> None:
        """The loop has ended early. A generator cannot tell `break` from an exception, so a group counts a failure."""
        if self.settles:
            with suppress(Error):
                event.nack() if self._in_group and not cancelled else event.requeue()


def was_cancelled(task: asyncio.Task[object]) -> bool:
    return task.cancelled() or bool(getattr(task, "cancelling", int)())  # cancelling() is new in Python 3.11
