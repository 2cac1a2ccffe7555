"""Graceful shutdown: of one bus, and of those that are still open when the process exits."""

from __future__ import annotations

import asyncio
import atexit
import concurrent.futures
import math
import os
import sys
import threading
import time
import weakref
from contextlib import suppress
from ctypes import c_void_p
from typing import Callable, List, Optional, Set

from . import _sigterm
from ._answer import SLICE, as_none, ask, in_handler, patient, timed_out
from ._arguments import INT_MAX, Seconds, as_timeout, log
from ._callbacks import POLL, abandon, drain
from ._crash import excuse, is_crashing
from ._handler import Callback
from ._lib import LOG_FN, BusHandle, Error, Timeout, api, lib
from ._os_exit import call_before_os_exit, flush_all
from ._signals import uninterrupted
from ._subscription import release_own_events
from ._tasks import Tasks, running_loop

UNLIMITED = -1
GRACE = 1.0  # seconds to return unfinished events and save checkpoints, after handlers have used up the timeout
FREE_TIMEOUT = 5.0  # seconds for which the exit hook waits while other threads free dropped buses

_open: weakref.WeakSet[BusHandle] = weakref.WeakSet()
_finalized: Set[int] = set()  # the processes that have a finalizer of multiprocessing


def _begin(bus: BusHandle, timeout_ms: int) -> concurrent.futures.Future[None]:
    """Start closing, or change how long the library waits for events in flight."""
    _sigterm.renew(bus)
    with bus.lock:
        bus.closing = True
        if bus.has_ended:  # the bus's thread must not call Python with an answer
            return concurrent.futures.Future()
        return ask(as_none, api.evbus_close_async, bus, timeout_ms)


def _coroutines(bus: BusHandle) -> List[Tasks]:
    """The subscriptions that the caller's event loop runs."""
    loop = running_loop()
    return [handler for handler in list(bus.handlers) if loop and isinstance(handler, Tasks) and handler.loop is loop]


def _is_busy(bus: BusHandle) -> bool:
    return any(handler.is_busy() for handler in list(bus.handlers))


def _report_loop_states(bus: BusHandle) -> None:
    for handler in list(bus.handlers):
        if isinstance(handler, Tasks):
            handler.report_loop_state()


def _wait(bus: BusHandle, timeout: float, for_handlers: bool = True) -> None:
    """The library gives up on events in flight shortly before its timeout. That suits a loop, which may hold its last
    event forever. A handler is known to be working, so the library waits for it without a limit."""
    end = time.monotonic() + timeout
    was_busy = None
    while True:
        _report_loop_states(bus)
        left = max(0, end - time.monotonic())
        busy = for_handlers and _is_busy(bus)
        if busy != was_busy:
            left_ms = math.ceil(min(left * 1000, INT_MAX))
            if busy and was_busy is None and timeout >= GRACE:
                _begin(bus, left_ms)  # durable subscriptions and leaders start only what fits this time
            closed = _begin(bus, UNLIMITED if busy else left_ms)
            was_busy = busy
        try:
            lib.evbus_close(bus, 0)
            return
        except Timeout as problem:
            if not left:
                bus.close_waited += max(0, timeout)
                raise excuse(timed_out(problem, timeout)) from None
        except Error as loss:  # the bus is closed
            raise excuse(loss) from None
        if closed.done():
            time.sleep(min(left, 0.01))
        else:
            concurrent.futures.wait([closed], min(left, SLICE))


def _timeout(bus: BusHandle, given: Optional[Seconds]) -> float:
    timeout = as_timeout(given)
    return bus.close_timeout if timeout is None else timeout


def close(bus: BusHandle, given: Optional[Seconds]) -> None:
    if not bus or bus.is_abandoned:  # the garbage collector or the exit hook has ended it
        return
    if in_handler(bus):
        _begin(bus, UNLIMITED)
        return

    timeout = _timeout(bus, given)
    if any(handler.is_busy() for handler in _coroutines(bus)):
        log.warning("close() cannot wait for coroutines on their own event loop: use `async with` or aclose()")
        with suppress(Error):
            patient(timeout, lib.evbus_flush, bus)
        _begin(bus, UNLIMITED)
    else:
        _wait(bus, timeout)


