"""The handlers that a Bus keeps for later: for its next event loop, and for its next `with` block.

A handler can end on any thread, and in a signal handler. So this module takes no lock, and iterates over copies.
"""

from __future__ import annotations

import os
import threading
import weakref
from typing import Dict, Iterable

from ._arguments import log
from ._handler import Handler
from ._lib import BusHandle
from ._tasks import Tasks

NO_LOOP_WARNING = 5.0  # seconds after which a coroutine handler without an event loop is reported

_timers: Dict[Roster, threading.Timer] = {}  # for that warning


class Roster:
    def __init__(self) -> None:
        self.declared: Dict[int, Tasks] = {}  # by id: coroutine handlers that were subscribed without an event loop
        self._permanent: Dict[int, Handler] = {}  # by id: the handlers at the first `with`
        self._has_warned = False

    def declare(self, handler: Tasks) -> None:
        handler.on_release = weakref.WeakMethod(self._forget)
        is_first = not self.declared
        self.declared[id(handler)] = handler

        if is_first and not self._has_warned:
            timer = threading.Timer(NO_LOOP_WARNING, self._warn_without_loop)
            timer.daemon = True
            if _timers.setdefault(self, timer) is timer:
                timer.start()

    def make_permanent(self, running: Iterable[Handler]) -> None:
        """Keep these and the declared handlers for restore(), until they are cancelled."""
        for handler in [*self.declared.values(), *running]:
            handler.on_release = weakref.WeakMethod(self._forget)
            self._permanent[id(handler)] = handler
            if handler._cancelled:
                self._forget(handler)

    def restore(self, bus: BusHandle) -> None:
        """Subscribe the permanent handlers on the successor of a closed bus."""
        handlers = list(self._permanent.values())
        self.declared = {id(handler): handler for handler in handlers if isinstance(handler, Tasks)}
        for handler in handlers:
            handler.attach(bus)

    def drop_declared(self) -> None:
        """The bus is closing, so no event loop will start them."""
        self.declared = {}
        self.stop_timer()

    def _forget(self, handler: Handler) -> None:
        if handler._cancelled:
            self._permanent.pop(id(handler), None)
        if self.declared.pop(id(handler), None) and not self.declared:
            self.stop_timer()

    def stop_timer(self) -> None:
        timer = _timers.pop(self, None)
        if timer:
            timer.cancel()

    def _warn_without_loop(self) -> None:
        _timers.pop(self, None)
        patterns = ", ".join(one.pattern for one in list(self.declared.values()) if not one.has_started)
        if patterns:
            self._has_warned = True
            log.warning("the handlers of %s wait for an event loop: use `async with bus` or bus.run()", patterns)


def _stop_timers() -> None:
    """After a fork, the event loops are in the children."""
    for roster in list(_timers):
        roster.stop_timer()


os.register_at_fork(after_in_parent=_stop_timers, after_in_child=_timers.clear)
