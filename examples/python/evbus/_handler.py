"""What all handlers share: how the result of a call completes its event. Also those that the library calls itself."""

from __future__ import annotations

import asyncio
import concurrent.futures
import contextvars
import inspect
import itertools
import threading
import weakref
from contextlib import suppress
from typing import Any, Callable, ContextManager, Dict, NamedTuple, Optional, Set, Tuple

from ._answer import this_thread
from ._arguments import log, misuse
from ._callbacks import stoppable
from ._calls import Call
from ._connections import Connections
from ._correlation import enter_handler
from ._event import Event
from ._inputs import enter_event
from ._isolation import Eraser, local_eraser
from ._lib import EVENT_FN, FREE_FN, BusHandle, Code, Error, api, error, interrupts, lib
from ._options import ACKS, SHARED, Options, option_string, refuse_resumable
from ._queue import BATCH
from ._servers import stores
from ._subscription import FAILURE_LINE, Subscription

Trace = Callable[[Event], ContextManager[object]]

HANDLED, FAILED, LATER = 0, -1, 1  # the results of an evbus_event_fn
FUTURES = (concurrent.futures.Future, asyncio.Future)


class Spec(NamedTuple):
    """The arguments of Bus.subscribe()."""

    pattern: str
    function: Callable[[Event], Any]
    options: Options
    trace: Optional[Trace]


def refuse_unfinished(result: object) -> None:
    """Raise if a handler has returned work that nothing will run."""
    if inspect.isgenerator(result) or inspect.isasyncgen(result):
        raise TypeError("this returns a generator, which nothing iterates: a handler must not yield")
    if inspect.isawaitable(result):
        if inspect.iscoroutine(result):
            result.close()
        raise TypeError("this returns an awaitable, which nothing awaits: subscribe the coroutine function itself")


def identity(function: object) -> str:
    """The option handler. Each access to a method creates a new object, so its parts identify it."""
    if inspect.ismethod(function):
        return f"{id(function.__self__)}.{id(function.__func__)}"
    if inspect.isbuiltin(function):
        return f"{id(function.__self__)}.{function.__name__}"
    return str(id(function))


