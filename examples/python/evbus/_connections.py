"""Releases the connections that a handler call has left in thread-local storage.

A discarded connection that is part of a reference cycle, as Django's and sqlite3's are, stays open until a garbage
collection. It cannot wait for a later one even outside a transaction, because it may hold an advisory lock or an
unfinished SELECT. So an idle connection is closed if it is provably unreachable, which leaves the memory to Python's
own collections. For anything else this module runs the collector, which alone knows whether it is still in use.
"""

from __future__ import annotations

import gc
import sys
import weakref
from contextlib import suppress
from itertools import chain, starmap
from time import CLOCK_MONOTONIC, clock_gettime, sleep
from typing import Any, Dict, List, Optional

from . import _drivers
from ._arguments import log
from ._garbage import CONTAINERS, NOT_SEARCHED, keep_unreachable, nearby

SEARCHED = 100  # maximum number of objects that are examined after a call
ADDRESS_LIFETIME = 10.0  # seconds for which an address is taken to identify an object
FUTILE_LIMIT = 16  # after this many consecutive full collections that released nothing, they are rationed
FUTILE_PAUSE = 50  # the pause between rationed collections, as a multiple of their duration
COLLECTOR_WAIT = 5.0  # seconds to wait for another thread's collection


def _now() -> float:
    """Not time.monotonic(), which tests replace or freeze."""
    return clock_gettime(CLOCK_MONOTONIC)


def _weak_reference(target: object) -> Optional[weakref.ref[object]]:
    """A reference that ends with the target. A connection of sqlite3 allows none; since 3.11 its cache does."""
    with suppress(TypeError):
        return weakref.ref(target)
    for part in gc.get_referents(target):
        if type(part).__module__ == "functools" and getattr(part, "__wrapped__", None) is target:
            with suppress(TypeError):
                return weakref.ref(part)
    return None


class Watch:
    """Observes an object without keeping it from being collected."""

    def __init__(self, target: object) -> None:
        self.address = id(target)
        self._expires = _now() + ADDRESS_LIFETIME
        self._reference = _weak_reference(target)
        self._held = None if self._reference else target
        # One that is no part of a cycle can be held during a collection. Its reference count then shows the result.
        self._is_acyclic = not gc.is_tracked(target) or _drivers.is_connection(target)

    def survives_discarding(self) -> bool:
        if self._reference:
            return self.exists()
        survives = self._has_other_holders()
        if not (survives and self._is_acyclic):
            self._held = None
        return survives

    def _has_other_holders(self) -> bool:
        alone = [object()]
        return self._held is not None and sys.getrefcount(self._held) > sys.getrefcount(alone[0])

    def exists(self) -> bool:
        if self._reference:
            return self._reference() is not None
        if self._is_acyclic:
            return self.survives_discarding()
        # The list exists only during one instruction: holding a tuple that another thread is building would break it.
        return self.address in map(id, chain.from_iterable(starmap(gc.get_objects, [()])))

    def end(self) -> None:
        """Afterwards only is_current() may be called."""
        self._held = None

    def is_current(self) -> bool:
        """Whether the address still stands for the same object."""
        return self.exists() if self._reference else _now() < self._expires


def _find_open(values: List[Any]) -> List[Any]:
    """The objects with a close() method among the values and what they refer to, nearest first."""
    found, seen = [], set()
    pending = values[:SEARCHED]
    for value in pending:
        kind = type(value)
        if id(value) in seen or issubclass(kind, NOT_SEARCHED):
            continue
        seen.add(id(value))
        if _drivers.has_close(value):
            parts = _drivers.idle_session_parts(value)
            if parts is not None:
                pending += parts
            elif not _drivers.is_closed(value):
                found.append(value)
        elif len(pending) < SEARCHED and (kind not in CONTAINERS or len(value) <= SEARCHED):
            pending += [part for part in gc.get_referents(value) if type(part) not in (str, int)][:SEARCHED]
    return found


def _wrapped_connections(holder: object) -> List[Any]:
    """The open connections in an object's attributes. One of sqlite3 outlives its holder, being a cycle itself."""
    parts = gc.get_referents(holder)[:SEARCHED]
    parts += gc.get_referents(*(part for part in parts if type(part) is dict and len(part) <= SEARCHED))
    return [part for part in parts if _drivers.is_connection(part) and not _drivers.is_closed(part)]


