"""Coroutine functions as handlers. Each subscription has as many tasks as its concurrency."""

from __future__ import annotations

import asyncio
import concurrent.futures
import contextvars
import functools
import inspect
import signal
import traceback
from contextlib import nullcontext
from typing import List, Optional

from ._arguments import IS_OWN_REASON, Seconds, as_seconds
from ._calls import Call
from ._correlation import enter_handler
from ._event import Event
from ._handler import Handler, Spec, refuse_unfinished
from ._inputs import enter_event
from ._isolation import await_in
from ._lib import BusHandle, Code, error, lib
from ._memory import memory
from ._options import Settings, concurrency, option_string, option_text
from ._queue import BATCH, Batch, Queue
from ._servers import stores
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
    """A subscription whose events are handled from start() until the event loop ends."""

    def __init__(self, bus: BusHandle, spec: Spec, settings: Settings) -> None:
        super().__init__(bus, spec)
        self._count = concurrency(spec.options)
        # With ack="call", earlier events may still be in flight when the handler has returned.
        in_flight = spec.options.get("size", settings.queue_size) if self._manual else 1
        self._options = self._explicit_options({"key": "none", "concurrency": in_flight}, settings.queue_size)
        # Without a loop, a member or leader would hold work that other processes could do.
        self._needs_loop = self._has_inputs
        self._queue: Optional[Queue] = None
        self._run: Optional[_Run] = None
        self._ended = False  # by its limit, or with the bus
        self.context = contextvars.copy_context()  # each call gets a copy
        self.is_declared = running_loop() is None  # the next event loop continues it
        self.has_started = False
        self.attach(bus)

    @property
    def loop(self) -> Optional[asyncio.AbstractEventLoop]:
        run = self._run
        return run.loop if run else None

    def attach(self, bus: BusHandle) -> None:
        self._bus, self._handle, self._queue, self._run, self._ended = bus, None, None, None, False
        if not self._needs_loop:
            self._subscribe()

    def _subscribe(self) -> Queue:
        if self._queue is None:
            queue = Queue(self._bus)
            self._handle = lib.evbus_queue_subscribe(queue.handle, self.pattern, option_string(self._options), 0)
            self._queue = queue
        return self._queue

    def start(self, bus: BusHandle, loop: asyncio.AbstractEventLoop) -> None:
        """Does nothing if the subscription has ended or already has an event loop."""
        if self._cancelled:
            return
        if bus is not self._bus:  # in a forked child
            self.attach(bus)
        if self._run is None and not self._ended:
            self._run = _Run(self, self._subscribe(), loop)
            self._watch(True)
            self.has_started = True
            bus.handlers.add(self)
            if self._cancelled:  # meanwhile, by another thread
                self.cancel()

    def _watch(self, on: bool) -> None:
        """Tests wait for its events only while it has an event loop."""
        handle = self._handle
        if handle:
            memory.evbus_memory_watch(handle, on)

    def _interrupt(self, run: _Run) -> None:
        """The event loop is ending. A declared subscription keeps collecting events for the next one."""
        if run is self._run and (self._needs_loop or not self.is_declared):
            self._unsubscribe()

    def _detach(self, run: _Run) -> None:
        """The last task of the run has ended."""
        if run is not self._run:
            return
        run.is_awaited = False
        self.report_loop_state()

        self._ended = not run.finished.cancelled()
        if not self._ended:
            self._interrupt(run)
        if self._ended or self._handle is None:
            self._queue = None
        self._watch(False)
        if self._ended:
            self._release(self._bus.handlers)
        else:  # the next event loop may continue it
            self._bus.handlers.discard(self)
        self._run = None

    def is_busy(self) -> bool:
        run = self._run
        return run is not None and run.loop.is_running() and (run.running > 0 or self._has_backlog())

    def await_backlog(self) -> None:
        """Make closing wait for the backlog, however long the present event loop is busy with other work."""
        if self._run:
            self._run.is_awaited = True
            self.report_loop_state()

    def report_loop_state(self) -> None:
        """Closing must not wait for an event loop that has stopped, which the library cannot tell from a busy one."""
        run, queue = self._run, self._queue
        if queue:
            queue.expect_consumer(run is not None and run.is_awaited and run.loop.is_running())

    async def ended(self, timeout: Optional[float] = None) -> None:
        if self._run:
            await asyncio.wait(self._run.tasks, timeout=timeout)

    def is_caller(self) -> bool:
        return self._run is not None and asyncio.current_task() in self._run.tasks

    def wait(self, timeout: Optional[Seconds] = None) -> None:
        if self._queue is None and not (self._cancelled or self._ended):
            raise error(Code.EINVAL, "this subscription begins when an event loop uses the bus: use `async with bus`")
        super().wait(timeout)

    def cancel(self) -> None:
        """End it. Calls that are running finish."""
        super().cancel()

        run = self._run
        if run and (not run.running or run.loop.is_closed()):  # the event loop may never run the tasks to their end
            for task in list(run.tasks):
                setattr(task, "_log_destroy_pending", False)
            self._release(self._bus.handlers)

    async def abort(self) -> None:
        self.cancel()
        await self.cancel_calls()

    async def cancel_calls(self) -> None:
        """Unsubscribe from the present bus, cancel the running calls and return their events."""
        run = self._run
        self._unsubscribe()
        if run is None:
            return
        if run.loop is not asyncio.get_running_loop():
            raise error(Code.EINVAL, "abort() must be awaited on the event loop that runs the handler")
        run.finished.cancel()
        for task in run.tasks:
            task.cancel()
        await self.ended()


