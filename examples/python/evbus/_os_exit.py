"""Sends the outboxes at os._exit(), which runs no exit hook. RQ and Celery end their child processes with it."""

from __future__ import annotations

import functools
import os
import time
from contextlib import suppress
from typing import Callable, List, NoReturn

from ._answer import patient
from ._lib import BusHandle, Error, Timeout, lib

_is_wrapped = False


def _is_flushed(bus: BusHandle, timeout: float, is_last: bool) -> bool:
    try:
        patient(timeout, lib.evbus_flush, bus)
    except Error as problem:
        if isinstance(problem, Timeout) and not is_last:
            return False
        with suppress(OSError):  # not logged: a thread that hangs may hold the lock of a log handler
            os.write(2, f"evbus: at os._exit(): {problem}\n".encode())
    return True


def flush_all(buses: List[BusHandle]) -> None:
    """It does not close them: that would acknowledge or return the events that the program is still working on."""
    start = time.monotonic()
    for bus in [bus for bus in buses if not _is_flushed(bus, 0, is_last=False)]:  # all now send their batches
        _is_flushed(bus, max(0, start + bus.close_timeout - time.monotonic()), is_last=True)


def call_before_os_exit(hook: Callable[[], None]) -> None:
    """Wrap os._exit(), once. A forked child inherits the wrapper."""
    global _is_wrapped
    if _is_wrapped:
        return
    _is_wrapped = True
    real_exit = os._exit

    @functools.wraps(real_exit)
    def call_and_exit(status: int) -> NoReturn:
        try:
            hook()
        finally:  # also after Ctrl-C
            real_exit(status)

    call_and_exit.__module__ = "os"  # pickle looks it up there, and posix still has the real one
    os._exit = call_and_exit
