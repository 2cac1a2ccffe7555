"""Keeps the processes of a pool from becoming workers.

With "spawn" and "forkserver", multiprocessing imports the main module again in each child.
"""

from __future__ import annotations

import functools
import sys
from typing import Callable, Dict, Optional

from ._arguments import Seconds
from ._handler import Spec
from ._subscription import Subscription


def stays_in_parent(function: object) -> bool:
    """Whether such an import is running, and the main module has defined the function."""
    process = sys.modules.get("multiprocessing.process")
    if not (process and getattr(process.current_process(), "_inheriting", False)):
        return False

    while isinstance(function, functools.partial):
        function = function.func
    return getattr(function, "__module__", None) == "__mp_main__"


class Deferred(Subscription):
    """Stands for a subscription that starts only if the child enters its bus."""

    def __init__(self, spec: Spec) -> None:
        super().__init__(spec.pattern)
        self._spec: Optional[Spec] = spec  # None: cancelled
        self._started: Optional[Subscription] = None

    def start(self, subscribe: Callable[[Spec], Subscription]) -> Optional[Subscription]:
        if self._spec:
            self._started = subscribe(self._spec)
        return self._started

    def wait(self, timeout: Optional[Seconds] = None) -> None:
        """It returns at once before the start, because an error would break the pool."""
        if self._started:
            self._started.wait(timeout)

    def stats(self) -> Dict[str, int]:
        return self._started.stats() if self._started else super().stats()

    def cancel(self) -> None:
        self._spec = None
        if self._started:
            self._started.cancel()

    async def abort(self) -> None:
        self._spec = None
        if self._started:
            await self._started.abort()
