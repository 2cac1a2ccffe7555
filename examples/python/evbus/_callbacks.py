"""Ends the calls from a bus's thread into Python. Such a call crashes or hangs once the interpreter finalizes."""

from __future__ import annotations

import ctypes
import sys
import time
from typing import Any, Callable, TypeVar

from ._lib import DONE_FN, BusHandle, api

T = TypeVar("T")

POLL = 0.001  # seconds

_libc = ctypes.CDLL(None)


def _stop_if_abandoned(bus: BusHandle) -> None:
    while bus.is_abandoned:
        bus.is_in_callback = True
        _libc.pause()


def stoppable(function: Callable[..., T], bus_of: Callable[[int], BusHandle]) -> Callable[..., T]:
    """Wrap a callback that runs the program's code, which may block. `bus_of` gets the callback's last argument."""

    def call(*arguments: Any) -> T:
        if sys._getframe().f_back:  # one of Python's own threads, or a nested callback
            return function(*arguments)

        bus = bus_of(arguments[-1])
        bus.is_in_callback = True
        _stop_if_abandoned(bus)
        try:
            return function(*arguments)
        finally:
            bus.is_in_callback = False  # first, so that abandon() relies only on a thread that will see its flag
            _stop_if_abandoned(bus)

    return call


def abandon(bus: BusHandle) -> None:
    """Stop the bus's thread for ever, in its current or next callback. The bus can never be freed afterwards."""
    bus.is_abandoned = True
    stop = DONE_FN(lambda *_: _stop_if_abandoned(bus))
    bus.leaked = stop, [handler._handle for handler in list(bus.handlers)]  # unsubscribing would wait for the thread
    api.evbus_close_async(bus, 0, stop, None)  # the thread may be idle
    while not bus.is_in_callback:
        time.sleep(POLL)


def drain(bus: BusHandle, timeout: float) -> None:
    """Wait until a closed bus has returned from its pending callbacks. Abandon it if one outlasts the timeout."""
    if bus.is_abandoned:
        return

    # A Python callback cannot report that its thread has left Python. The library calls this C function instead, with
    # the result 0, which is CLOCK_REALTIME.
    reached = (ctypes.c_int64 * 2)()
    api.evbus_close_async(bus, -1, ctypes.cast(_libc.clock_gettime, DONE_FN), reached)
    end = time.monotonic() + timeout
    while not any(reached):
        if bus.is_in_callback and time.monotonic() > end:
            return abandon(bus)
        time.sleep(POLL)
