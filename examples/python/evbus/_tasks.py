"""Coroutine functions as handlers. Each subscription has as many tasks as its concurrency."""

from __future__ import annotations

import asyncio
import concurrent.futures
import functools
import inspect
from contextlib import nullcontext
from typing import List, Optional

from ._event import Event
from ._handler import Handler, Spec, refuse_unfinished
from ._lib import BusHandle, Code, error, lib
from ._options import SHARED, Settings, concurrency, option_string
from ._queue import BATCH, Batch, Queue
from ._subscription import was_cancelled


def is_coroutine_function(function: object) -> bool:
    while isinstance(function, functools.partial):
        function = function.func
    marked = getattr(function, "_is_coroutine", None) is getattr(asyncio.coroutines, "_is_coroutine", ...)
    return marked or any(map(inspect.iscoroutinefunction, (function, type(function).__call__)))


def running_loop() -> Optional[asyncio.AbstractEventLoop]:
    try:
        return asyncio.get_running_loop()
    except RuntimeError:
        return None


class Tasks(Handler):
    """Runs from start() until the subscription or the event loop ends."""

    def __init__(self, bus: BusHandle, spec: Spec, settings: Settings) -> None:
        super().__init__(bus, spec)
        self._count = concurrency(spec.options)
        # With ack="call", earlier events may still be in flight when the handler has returned.
        in_flight = spec.options.get("size", settings.queue_size) if self._manual else 1
        self._options = self._explicit_options({"key": "none", "concurrency": in_flight}, settings.queue_size)
        self._queue: Optional[Queue] = None
        self._tasks: List[asyncio.Task[None]] = []
        self._running = 0
        self._calls = 0  # since the event loop last had a turn
        self.loop: Optional[asyncio.AbstractEventLoop] = None
        # Without a loop, a member or leader would hold work that other processes could do.
        if not any(name in spec.options for name in SHARED):
            self._subscribe(bus)

    def _subscribe(self, bus: BusHandle) -> Queue:
        if self._queue is None or bus is not self._bus:
            queue = Queue(bus)
            self._handle = lib.evbus_queue_subscribe(queue.handle, self.pattern, option_string(self._options), 0)
            self._bus, self._queue = bus, queue
        return self._queue

    def can_start(self, bus: BusHandle, loop: asyncio.AbstractEventLoop) -> bool:
        return not self._cancelled and (bus is not self._bus or loop is not self.loop and not self._tasks)

    def start(self, bus: BusHandle, loop: asyncio.AbstractEventLoop) -> None:
        queue = self._subscribe(bus)
        self.loop = loop
        self._turn = asyncio.Lock()
        self._finished = loop.create_future()
        self._running = 0
        self._tasks = [loop.create_task(self._supervise())]
        self._tasks += [loop.create_task(self._work(queue)) for _ in range(self._count)]
        for task in self._tasks:
            task.add_done_callback(self._forget)
        bus.handlers.add(self)

    async def _supervise(self) -> None:
        """Only the end of the event loop cancels this task, which tells that from a cancellation in a handler."""
        await self._finished

    def _forget(self, task: asyncio.Task[None]) -> None:
        self._tasks.remove(task)
        if task.cancelled():
            self._finished.cancel()
        if len(self._tasks) == 1 and not self._finished.done():
            self._finished.set_result(None)
        if not self._tasks:
            if self._finished.cancelled():
                self._unsubscribe()
            else:
                self._cancelled = True
            self._queue = None
            self._bus.handlers.discard(self)

    async def _work(self, queue: Queue) -> None:
        while not self._finished.done():
            try:
                batch = await self._take(queue)
            except asyncio.CancelledError:
                if self._finished.done():
                    raise
                _uncancel()  # meant for a handler that has already returned
                continue
            if batch is None:
                break
            self._running += 1
            try:
                await self._call_each(batch)
            except BaseException:  # such as KeyboardInterrupt, which ends the event loop
                self._stop()
                raise
            finally:
                if self._finished.done():
                    self._unsubscribe()  # first, so that the events that are returned are not redelivered here
                batch.finish()
                self._running -= 1

    async def _take(self, queue: Queue) -> Optional[Batch]:
        async with self._turn:  # so that an event wakes one task
            if self._calls >= BATCH:
                self._calls = 0
                await asyncio.sleep(0)  # other tasks have their turn, even if there always is an event
            while not queue.ended:
                batch = queue.take(BATCH if "batch" in self._options else 1)
                if batch is None:
                    await queue.readable()
                elif batch.is_end:
                    batch.finish()
                    queue.end()
                else:
                    return batch
        return None

    async def _call_each(self, batch: Batch) -> None:
        for event in batch.events(self._bus):
            if self._cancelled or self._finished.done():
                break
            self._calls += 1
            try:
                await self._await(event)
                if self._manual:
                    batch.detach(event)
            except (KeyboardInterrupt, SystemExit, GeneratorExit):
                raise
            except asyncio.CancelledError as problem:
                if self._finished.done() or _uncancel():
                    break
                self._fail(event, problem)  # it awaited something that was cancelled
            except BaseException as problem:
                self._fail(event, problem)

    async def _await(self, event: Event) -> None:
        with self.spec.trace(event) if self.spec.trace else _NO_TRACE:
            result = await self.spec.function(event)
            while result is not None:
                if isinstance(result, concurrent.futures.Future):
                    result = asyncio.wrap_future(result)
                if not inspect.isawaitable(result):
                    return refuse_unfinished(result)
                result = await result

    def _stop(self) -> None:
        self._unsubscribe()
        if self.loop and not self.loop.is_closed():
            self._finished.cancel()

    def is_busy(self) -> bool:
        return self.loop is not None and self.loop.is_running() and (self._running > 0 or self._has_backlog())

    async def ended(self, timeout: Optional[float] = None) -> None:
        if self._tasks:
            await asyncio.wait(self._tasks, timeout=timeout)

    def is_caller(self) -> bool:
        return asyncio.current_task() in self._tasks

    def wait(self, timeout: Optional[float] = None) -> None:
        if self._queue is None and not self._cancelled:
            raise error(Code.EINVAL, "this subscription begins when an event loop uses the bus: use `async with bus`")
        super().wait(timeout)

    def cancel(self) -> None:
        """End it. Calls that are running finish."""
        self._unsubscribe()
        self._cancelled = True

    async def abort(self) -> None:
        self.cancel()
        if self._tasks and self.loop is not asyncio.get_running_loop():
            raise error(Code.EINVAL, "abort() must be awaited on the event loop that runs the handler")
        if self._tasks:
            self._stop()
        for task in self._tasks:
            task.cancel()
        await self.ended()


_NO_TRACE = nullcontext()


def _uncancel() -> bool:
    """Whether the current task was cancelled. Before Python 3.11 that is unknown, and counts as a failure."""
    task = asyncio.current_task()
    if task is None or not was_cancelled(task):
        return False
    while getattr(task, "uncancel")():
        pass
    return True
