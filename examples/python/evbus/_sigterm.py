"""Decides when a bus asks for the library's handler of SIGTERM, which Python neither knows of nor restores.

The first publish call asks, because SDL and curses install their own handlers only over the default action.
"""

from __future__ import annotations

import weakref
from _signal import SIGTERM, getsignal  # type: ignore  # signal.getsignal() converts its result, which is slow
from contextlib import suppress
from typing import Optional

from ._lib import BusHandle, Error, api


def publishing(bus: BusHandle) -> BusHandle:
    """Return the bus, for a call that adds to its outbox."""
    if id(getsignal(SIGTERM)) != bus.sigterm_handler_id:
        _ask(bus)
    return bus


def renew(bus: Optional[BusHandle]) -> None:
    """Ask again if the bus has published, because signal.signal() may have removed the library's handler since."""
    if bus and bus.sigterm_handler_id and not bus.has_ended:
        _ask(bus)


def _ask(bus: BusHandle) -> None:
    """uvicorn restores the default action, which frees its handler, and then raises the signal again."""
    handler, weak_bus = getsignal(SIGTERM), weakref.ref(bus)
    with suppress(TypeError):  # not a function
        bus.sigterm_watch = weakref.ref(handler, lambda _: renew(weak_bus()))
    with suppress(Error):  # the bus also works without it
        api.evbus_send_at_sigterm(bus, 0)
    bus.sigterm_handler_id = id(handler)
