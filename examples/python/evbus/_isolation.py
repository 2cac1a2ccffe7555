"""Keeps the context variables and the thread-local values of one handler call from reaching the next."""

from __future__ import annotations

import ctypes
import functools
import gc
import sys
import threading
import types
import weakref
from concurrent.futures import Future
from contextvars import Context
from typing import Any, Awaitable, Callable, Generator, List, Optional, TypeVar

T = TypeVar("T")
Eraser = Callable[[], List[Any]]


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


def local_eraser() -> Optional[Eraser]:
    """A function that removes what the current thread stores in any threading.local from now on, and returns it.

    A thread for each call would cost several times as much as the rest of a delivery, but Python has no API for this.
    The method is therefore tried first. None: it does not work in this interpreter.
    """
    if not _can_erase():
        return None
    erase_locals = _new_eraser()

    def erase() -> List[Any]:
        return erase_locals() + _erase_asgiref() if "asgiref.local" in sys.modules else erase_locals()

    return erase


@functools.lru_cache(maxsize=None)
def _can_erase() -> bool:
    try:
        erase = _new_eraser()
        probe = threading.local()
        probe.value = True
        return erase() == [True] and not hasattr(probe, "value")
    except Exception:
        return False


def _erase_asgiref() -> List[Any]:
    """Django's state is in asgiref's Local, whose older versions store it in attributes of the Thread object."""
    attributes = vars(threading.current_thread())
    return [attributes.pop(name, None) for name in list(attributes) if name.startswith("_asgiref_local_impl_")]


def _values(watcher: weakref.ref[Any]) -> List[Any]:
    """The current thread's values in the threading.local that watches for the thread's end by this reference."""
    bound = getattr(watcher.__callback__, "__self__", None)
    reference = bound[0] if isinstance(bound, tuple) else bound
    local = reference() if isinstance(reference, weakref.ref) else None
    return [] if local is None else list(threading.local.__getattribute__(local, "__dict__").values())


@functools.lru_cache(maxsize=None)
def _state_getter() -> Callable[[], int]:
    return ctypes.PYFUNCTYPE(ctypes.c_void_p)(("PyThreadState_GetDict", ctypes.pythonapi))


def _dictionary_eraser() -> Eraser:
    """Before CPython 3.13, the thread's state has a dictionary with an entry for each threading.local."""
    state = ctypes.cast(_state_getter()(), ctypes.py_object).value
    kept = set(state)

    def erase() -> List[Any]:
        values: List[Any] = []
        if len(state) != len(kept):
            for key in state.keys() - kept:
                if str(key).startswith(("thread.local.", "_thread._local.")):
                    for watcher in weakref.getweakrefs(state.get(key)):
                        values += _values(watcher)
                    state.pop(key, None)
        return values

    return erase


def _watcher_eraser() -> Eraser:
    """Since CPython 3.13, each threading.local watches for the thread's end by a weak reference with a callback."""
    probe = threading.local()
    ((watcher,),) = [part for part in gc.get_referents(probe) if isinstance(part, set)]
    sentinel = watcher()
    kept = weakref.getweakrefs(sentinel)
    kept_ids = set(map(id, kept))

    def erase() -> List[Any]:
        values: List[Any] = []
        if weakref.getweakrefcount(sentinel) != len(kept):
            for reference in weakref.getweakrefs(sentinel):
                if id(reference) not in kept_ids and reference.__callback__:
                    values += _values(reference)
                    reference.__callback__(reference)
        return values

    return erase


_new_eraser = _watcher_eraser if sys.version_info >= (3, 13) else _dictionary_eraser