def _close_idle(values: List[Any], found: List[Any]) -> List[Watch]:
    """Discard the values, and close the idle connections that only they kept alive.

    What may still be open either stays in `found` or is in the result.
    """
    garbage = nearby(found + values)
    hidden = {id(one) for one in garbage if _drivers.has_close(one) and not _drivers.is_closed(one)} - set(
        map(id, found)
    )
    if hidden:  # such as a lock file in an attribute of Django's connection, which no collection would free now
        keep_unreachable(garbage, values, found)
        found += [one for one in garbage if id(one) in hidden]
    watches = [Watch(one) for one in found if not _drivers.is_idle(one)]
    watched = {watch.address for watch in watches}
    garbage[:] = [one for one in garbage if id(one) not in watched and not _drivers.has_finalizer(one)]
    found[:] = filter(_drivers.is_idle, found)  # a Watch would count as a user of these
    values.clear()
    _close_unreachable(garbage, found)
    # The call's other garbage may refer to them, such as the traceback of a caught exception. The youngest generation
    # comes first, because collecting the next one moves the objects of other threads' calls out of reach.
    for generation in (0, 1):
        if found:
            gc.collect(generation)
            _close_unreachable(garbage, found)
    return watches


def _close_unreachable(objects: List[Any], found: List[Any]) -> None:
    """Close the idle connections among the unreachable objects, and remove them from `found`."""
    unreachable = objects[:]
    keep_unreachable(unreachable, objects, found)
    _drivers.close_idle(unreachable)
    found[:] = [one for one in found if not _drivers.is_closed(one)]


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

    def release(self, values: List[Any], succeeded: bool) -> None:
        """Empty the list, which has the last references to discarded values, and free what they hold open."""
        found = self._find_unshared([one for one in _find_open(values) if not _drivers.return_to_pool(one)])
        kinds = {id(one): type(one) for one in found}
        watches = _close_idle(values, found) if succeeded and any(map(_drivers.is_idle, found)) else []
        watches += map(Watch, found)
        found.clear()
        values.clear()
        left = [watch for watch in watches if watch.survives_discarding()]
        if left and _now() >= self._paused_until:
            left = self._collect(left)
        for watch in left:
            watch.end()
            kinds.pop(watch.address, None)
        if kinds and not self._has_logged:
            self._has_logged = True
            kind = next(iter(kinds.values()))
            with suppress(Exception):  # a logging filter must not end the worker thread
                log.warning(
                    "the handler of %s left a %s open in thread-local storage, which is discarded after each call. "
                    "Pass keep_thread_locals=True to Bus() to reuse connections, or close them in the handler.",
                    self._pattern,
                    f"{kind.__module__}.{kind.__qualname__}",
                )

    def _find_unshared(self, objects: List[Any]) -> List[Any]:
        found = [one for one in objects if not self._is_shared(one)]
        found += [part for one in found for part in _wrapped_connections(one) if not self._is_shared(part)]
        return list({id(one): one for one in found}.values())

    def _is_shared(self, target: object) -> bool:
        watch = self._shared.get(id(target))
        return watch is not None and watch.is_current()

    def _collect(self, watches: List[Watch]) -> List[Watch]:
        """Returns those that are still in use."""
        gc.collect(1)  # cheap, and enough unless another collection ran during the call
        left = [watch for watch in watches if watch.exists()]
        end = _now() + COLLECTOR_WAIT
        while left and _now() < end:
            start = _now()
            collected = start >= Connections._next_collection and _collect_all()
            duration = _now() - start
            if collected:
                Connections._next_collection = start + 2 * duration
            else:  # one collection then serves all threads that have waited
                sleep(max(0.001, min(Connections._next_collection - start, COLLECTOR_WAIT)))
            left = [watch for watch in left if watch.exists()]
            if collected:
                self._futile = self._futile + 1 if len(left) == len(watches) else 0
                if self._futile >= FUTILE_LIMIT:
                    self._paused_until = _now() + FUTILE_PAUSE * duration
                known = [watch for watch in list(self._shared.values()) if watch.is_current()]
                self._shared = {watch.address: watch for watch in known + left}
                break
        return left
