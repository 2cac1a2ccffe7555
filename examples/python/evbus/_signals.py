"""The signal handlers of the exit hook, and those of Bus.serve(), which a forked child must not keep.

With a handler written in Python, a child would miss SIGTERM just after the fork, and while it is in a C function.
"""

from __future__ import annotations

import os
import signal
import threading
from contextlib import contextmanager, suppress
from typing import Any, Callable, Dict, Iterable, Iterator, List, Tuple

NUMBERS = (signal.SIGINT, signal.SIGTERM)

_installed: List[Tuple[object, Dict[signal.Signals, Any]]] = []  # each handler, and those that it replaced
_masks: Dict[int, Iterable[int]] = {}  # of the threads that are forking


@contextmanager
def on_termination(stop: Callable[[], object]) -> Iterator[None]:
    """Within the block, SIGTERM and the first Ctrl-C call `stop`. Only for the main thread."""
    previous = {number: signal.getsignal(number) or signal.SIG_DFL for number in NUMBERS}

    def on_signal(*_: object) -> None:
        signal.signal(signal.SIGINT, previous[signal.SIGINT])  # a second Ctrl-C interrupts closing
        stop()

    _installed.append((on_signal, previous))
    try:
        for number in NUMBERS:
            signal.signal(number, on_signal)
        yield
    finally:
        for number, handler in previous.items():
            signal.signal(number, handler)
        _installed.remove((on_signal, previous))


@contextmanager
def uninterrupted() -> Iterator[None]:
    """Defer the program's signal handlers to the end of the block, because they may raise an exception."""
    previous: Dict[int, Any] = {}
    received: List[int] = []
    try:
        with suppress(ValueError):  # not the main thread, which alone runs them
            for number in range(1, signal.NSIG):
                if callable(signal.getsignal(number)):
                    previous[number] = signal.signal(number, lambda number, _: received.append(number))
        yield
    finally:
        for number, handler in previous.items():
            signal.signal(number, handler)
        for number in received:
            previous[number](number, None)


def _block() -> None:
    if _installed:
        _masks[threading.get_ident()] = signal.pthread_sigmask(signal.SIG_BLOCK, NUMBERS)


def _unblock() -> None:
    mask = _masks.pop(threading.get_ident(), None)
    if mask is not None:
        signal.pthread_sigmask(signal.SIG_SETMASK, mask)


def _is_from_asyncio(handler: object) -> bool:
    """Since Python 3.11, asyncio.run() replaces the default handler of SIGINT with one that needs its event loop."""
    return getattr(getattr(handler, "func", None), "__module__", None) == "asyncio.runners"


def _restore_in_child() -> None:
    for own, previous in reversed(_installed):
        for number, handler in previous.items():
            if signal.getsignal(number) in (own, handler):  # else the program has installed another since
                signal.signal(number, signal.default_int_handler if _is_from_asyncio(handler) else handler)
    _unblock()


os.register_at_fork(before=_block, after_in_parent=_unblock, after_in_child=_restore_in_child)
