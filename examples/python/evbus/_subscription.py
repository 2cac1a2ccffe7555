"""Subscriptions, and those whose events a loop takes."""

from __future__ import annotations

import asyncio
import contextvars
import itertools
import math
import sys
import time
import traceback
import weakref
from contextlib import suppress
from ctypes import byref
from typing import AsyncIterator, Awaitable, Callable, Dict, Iterator, List, MutableMapping, Optional, TypeVar

from ._answer import SLICE, patient, timed_out
from ._arguments import Seconds, as_timeout, check_callable, log, refusal
from ._correlation import enter_handler
from ._event import Event
from ._inputs import enter_event
from ._isolation import await_in, on_new_thread
from ._lib import BusHandle, Code, Error, EventHandle, SubHandle, Timeout, api, error, lib
from ._options import ACKS, SHARED, Options, option_string, refuse_resumable
from ._queue import BATCH, Queue

S = TypeVar("S", bound="Subscription")

FAILURE_LINE = "the handler of %s failed: %s, event %s"
SHARING_LINE = (
    "%s: several tasks wait on one subscription, so %s: pass concurrency= with the number of tasks to events(), and "
    "call event.ack() for each event from aget()"
)

STATISTICS = ("delivered", "failed", "dropped", "queued", "peak", "polled", "leading", "lag_ms", "slow", "caught_up")
EXPLICIT = ("leader", "claim", "poll", "concurrency")  # options of a loop that need ack=explicit
RETRY_DELAY_MAX = 30.0  # seconds, as for the library's endless retries

