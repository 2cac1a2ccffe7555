"""Releases the connections that a handler call has left in thread-local storage.

A discarded connection that is part of a reference cycle, as Django's is, stays open until a garbage collection. Only
the collector knows whether something else still uses it, so this module runs the collector and never calls close().
"""

from __future__ import annotations

import gc
import sys
import time
import types
import weakref
from contextlib import suppress
from itertools import chain, starmap
from typing import Any, Dict, List, Optional

from ._options import log

SEARCHED = 100  # maximum number of objects that are examined after a call
NOT_SEARCHED = (type, types.ModuleType, types.FunctionType, types.FrameType, types.GeneratorType, types.CoroutineType)
CONTAINERS = (dict, list, tuple, set, frozenset)
ADDRESS_LIFETIME = 10.0  # seconds for which an address is taken to identify an object
FUTILE_LIMIT = 16  # after this many consecutive full collections that released nothing, they are rationed
FUTILE_PAUSE = 50  # the pause between rationed collections, as a multiple of their duration
COLLECTOR_WAIT = 5.0  # seconds to wait for another thread's collection


class Watch:
    """Observes an object without keeping it. Some, such as sqlite3's connections, allow no weak reference."""

    def __init__(self, target: object) -> None:
        self.address, self.kind = id(target), type(target)
        self._expires = time.monotonic() + ADDRESS_LIFETIME
        self._is_tracked = gc.is_tracked(target)
        self._reference: Optional[weakref.ref[object]] = None
        self._held: object = None
        try:
            self._reference = weakref.ref(target)
        except TypeError:
            self._held = target

    def survives_discarding(self) -> bool:
        if self._reference:
            return self.exists()
        held, self._held = self._held, None
        alone = object()
        return sys.getrefcount(held) > sys.getrefcount(alone)

    def exists(self) -> bool:
        if self._reference:
            return self._reference() is not None
        if not self._is_tracked:  # the collector does not list it
            return True
        # The list exists only during one instruction: holding a tuple that another thread is building would break it.
        return self.address in map(id, chain.from_iterable(starmap(gc.get_objects, [()])))

    def is_current(self) -> bool:
        """Whether the address still stands for the same object."""
        return self.exists() if self._reference else time.monotonic() < self._expires


def _is_closed(connection: Any) -> bool:
    django = sys.modules.get("django.db.backends.base.base")
    with suppress(Exception):
        if django and isinstance(connection, django.BaseDatabaseWrapper):
            return connection.connection is None
        return connection.closed in (True, 1)
    return False


def _find_open(values: List[Any]) -> List[Any]:
    """The objects with a close() method among the values and what they refer to, nearest first."""
    found, seen = [], set()
    pending = values[:SEARCHED]
    for value in pending:
        kind = type(value)
        if id(value) in seen or issubclass(kind, NOT_SEARCHED):
            continue
        seen.add(id(value))
        if kind not in CONTAINERS and any("close" in vars(base) for base in kind.__mro__):
            if not _is_closed(value):
                found.append(value)
        elif len(pending) < SEARCHED and (kind not in CONTAINERS or len(value) <= SEARCHED):
            pending += [part for part in gc.get_referents(value) if type(part) not in (str, int)][:SEARCHED]
    return found


def _collect_all() -> bool:
    """False: gc.collect() did nothing, because another thread's collection is running finalizers."""

    def canary() -> None:
        pass

    vars(canary)["cycle"] = canary
    reference = weakref.ref(canary)
    del canary
    gc.collect()
    return reference() is None


class Connections:
    """What the calls of one subscription leave open. No lock is needed: a race only costs a collection."""

    _next_collection = 0.0  # of the process, so that full collections take at most half of its time

    def __init__(self, pattern: str) -> None:
        self._pattern = pattern
        self._shared: Dict[int, Watch] = {}  # by address: objects that have survived a full collection
        self._futile = 0
        self._paused_until = 0.0
        self._has_logged = False

    def release(self, values: List[Any]) -> None:
        """Empty the list, which has the last references to discarded values, and free what they hold open."""
        watches = [Watch(one) for one in _find_open(values) if not self._is_shared(one)]
        values.clear()
        if not watches:
            return
        left = [watch for watch in watches if watch.survives_discarding()]
        if left and time.monotonic() >= self._paused_until:
            left = self._collect(left)
        released = [watch for watch in watches if watch not in left]
        if released and not self._has_logged:
            self._has_logged = True
            kind = released[0].kind
            with suppress(Exception):  # a logging filter must not end the worker thread
                log.warning(
                    "the handler of %s left a %s open in thread-local storage, which is discarded after each call. "
                    "Pass keep_thread_locals=True to Bus() to reuse connections, or close them in the handler.",
                    self._pattern,
                    f"{kind.__module__}.{kind.__qualname__}",
                )

    def _is_shared(self, target: object) -> bool:
        watch = self._shared.get(id(target))
        return watch is not None and watch.is_current()

    def _collect(self, watches: List[Watch]) -> List[Watch]:
        """Returns those that are still in use."""
        gc.collect(1)  # cheap, and enough unless another collection ran during the call
        left = [watch for watch in watches if watch.exists()]
        end = time.monotonic() + COLLECTOR_WAIT
        while left and time.monotonic() < end:
            start = time.monotonic()
            collected = start >= Connections._next_collection and _collect_all()
            duration = time.monotonic() - start
            if collected:
                Connections._next_collection = start + 2 * duration
            else:  # one collection then serves all threads that have waited
                time.sleep(max(0.001, min(Connections._next_collection - start, COLLECTOR_WAIT)))
            left = [watch for watch in left if watch.exists()]
            if collected:
                self._futile = self._futile + 1 if len(left) == len(watches) else 0
                if self._futile >= FUTILE_LIMIT:
                    self._paused_until = time.monotonic() + FUTILE_PAUSE * duration
                known = [watch for watch in list(self._shared.values()) if watch.is_current()]
                self._shared = {watch.address: watch for watch in known + left}
                break
        return left
