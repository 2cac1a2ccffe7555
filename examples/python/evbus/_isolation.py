"""Keeps the context variables and the thread-local values of one handler call from reaching the next."""

from __future__ import annotations

import ctypes
import gc
import sys
import threading
import types
import weakref
from concurrent.futures import Future
from contextvars import Context
from typing import Any, Awaitable, Callable, Generator, Optional, TypeVar

T = TypeVar("T")


@types.coroutine
def await_in(context: Context, awaitable: Awaitable[T]) -> Generator[Any, Any, T]:
    """Await in another context. A task for each call would cost several times as much as the rest of a delivery."""
    steps = awaitable.__await__()
    step: Callable[[Any], Any] = steps.send
    argument: object = None
    while True:
        try:
            waiting = context.run(step, argument)
        except StopIteration as end:
            return end.value  # type: ignore[no-any-return]
        finally:
            argument = None  # an exception must not refer to itself through this frame
        try:
            step, argument = steps.send, (yield waiting)
        except BaseException as problem:
            step, argument = steps.throw, problem


def on_new_thread(function: Callable[..., T], *arguments: object) -> T:
    """Call a function on a thread of its own. Ctrl-C interrupts the wait for its result."""
    result: Future[T] = Future()

    def run() -> None:
        try:
            result.set_result(function(*arguments))
        except BaseException as problem:
            result.set_exception(problem)

    threading.Thread(target=run, name="evbus-call", daemon=True).start()
    return result.result()


def local_eraser() -> Optional[Callable[[], None]]:
    """A function that discards what the current thread stores in any threading.local from now on.

    A thread for each call would cost several times as much as the rest of a delivery, but Python has no API for this.
    The method is therefore tried first. None: it does not work in this interpreter.
    """
    try:
        erase = _watcher_eraser() if sys.version_info >= (3, 13) else _dictionary_eraser()
        probe = threading.local()
        probe.value = True
        erase()
    except Exception:
        return None
    return None if hasattr(probe, "value") else erase


def _dictionary_eraser() -> Callable[[], None]:
    """Before CPython 3.13, the thread's state has a dictionary with an entry for each threading.local."""
    address = ctypes.PYFUNCTYPE(ctypes.c_void_p)(("PyThreadState_GetDict", ctypes.pythonapi))()
    state = ctypes.cast(address, ctypes.py_object).value
    kept = set(state)

    def erase() -> None:
        if len(state) != len(kept):
            for key in state.keys() - kept:
                if str(key).startswith(("thread.local.", "_thread._local.")):
                    state.pop(key, None)

    return erase


def _watcher_eraser() -> Callable[[], None]:
    """Since CPython 3.13, each threading.local watches for the thread's end by a weak reference with a callback."""
    probe = threading.local()
    ((watcher,),) = [part for part in gc.get_referents(probe) if isinstance(part, set)]
    sentinel = watcher()
    kept = weakref.getweakrefs(sentinel)
    kept_ids = set(map(id, kept))

    def erase() -> None:
        if weakref.getweakrefcount(sentinel) != len(kept):
            for reference in weakref.getweakrefs(sentinel):
                if id(reference) not in kept_ids and reference.__callback__:
                    reference.__callback__(reference)

    return erase