async def _on_thread(wait: Callable[..., object], *arguments: object) -> None:
    executor = concurrent.futures.ThreadPoolExecutor(1)  # handlers may occupy the default executor
    try:
        await asyncio.get_running_loop().run_in_executor(executor, wait, *arguments)
    finally:
        executor.shutdown(wait=False)


async def _cancel_busy_coroutines(bus: BusHandle) -> bool:
    """False: there are none."""
    late = [handler for handler in _coroutines(bus) if handler.is_busy()]
    if late:
        log.warning("closing has cancelled the handlers of %s", ", ".join(handler.pattern for handler in late))
        await asyncio.wait([asyncio.ensure_future(handler.cancel_calls()) for handler in late], timeout=GRACE)
    return bool(late)


async def aclose(bus: BusHandle, given: Optional[Seconds]) -> None:
    if not bus or bus.is_abandoned:
        return

    handlers = _coroutines(bus)
    for handler in handlers:
        handler.await_backlog()
    if in_handler(bus) or any(handler.is_caller() for handler in handlers):
        _begin(bus, UNLIMITED)
        return

    timeout = _timeout(bus, given)
    release_own_events(bus)
    was_busy = False  # at the timeout; on a blocked event loop, the handlers may finish before this task continues

    def wait() -> None:
        nonlocal was_busy
        try:
            _wait(bus, timeout)
        finally:
            was_busy = any(handler.is_busy() for handler in handlers)

    try:
        await _on_thread(wait)
    except Timeout:
        if not (await _cancel_busy_coroutines(bus) or was_busy):
            raise
        try:
            await _on_thread(_wait, bus, GRACE)
        except Timeout as problem:
            raise excuse(timed_out(problem, timeout + GRACE)) from None
    for handler in _coroutines(bus):
        await handler.ended(GRACE)


def open_buses() -> List[BusHandle]:
    return [bus for bus in list(_open) if bus.value and bus.pid == os.getpid() and not bus.closing]


def close_at_exit(bus: BusHandle) -> None:
    _open.add(bus)
    call_before_os_exit(_send_outboxes)
    util = sys.modules.get("multiprocessing.util")
    if util and os.getpid() not in _finalized:
        # Children of multiprocessing skip atexit, and forget the finalizers that they have when they start.
        _add_finalizer(None)
        util.register_after_fork(_close_all, _add_finalizer)


def _add_finalizer(_: object) -> None:
    _finalized.add(os.getpid())
    sys.modules["multiprocessing.util"].Finalize(None, _end_child, exitpriority=0)


def _end_child() -> None:
    """Older versions of Python run finalizers before the process waits for its threads, which may still use a bus."""

    def close_last() -> None:
        while True:
            others = [one for one in threading.enumerate() if not one.daemon and one.is_alive()]
            others.remove(threading.current_thread())
            if not others:
                return _close_all()
            others[0].join()

    if not sys.modules["multiprocessing"].parent_process():
        return  # the main process runs atexit
    if not threading.main_thread().is_alive():
        _close_all()
    elif not any(one.name == "evbus-close" for one in threading.enumerate()):
        threading.Thread(target=close_last, name="evbus-close", daemon=False).start()


def _wait_at_exit(bus: BusHandle, end: float) -> None:
    """The time that closing has waited already is granted again only while handlers run or Redis accepts events."""
    while True:
        was_busy, acked = bool(Callback.running) or _is_busy(bus), api.evbus_stat(bus, "acked")
        left = end - time.monotonic()
        timeout = min(left, max(bus.close_timeout - bus.close_waited, GRACE))
        try:
            return _wait(bus, timeout)
        except Timeout:
            if timeout >= left or not (was_busy or api.evbus_stat(bus, "acked") > acked):
                raise


