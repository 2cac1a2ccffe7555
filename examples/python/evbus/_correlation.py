"""The correlation id of the current context."""

from __future__ import annotations

import weakref
from contextlib import contextmanager
from contextvars import ContextVar
from typing import Iterator, Optional

from ._arguments import Name, as_optional_text
from ._event import Event
from ._lib import lib

_scope: ContextVar[Optional[str]] = ContextVar("evbus_correlation", default=None)
# A weak reference, because a task can outlive its handler, and closing waits for an event that is held.
_handled: ContextVar[Optional[weakref.ref[Event]]] = ContextVar("evbus_handled", default=None)


@contextmanager
def correlation(id: Optional[Name]) -> Iterator[None]:
    """Give this correlation id to the events and requests that the block publishes, on any bus; None: no id.

    Tasks that the block creates keep the id, and handlers start without it. An event's own id or cause comes first.
    """
    if id is not None:
        Event("check", correlation=id)  # raises unless the library accepts the id
    token = _scope.set(as_optional_text("correlation", id))
    try:
        yield
    finally:
        _scope.reset(token)


def current_correlation() -> Optional[str]:
    """The id of the enclosing correlation(), else that of the running handler's event, else None."""
    id, reference = _scope.get(), _handled.get()
    event = reference() if id is None and reference else None
    return id if event is None or event._has_returned else event.correlation


def enter_handler(event: Event) -> None:
    """Call it in the new context of a handler call."""
    _handled.set(weakref.ref(event))
    if _scope.get() is not None:
        _scope.set(None)


def correlate(event: Event) -> None:
    """Set the context's id, unless the event is published or has its own id or cause."""
    id = _scope.get()
    if id is not None and not _has_correlation(event):
        event._set_text("correlation", id)


def _has_correlation(event: Event) -> bool:
    """The library's getter falls back to the event's id. If both are equal, only changing that id tells them apart."""
    found = lib.evbus_event_correlation(event.handle)
    if not found:
        return False
    if found != lib.evbus_event_id(event.handle) or event._is_published():
        return True
    event._set_text("id", "b" if found == b"a" else "a")
    is_set = bool(lib.evbus_event_correlation(event.handle) == found)
    event._set_text("id", found.decode())
    return is_set