class _Run:
    """The tasks of a subscription on one event loop."""

    def __init__(self, handler: Tasks, queue: Queue, loop: asyncio.AbstractEventLoop) -> None:
        self._handler = handler
        self._bus = handler._bus
        self._queue = queue
        self._timeout = as_seconds("timeout", option_text(handler.spec.options.get("timeout", 0)))
        self._turn = asyncio.Lock()
        self._calls = 0  # since the event loop last had a turn
        self.running = 0
        self.is_awaited = False  # aclose() was called on this event loop
        self.loop = loop
        self.finished = loop.create_future()  # cancelled: the run was interrupted
        self.tasks: List[asyncio.Task[None]] = [loop.create_task(self._supervise())]
        self.tasks += [loop.create_task(self._work()) for _ in range(handler._count)]
        for task in self.tasks:
            task.add_done_callback(self._forget)

    async def _supervise(self) -> None:
        """Only the end of the event loop cancels this task, which tells that from a cancellation in a handler."""
        await self.finished

    def _forget(self, task: asyncio.Task[None]) -> None:
        self.tasks.remove(task)
        if task.cancelled():
            self.finished.cancel()
        if len(self.tasks) == 1 and not self.finished.done():
            self.finished.set_result(None)
        if not self.tasks:
            self._handler._detach(self)

    async def _work(self) -> None:
        while not self.finished.done():
            try:
                batch = await self._take()
            except asyncio.CancelledError:
                if self.finished.done():
                    raise
                _uncancel()  # meant for a handler that has already returned
                continue
            if batch is None:
                break
            self.running += 1
            try:
                await self._call_each(batch)
            except BaseException:  # such as KeyboardInterrupt, which ends the event loop
                self._handler._interrupt(self)
                if not self.loop.is_closed():
                    self.finished.cancel()
                raise
            finally:
                if self.finished.done():
                    self._handler._interrupt(self)  # first, so that other processes get the returned events
                batch.finish()
                self.running -= 1

    async def _take(self) -> Optional[Batch]:
        queue = self._queue
        async with self._turn:  # so that an event wakes one task
            if self._calls >= BATCH:
                self._calls = 0
                await asyncio.sleep(0)  # other tasks have their turn, even if there always is an event
            while not queue.ended:
                batch = queue.take(BATCH if "batch" in self._handler._options else 1)
                if batch is None:
                    await queue.readable()
                elif batch.is_end:
                    batch.finish()
                    queue.end()
                else:
                    return batch
        return None

    async def _call_each(self, batch: Batch) -> None:
        handler = self._handler
        for event in batch.events(self._bus):
            if handler._cancelled or self.finished.done():
                break
            self._calls += 1
            context = handler.context.copy()
            context.run(enter_handler, event)
            if handler._is_tracked:
                event._in_handler = True
                context.run(enter_event, event, handler._has_inputs, handler._in_group)
            call = Call(event, self.loop) if stores else None
            try:
                await await_in(context, self._call_with_timeout(event, call) if self._timeout else self._call(event))
                if handler._manual:
                    batch.detach(event)
            except asyncio.CancelledError as problem:
                if self.finished.done() or _uncancel():
                    break
                context.run(handler._fail, event, problem)  # it awaited something that was cancelled
            except BaseException as problem:
                if isinstance(problem, (KeyboardInterrupt, GeneratorExit)) or _is_exit_by_signal(problem):
                    raise
                context.run(handler._fail, event, problem)
            finally:
                if call:
                    call.end()
                if handler._is_tracked:
                    event._in_handler = False
                    event._completed |= not handler._manual
                event._has_returned = True

    async def _call(self, event: Event) -> None:
        spec = self._handler.spec
        with spec.trace(event) if spec.trace else _NO_TRACE:
            result = await spec.function(event)
            while result is not None:
                if isinstance(result, concurrent.futures.Future):
                    result = asyncio.wrap_future(result)
                if not inspect.isawaitable(result):
                    return refuse_unfinished(result)
                result = await result

    async def _call_with_timeout(self, event: Event, call: Optional[Call]) -> None:
        task, expired = asyncio.current_task(), False

        def expire() -> None:
            nonlocal expired
            if task is not None and not (event._completed or timer.cancelled()):
                timer.cancel()
                expired = task.cancel()

        timer = self.loop.call_later(self._timeout, expire)
        if call:
            call.set_timeout(self._timeout, expire)
        try:
            await self._call(event)
        except asyncio.CancelledError as problem:
            if not expired or self.finished.done():
                raise
            timeout = TimeoutError(f"its handler timed out after {round(self._timeout * 1000)} ms (option timeout)")
            setattr(timeout, IS_OWN_REASON, True)
            raise timeout from problem  # the cause shows where the handler was waiting
        finally:
            timer.cancel()
            if expired:
                _uncancel()


_NO_TRACE = nullcontext()


def _is_exit_by_signal(problem: BaseException) -> bool:
    """Whether a signal handler has called sys.exit(). That is meant for the process, whatever code was running."""
    if not isinstance(problem, SystemExit):
        return False
    handlers = [signal.getsignal(number) for number in signal.valid_signals()]
    codes = {getattr(getattr(handler, "func", handler), "__code__", None) for handler in handlers}
    return any(frame.f_code in codes for frame, _ in traceback.walk_tb(problem.__traceback__))


def _uncancel() -> bool:
    """Whether the current task was cancelled. Before Python 3.11 that is unknown, and counts as a failure."""
    task = asyncio.current_task()
    if task is None or not was_cancelled(task):
        return False
    while getattr(task, "uncancel")():
        pass
    return True