def _finish(bus: BusHandle, start: float) -> None:
    """Wait for a last close_timeout, and then return the jobs that still run."""
    try:
        _wait_at_exit(bus, start + bus.close_timeout)
    except Error as problem:
        log.warning("at exit: %s", problem)
        if _is_busy(bus):
            with suppress(Error):
                _wait(bus, GRACE, for_handlers=False)


def _warn_of_unsent(bus: BusHandle) -> None:
    unsent = api.evbus_stat(bus, "outbox_events") if bus.value else 0
    if unsent > 0:
        log.warning("unconfirmed events (%d) may be lost when the process ends, unless outbox.file is set", unsent)


async def afinish(bus: BusHandle) -> None:
    """Do the exit hook's work for one bus. It is not freed, because the program continues and may still call it."""
    await _on_thread(_finish, bus, time.monotonic())
    _warn_of_unsent(bus)


def _is_blocked(bus: BusHandle) -> bool:
    """Whether freeing would wait for the program's code: a handler, or another callback that does not return soon."""
    end = time.monotonic() + GRACE
    while not any(one is bus for one in list(Callback.running.values())):
        if not bus.is_in_callback:
            return False
        if time.monotonic() > end:
            break
        time.sleep(POLL)
    return True


def _end_callbacks(bus: BusHandle) -> None:
    """A closed bus is not freed, because later exit hooks may read its statistics."""
    with bus.lock:
        bus.closing = bus.has_ended = True

    if api.evbus_mode_name(api.evbus_mode(bus)) == b"closed":
        drain(bus, GRACE)  # its last answers and log lines
        lib.evbus_set_log(bus, 0, LOG_FN(0), None)
        drain(bus, GRACE)  # a line that it was logging meanwhile
    elif _is_blocked(bus):
        _warn_of_unsent(bus)
        lib.evbus_set_log(bus, 0, LOG_FN(0), None)
        abandon(bus)
    else:
        with suppress(Error):
            lib.evbus_close(bus, 0)  # after Ctrl-C, freeing must not wait for Redis
        free(bus)


def _wait_for_dropped(end: float) -> None:
    while BusHandle.being_freed and time.monotonic() < end:
        time.sleep(0.01)


def _send_outboxes() -> None:
    ends = [end for end, _ in list(BusHandle.being_freed.values())]
    flush_all(open_buses())
    _wait_for_dropped(max(ends, default=0))


def _free_dropped() -> None:
    for _, closed in list(BusHandle.being_freed.values()):
        closed.set()
    _wait_for_dropped(time.monotonic() + FREE_TIMEOUT)


@atexit.register
def _close_all() -> None:
    """Afterwards no thread of these buses calls Python, which is about to end."""
    start = time.monotonic()
    buses = [bus for bus in list(_open) if bus.value and bus.pid == os.getpid() and not bus.has_ended]
    try:
        for bus in buses if is_crashing() else []:
            api.evbus_note_crash(bus)
        for bus in buses:
            _finish(bus, start)
        _wait_for_dropped(max([start] + [end for end, _ in list(BusHandle.being_freed.values())]))
    finally:  # also after Ctrl-C
        with uninterrupted():
            for bus in filter(None, buses):  # another thread may have freed one
                _end_callbacks(bus)
            _free_dropped()


class _AfterExitHooks:
    """Closes the buses that later exit hooks have opened.

    atexit releases the arguments of its hooks when all have run, even of one that was registered too late to run.
    """

    def __del__(self) -> None:
        if not (sys.is_finalizing() or sys._getframe().f_back):  # with a caller, this is atexit._clear()
            for bus in list(_open):  # an outage must not delay the end any further: see _wait_at_exit()
                bus.close_waited = bus.close_timeout
            _close_all()


def free(bus: BusHandle) -> None:
    """Free a bus that other threads may be using: their next calls get NULL, and the present ones end soon."""
    if bus.is_abandoned:
        return
    pointer, bus.value = c_void_p(bus.value), None
    time.sleep(SLICE)
    lib.evbus_free(pointer)


atexit.register(id, _AfterExitHooks())
os.register_at_fork(after_in_child=Callback.running.clear)