class Handler(Subscription):
    """A subscription that calls a function with each event."""

    # Weak, because a cycle would keep a dropped bus open until a garbage collection.
    on_release: Optional[weakref.WeakMethod[Callable[[Handler], None]]] = None

    def __init__(self, bus: BusHandle, spec: Spec) -> None:
        super().__init__(spec.pattern)
        self.spec = spec
        self._bus = bus
        self._cancelled = False
        self.whole_calls = 0  # of inputs, that have not completed their event before they returned
        self._connections = Connections(spec.pattern)
        self._in_group = "group" in spec.options
        self._identity: Options = {"handler": identity(spec.function)} if self._in_group else {}
        self._has_inputs = any(name in spec.options for name in SHARED)
        self._is_tracked = self._has_inputs or bus.inherits
        self._manual = spec.options.get("ack") == "call"
        self._is_pattern = spec.pattern.startswith("glob:") or not {"*", ">"}.isdisjoint(spec.pattern.split("."))

    def attach(self, bus: BusHandle) -> None:
        """Subscribe, for the first time or on the successor of a closed bus."""
        raise NotImplementedError

    def cancel(self) -> None:
        self._unsubscribe()  # first, so that the events that are returned are not redelivered here
        self._cancelled = True
        self._handle = None  # an event loop on another thread may just have subscribed it
        self._release()

    def _release(self, active: Optional[Set[Handler]] = None) -> None:
        """Every end of a subscription leads here. Once no call runs, pass the handlers of its bus as `active`."""
        if active is not None:
            active.discard(self)

        forget = self.on_release() if self.on_release else None
        if forget:
            forget(self)

    def is_busy(self) -> bool:
        """Whether closing has to wait for it, beyond what the library knows."""
        return False

    def _has_backlog(self) -> bool:
        return bool(api.evbus_sub_stat(self._handle, "queued") > 0)

    def _explicit_options(self, defaults: Options, queue_size: int) -> Options:
        refuse_resumable(self.spec.options)
        options = {**defaults, **self._identity, **self.spec.options}
        if options.get("ack", "next") not in ACKS:
            raise error(Code.EINVAL, f'ack must be "next" or "call", not {options["ack"]!r}')
        if options.get("ack") == "explicit":
            raise misuse("ack", options["ack"], 'cannot be "explicit": pass "call" to call ack() yourself')
        if "batch" in options:
            raise misuse("batch", options["batch"], "has no effect, because a handler gets single events: remove it")

        options["ack"] = "explicit"
        if self.spec.options.get("key") == "all" and self._in_group and not self._is_pattern:
            options["key"] = "type"  # the same order, but the library knows that it is not this binding's default
        # A batch is acknowledged at its end and leaves the backlog early, so it is only used where neither matters.
        exact = (*SHARED, "poll", "limit", "size", "bytes", "full")
        if str(options.get("concurrency", 1)) == "1" and not any(name in options for name in exact):
            options["batch"] = min(BATCH, max(1, queue_size // 8))
        else:
            options.pop("batch", None)
        return options

    def _call(self, event: Event) -> int:
        """Call a plain function. LATER: it has returned a future, or completes the event itself."""
        enter_handler(event)
        if not self._is_tracked:
            result = self._call_function(event)
            event._has_returned = True
            return result
        event._in_handler = True
        enter_event(event, self._has_inputs, self._in_group)
        result = self._call_function(event)
        event._in_handler, event._has_returned = False, True
        self.whole_calls += not event._completed
        if result != LATER:
            event._completed = True
        return result

    def _discard_locals(self, erase: Eraser, result: int) -> None:
        values = erase()
        if values:
            self._connections.release(values, succeeded=result != FAILED)

    def _call_function(self, event: Event) -> int:
        call = Call(event) if stores else None
        try:
            if self.spec.trace is None:
                result = self.spec.function(event)
            else:
                with self.spec.trace(event):
                    result = self.spec.function(event)
                    if not isinstance(result, FUTURES):
                        refuse_unfinished(result)
            if result is not None:
                return self._follow(event, result)
        except BaseException as problem:
            outcome = self._fail(event, problem)
            if isinstance(problem, KeyboardInterrupt) and threading.current_thread() is threading.main_thread():
                interrupts.append(problem)
            return outcome
        finally:
            if call:
                call.end()
        return LATER if self._manual else HANDLED

    def _follow(self, event: Event, result: object) -> int:
        def done(future: Any) -> None:
            try:
                if self._follow(event, future.result()) == HANDLED:
                    with suppress(Error):  # it is already completed
                        event.ack()
            except BaseException as problem:
                if future.cancelled() and (self._cancelled or self._bus.closing):
                    with suppress(Error):
                        event.requeue()
                else:
                    self._fail(event, problem)

        if isinstance(result, concurrent.futures.Future):
            result.add_done_callback(done)
        elif isinstance(result, asyncio.Future):
            result.get_loop().call_soon_threadsafe(result.add_done_callback, done)
        else:
            refuse_unfinished(result)
            return LATER if self._manual else HANDLED
        return LATER

    def _fail(self, event: Event, problem: BaseException) -> int:
        """Complete the event of a failed call. Never raises, because the event would then count as handled."""
        with suppress(BaseException):
            log.error(FAILURE_LINE, self.pattern, type(problem).__name__, event.id, exc_info=problem)
        rejects = event._refused  # the handler has refused it, whether or not retries are left
        if event.is_request and not (event._answered or self._is_pattern):  # a pattern's handler only observes
            with suppress(Error):  # the request has expired
                if api.evbus_event_is_last_attempt(event.handle):
                    event.refuse(problem)
        # A refused request must not run again. A claim retries every event that is not acknowledged.
        ends_claim = event._refused and "claim" in self.spec.options
        with suppress(Error):  # it is already completed
            if ends_claim:
                event.ack()
            elif rejects:
                event.reject(problem)
            else:
                event.nack(reason=problem)
        return HANDLED if ends_claim else FAILED


class Callback(Handler):
    """With deliver="loop" or "inline", the library calls the function."""

    active: Dict[int, Tuple[Callback, BusHandle]] = {}  # by the number that the library passes to the callbacks
    running: Dict[object, BusHandle] = {}  # by call
    _numbers = itertools.count(1)

    def __init__(self, bus: BusHandle, spec: Spec) -> None:
        super().__init__(bus, spec)
        self.attach(bus)

    def attach(self, bus: BusHandle) -> None:
        number = next(self._numbers)
        self.active[number] = self, bus
        try:
            options = option_string({**self._identity, **self.spec.options})
            self._handle = lib.evbus_subscribe(bus, self.pattern, options, _on_event, number)
        except Exception:
            del self.active[number]
            raise
        self._bus = bus
        bus.handlers.add(self)
        lib.evbus_sub_on_free(self._handle, _on_free)

    def handle(self, bus: BusHandle, address: int) -> int:
        call = object()
        outer = this_thread.handles, this_thread.blocks_bus  # an inline handler may publish to another one
        this_thread.handles += (bus.value,)
        this_thread.blocks_bus = True
        self.running[call] = bus
        erase_locals = local_eraser() if self.spec.options["deliver"] == "loop" else None
        try:
            # The library's threads have a new Python state for each call. An inline call sees the publisher's.
            result = contextvars.copy_context().run(self._call, Event.received(lib.evbus_event_ref(address), bus))
            if erase_locals:
                self._discard_locals(erase_locals, result)
        finally:
            del self.running[call]
            this_thread.handles, this_thread.blocks_bus = outer
        if result == LATER and not self._in_group:  # only groups can defer the result of a callback
            return FAILED if "claim" in self.spec.options else HANDLED
        return result


def _handle(_sub: int, event: int, number: int) -> int:
    try:
        handler, bus = Callback.active[number]
        return handler.handle(bus, event)
    except BaseException:  # after an exception, ctypes may return 0, which is "handled"
        return FAILED


def _forget(number: int) -> None:
    handler, bus = Callback.active.pop(number)
    handler._release(bus.handlers)


_on_event = EVENT_FN(stoppable(_handle, lambda number: Callback.active[number][1]))
_on_free = FREE_FN(_forget)