# For each task, the latest event that aget() has given it from each subscription, by the subscription's id.
_held: MutableMapping[object, MutableMapping[int, Event]] = weakref.WeakKeyDictionary()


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

    def wait(self, timeout: Optional[Seconds] = None) -> None:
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
    """Events that wait until `for`, `async for`, get() or aget() takes them.

    With group, leader, claim or retries, an event is handled when the loop asks for the next one. If the loop ends
    before, it comes again; in a group, or with retries above 0, that is a failed attempt. With ack="call", and with
    get() or aget(), it is handled when its ack() is called. Those two also need ack() with concurrency or poll.

    The subscription and its lease end with cancel(), at the end of `with`, or with the last reference to this object;
    in `async for event in bus.events(...)`, that is the end of the loop.
    """

    def __init__(self, bus: BusHandle, pattern: str, options: Options) -> None:
        super().__init__(pattern)
        self._in_group = "group" in options
        self._explicit = any(name in options for name in EXPLICIT) or options.get("ack") == "explicit"
        self._explicit |= "retries" in options and not self._in_group
        self.settles = (self._explicit or self._in_group) and options.get("ack") != "call"
        self._leaving_fails = self._in_group or str(options.get("retries", 0)) != "0"
        self._has_inputs = any(name in options for name in SHARED)
        self._ends_by_itself = not self.settles and options.get("ack") != "call"  # when the next event is taken
        self._warns_of_sharing = self._has_inputs and not self._explicit
        self._last: Optional[weakref.ref[Event]] = None
        self._unfinished: List[Event] = []  # that feed() has left; they come before a pull, which would complete them
        room: Options = {}
        if self._explicit:
            refuse_resumable(options)
            if options.get("ack", "next") not in ACKS:
                raise refusal("ack", options["ack"], '"next" or "call"')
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
        self._agets = itertools.count(1)
        self._owes_pull = False

    def stats(self) -> Dict[str, int]:
        stats, queue = super().stats(), self._queue
        if queue and not self._explicit:
            stats.update({name: api.evbus_queue_stat(queue.handle, name) for name in ("queued", "peak", "slow")})
        return stats

    def cancel(self) -> None:
        """End it. Loops over it end, too, and events that wait are dropped."""
        super().cancel()
        if not self._has_inputs:
            self._finish_last()
        queue, self._queue = self._queue, None
        if queue:
            queue.end()
            if self._explicit:
                self._cancelled_queue = queue  # freeing it would return the events that are still being handled

    def get(self, timeout: Optional[Seconds] = None) -> Event:
        """The next event. Raises evbus.Timeout, or evbus.Error when the end is reached."""
        event: Event = patient(timeout, self._take_or_raise)
        return event

    async def aget(self, timeout: Optional[Seconds] = None) -> Event:
        """get() for asyncio. A call that times out or is cancelled takes no event, and the subscription continues."""
        seconds = as_timeout(timeout)
        if next(self._agets) % BATCH == 0:
            await asyncio.sleep(0)  # lets other tasks run, even if there always is an event

        try:
            event = await self._take_within(math.inf if seconds is None else seconds)
        except BaseException as problem:
            self._clear_frames(problem)
            raise

        task = asyncio.current_task()
        if task not in _held:
            _held[task] = weakref.WeakValueDictionary()
        _held[task][id(self)] = event
        return event

    async def _take_within(self, timeout: float) -> Event:
        end = time.monotonic() + timeout
        while True:
            queue, left = self._queue, end - time.monotonic()
            try:
                return self._take_or_raise(0)
            except Timeout as problem:
                if left <= 0:
                    raise timed_out(problem, timeout) from None

            assert queue  # else the subscription had ended, which is not a timeout
            self._warn_if_shared(queue)
            await queue.readable(left)

    def _warn_if_shared(self, queue: Queue) -> None:
        """Call it before a task waits. Without ack=explicit, the library treats a thread's tasks as one consumer."""
        if not (self._warns_of_sharing and queue.has_waiting_task()):
            return

        self._warns_of_sharing = False
        if self._in_group:
            log.warning(SHARING_LINE, self.pattern, "closing does not wait for their running jobs")
        else:
            log.warning(SHARING_LINE, self.pattern, "they acknowledge each other's unfinished events")

    def _clear_frames(self, problem: BaseException) -> None:
        """The frames of a wait would keep the queue's descriptors until a garbage collection. A queue whose events
        need a result must stay, because the program may complete them while it handles the exception."""
        if not (self._explicit or self._has_inputs):
            traceback.clear_frames(problem.__traceback__)

    def _take_or_raise(self, timeout_ms: int) -> Event:
        queue = self._queue
        event = queue and self._take(queue, timeout_ms)
        if event:
            return event
        if queue is None or queue.ended:
            raise error(Code.ECLOSED, "the subscription has ended" if queue else "the subscription was cancelled")
        raise error(Code.ETIMEDOUT, f"no event came within {timeout_ms} ms")

    def _take(self, queue: Queue, timeout_ms: int) -> Optional[Event]:
        if self._unfinished:
            return self._take_unfinished(queue)
        handle = EventHandle()
        self._finish_last()
        self._pull_past_limit()
        if queue.ended or not lib.evbus_queue_next(queue.handle, timeout_ms, byref(handle), None):
            return None
        event = Event.received(handle, self._bus)
        if self._explicit and event.type == "evbus.answer":
            queue.end()
            return None
        if next(self._taken) == self._limit:
            self._owes_pull = self._has_inputs and self._ends_by_itself
            queue.end()
        if self._has_inputs:
            self._enter(event)
        self._bus.has_pulled = True
        return event

    def _take_unfinished(self, queue: Queue) -> Optional[Event]:
        if self._bus.closing:
            queue.end()
            return None
        event = self._unfinished.pop(0)
        event._completed = False
        self._enter(event)
        return event

    def _enter(self, event: Event) -> None:
        enter_event(event, self._has_inputs, self._in_group)
        if self._ends_by_itself:
            self._last = weakref.ref(event)

    def _begin_step(self, event: Event) -> Event:
        """A loop's event is the cause of what its body publishes. After get(), unrelated work may follow."""
        if self._bus.inherits and not self._has_inputs:
            self._enter(event)
        return event

    def _pull_past_limit(self) -> None:
        """Only another pull completes the last event of a durable subscription with a limit."""
        queue = self._queue
        if self._owes_pull and queue:
            self._owes_pull = False
            with suppress(Error):  # the bus is closed
                lib.evbus_queue_next(queue.handle, 0, byref(EventHandle()), None)

    def _finish_last(self) -> None:
        last = self._last() if self._last else None
        if last is not None:
            last._completed = True

    def __iter__(self) -> Iterator[Event]:
        while True:
            try:
                event = self._begin_step(self.get())
            except Error as problem:
                if problem.code != Code.ECLOSED:
                    raise
                return
            try:
                yield event
            except GeneratorExit:
                self._leave(event, None)
                raise
            self._acknowledge(event)
            del event  # closing waits for an event that is held

    def __aiter__(self) -> AsyncIterator[Event]:
        return _AsyncLoop(self)

    async def feed(self, handler: Callable[[Event], Awaitable[object]]) -> None:
        """Call a coroutine function with each event, one after the other. Bus.subscribe() does more.

        A call that raises is retried as a handler's would be. With durable alone, that is until it succeeds.
        """
        check_callable("handler", handler)

        async def call(event: Event) -> None:
            enter_handler(event)
            try:
                await handler(event)
            finally:
                event._has_returned = True

        async def succeeds(event: Event) -> bool:
            event._has_returned = False
            try:
                await await_in(contextvars.copy_context(), call(event))
            except Exception as problem:
                log.exception(FAILURE_LINE, self.pattern, type(problem).__name__, event.id)
                if self.settles:
                    with suppress(Error):
                        event.nack(reason=problem)
                return False
            return True

        async for event in self:
            if not (self._has_inputs and self._ends_by_itself):
                await succeeds(event)
            elif not await self._repeat(succeeds, event):
                return

    async def _repeat(self, succeeds: Callable[[Event], Awaitable[bool]], event: Event) -> bool:
        """For durable alone, which takes no results. False: the subscription or the bus has ended first."""
        delay, is_done = self._bus.retry_delay, False
        try:
            while not await succeeds(event):
                if not await self._pause(delay):
                    return False
                delay = max(delay, min(2 * delay, RETRY_DELAY_MAX))
            is_done = True
            return True
        finally:  # also if the task is cancelled
            if not is_done:
                self._unfinished.append(event)

    async def _pause(self, seconds: float) -> bool:
        end = time.monotonic() + seconds
        while True:
            await asyncio.sleep(min(SLICE, end - time.monotonic()))
            if self._queue is None or self._bus.closing:
                return False
            if time.monotonic() >= end:
                return True

    def _acknowledge(self, event: Event) -> None:
        self._pull_past_limit()
        if self.settles:
            with suppress(Error):  # the body has settled it, or the bus is closed and another member gets it
                event.ack()

    def _leave(self, event: Event, task: Optional[asyncio.Task[object]]) -> None:
        """The loop has ended early. `break` looks like an exception here, so both have the same result."""
        self._finish_last()
        if self.settles and not self._leaving_fails:
            with suppress(Error):
                event.requeue()
        elif self.settles and task and sys.version_info < (3, 11) and not task.get_loop().is_closed():
            task.get_loop().call_soon_threadsafe(_give_up, event, task)  # a cancellation shows when the task has ended
        elif self.settles:
            _give_up(event, task)
        if not (self._explicit or sys.is_finalizing()) and (self.settles or not self._in_group or event._completed):
            _release(event)


