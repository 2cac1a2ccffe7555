"""Detects that all shared threads wait for replies from a responder that needs one of them."""

from __future__ import annotations

import threading
from concurrent.futures import wait
from typing import Any, Iterable, Mapping, Optional, TypeVar

from ._answer import Answer
from ._arguments import log
from ._lib import Timeout, lib

T = TypeVar("T")

OVERDUE = 5.0  # seconds after which a longer wait is diagnosed before its timeout
BRIEF = 0.25  # a shorter result() only polls the request


class Starvation:
    def __init__(self, threads: int, handlers: Mapping[int, Any], all: Iterable[Any], is_local: bool) -> None:
        self._threads = threads
        self._handlers = handlers  # those that use the shared threads
        self._all = all  # every handler of the bus
        self._is_local = is_local  # the bus has no Redis
        self._lock = threading.Lock()
        self._blocked = 0  # threads that wait for a reply
        self._overdue = 0  # those of them that have waited for long
        self._found = 0  # how often they were found to block their responder

    def wait(self, answer: Answer[T], type: str, timeout: Optional[float]) -> T:
        """The answer's result. The first thread that times out ends the starvation, so the others use the count."""
        overdue, left = False, timeout
        with self._lock:
            self._blocked += 1
            before = self._found
        try:
            if (timeout is None or timeout > OVERDUE) and not wait([answer], OVERDUE).done:
                with self._lock:
                    self._overdue += 1
                    overdue, waiting = True, self._overdue
                self._check(type, waiting)
                left = timeout and timeout - OVERDUE
            wait([answer], left)
            return answer._result_within(timeout, 0)
        except Timeout as problem:
            if not answer.done() and (timeout or 0) < BRIEF:
                raise
            why = self._check(type, self._blocked) or (self._found != before and self._explain(type, False))
            if not why:
                raise
            raise Timeout(problem.code, f"{problem.message}; {why}") from None
        finally:
            with self._lock:
                self._blocked -= 1
                self._overdue -= overdue

    def _check(self, type: str, waiting: int) -> Optional[str]:
        why = self._explain(type, True) if waiting >= self._threads else None
        with self._lock:
            self._found += why is not None
            is_first = why is not None and self._found == 1
        if is_first:
            log.warning("%s", why)
        return why

    def _explain(self, type: str, needs_backlog: bool) -> Optional[str]:
        """A handler with a wildcard may only observe, so it counts as the responder only if nothing else can reply."""
        for handler in list(self._handlers.values()):
            responds = handler.pattern == type or self._sole_receiver(type) is handler
            if responds and (handler.is_busy() or not needs_backlog):
                return (
                    f"all workers ({self._threads}) wait for replies, and the responder for {handler.pattern} needs "
                    "one: raise the setting workers, or give the responder its own threads with concurrency="
                )
        return None

    def _sole_receiver(self, type: str) -> Any:
        if not self._is_local:
            return None
        found = [one for one in list(self._all) if one.pattern != ">" and lib.evbus_pattern_matches(one.pattern, type)]
        return found[0] if len(found) == 1 else None
