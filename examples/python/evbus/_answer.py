"""Waiting for the library: answers that are on their way, and blocking calls that Ctrl-C can interrupt."""

from __future__ import annotations

import asyncio
import itertools
import json
import math
import os
import threading
import time
from concurrent.futures import Future, wait
from typing import Any, Callable, Dict, Generator, List, NamedTuple, Optional, Tuple, TypeVar, cast

from ._arguments import Seconds, as_timeout
from ._callbacks import stoppable
from ._event import Event
from ._lib import DONE_FN, LIST_FN, REPLY_FN, REPORT_FN, TEXT_FN, BusHandle, Code, ListHandle, Timeout
from ._lib import error, lib
from ._messages import with_timeout

T = TypeVar("T")

SLICE = 0.25  # seconds: the longest call of the library, so that Ctrl-C is heard
OUTCOMES = {1: "acked", 2: "local", 3: "expired", 4: "evicted", 5: "failed", 6: "unknown"}
DUPLICATE = -2


class _Context(threading.local):
    handles: Tuple[Optional[int], ...] = ()  # the addresses of the buses whose handlers it is running
    blocks_bus = False  # the bus waits for this thread, so the thread cannot wait for the bus
    pool: Any = None  # the shared Pool whose handler it is running


this_thread = _Context()
os.register_at_fork(after_in_child=lambda: vars(this_thread).clear())


def in_handler(bus: BusHandle) -> bool:
    return bus.value in this_thread.handles


def check_may_wait() -> None:
    if this_thread.blocks_bus:
        raise error(Code.EDEADLK, 'only a handler with deliver="workers" can wait for an answer')


def patient(given: Optional[Seconds], function: Callable[..., Any], *arguments: object) -> Any:
    """The result of function(*arguments, timeout_ms), which is called again and again until the time is over."""
    timeout = as_timeout(given)
    end = math.inf if timeout is None else time.monotonic() + timeout
    while True:
        left = end - time.monotonic()
        try:
            return function(*arguments, math.ceil(1000 * max(0, min(left, SLICE))))
        except Timeout as problem:
            if timeout is not None and left <= SLICE:
                raise timed_out(problem, timeout) from None


def timed_out(problem: Timeout, timeout: float) -> Timeout:
    """The error of a wait's last slice, as that of the whole wait."""
    return Timeout(problem.code, with_timeout(problem.message, timeout))


class Report(NamedTuple):
    """What became of a published event; see evbus_publish_report(3)."""

    outcome: str  # "acked", "local", "expired", "evicted", "failed" or "unknown"
    error: Optional[Code]
    receivers: Optional[int]  # connections and groups, if known
    duplicate: bool  # the setting publish_dedup has dropped it


class Answer(Future[T]):
    """`await` it, or call result(), which waits. If there is none, both raise evbus.Error."""

    bus: BusHandle
    _convert: Callable[[Any], T]
    _request_type: Optional[str] = None

    def __await__(self) -> Generator[Any, None, T]:
        return asyncio.wrap_future(self).__await__()

    def __bool__(self) -> bool:
        raise TypeError("the answer may not be there yet: await it, or call its result()")

    def exception(self, timeout: Optional[Seconds] = None) -> Optional[BaseException]:
        return super().exception(None if self.done() else as_timeout(timeout))

    def result(self, timeout: Optional[Seconds] = None) -> T:
        timeout = None if self.done() else as_timeout(timeout)
        pool = this_thread.pool
        if self._request_type and pool is not None and pool is self.bus.pool and not self.done():
            check_may_wait()
            return cast(T, pool.starvation.wait(self, self._request_type, timeout))
        return self._result_within(timeout, timeout)

    def _result_within(self, timeout: Optional[float], left: Optional[float]) -> T:
        if not self.done():
            check_may_wait()
        if not wait([self], left).done:
            raise error(Code.ETIMEDOUT, f"no answer came within {round((timeout or 0) * 1000)} ms")
        return super().result()


_expected: Dict[int, Answer[Any]] = {}  # by the number that the library passes to the callbacks
_numbers = itertools.count(1)


def ask(convert: Callable[[Any], T], function: Callable[..., int], bus: BusHandle, *arguments: object) -> Answer[T]:
    """Call one of the library's functions that answer by a callback. `convert` makes a value of its result."""
    answer: Answer[T] = Answer()
    answer.bus = bus  # which is not freed before it has answered
    answer._convert = convert
    answer.set_running_or_notify_cancel()  # what was asked cannot be taken back
    number = next(_numbers)
    _expected[number] = answer
    try:
        function(bus, *arguments, _CALLBACKS[function.argtypes[-2]], number)  # type: ignore[attr-defined]
    except Exception:
        del _expected[number]
        raise
    return answer


def _finish(result: object, code: int, number: int) -> None:
    answer = _expected.pop(number)
    outer, this_thread.blocks_bus = this_thread.blocks_bus, True  # for the answer's callbacks
    try:
        if code:
            raise error(code)
        answer.set_result(answer._convert(result))
    except Exception as problem:
        answer.set_exception(problem)
    finally:
        this_thread.blocks_bus = outer


def as_event(borrowed: int) -> Event:
    return Event.received(lib.evbus_event_ref(borrowed))


def as_events(address: int) -> List[Event]:
    found = ListHandle(address)
    return [as_event(lib.evbus_list_at(found, index)) for index in range(lib.evbus_list_count(found))]


def as_objects(text: bytes) -> List[Dict[str, Any]]:
    return list(json.loads(text))


def as_none(_: object) -> None:
    pass


def _report(_event: int, outcome: int, code: int, receivers: int, number: int) -> None:
    known = receivers if receivers >= 0 else None
    _finish((OUTCOMES[outcome], Code(code) if code else None, known, receivers == DUPLICATE), 0, number)


def _done(result: int, number: int) -> None:
    _finish(result, min(result, 0), number)


_FUNCTIONS: Dict[Any, Callable[..., None]] = {
    REPLY_FN: _finish,
    LIST_FN: _finish,
    TEXT_FN: _finish,
    DONE_FN: _done,
    REPORT_FN: _report,
}
_CALLBACKS = {kind: kind(stoppable(call, lambda number: _expected[number].bus)) for kind, call in _FUNCTIONS.items()}