def _release(event: Event) -> None:
    """Closing waits while the thread that took an event has a reference to it, as a loop's variable does. The library
    does not count a reference that another thread has made."""
    if not event.handle:  # the garbage collector has released it
        return
    with suppress(RuntimeError):  # no thread can be started
        event.handle = on_new_thread(lib.evbus_event_ref, event.handle.value)


def release_own_events(bus: BusHandle) -> None:
    """A task that closes the bus must not wait for the events that it has taken with aget()."""
    task = asyncio.current_task()
    if task in _held:
        for event in list(_held[task].values()):
            if event._bus is bus:
                _release(event)


class _AsyncLoop:
    """One `async for`. An asynchronous generator would be finalized only later, by the event loop."""

    _event: Optional[Event] = None  # which the loop's body is handling
    _task: Optional[asyncio.Task[object]] = None

    def __init__(self, events: Events) -> None:
        self._events: Optional[Events] = events  # never in a local variable, where a traceback would keep the lease
        self._count = 0

    def __aiter__(self) -> _AsyncLoop:
        return self

    async def __anext__(self) -> Event:
        if self._events and self._event:
            self._events._acknowledge(self._event)
        self._event = None  # closing waits for an event that is held
        try:
            self._count += 1
            if self._count % BATCH == 0:
                await asyncio.sleep(0)  # other tasks have their turn, even if there always is an event
            self._event, self._task = await self._next(), asyncio.current_task()
        except BaseException as problem:
            if self._events:
                self._events._clear_frames(problem)
            self._end()
            raise
        return self._event

    async def _next(self) -> Event:
        queue = self._events._queue if self._events else None  # kept, with its descriptor, while the loop watches it
        while self._events and queue and not queue.ended:
            try:
                event = self._events._take(queue, 0)
            except Error as problem:
                if problem.code != Code.ECLOSED:
                    raise
                break
            if event:
                return self._events._begin_step(event)
            self._events._warn_if_shared(queue)
            await queue.readable()
        raise StopAsyncIteration

    async def aclose(self) -> None:
        self._end()

    def _end(self) -> None:
        if self._events and self._event:
            self._events._leave(self._event, self._task)
        self._events = self._event = self._task = None

    __del__ = _end


def _give_up(job: Event, task: Optional[asyncio.Task[object]]) -> None:
    with suppress(Error):
        job.requeue() if task and was_cancelled(task) else job.nack()


def was_cancelled(task: asyncio.Task[object]) -> bool:
    return task.cancelled() or bool(getattr(task, "cancelling", int)())  # cancelling() is new in Python 3.11
