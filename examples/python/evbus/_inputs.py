"""The inputs that the current context works on: events of a group, a claim, a durable subscription or a leader.

An event that the context publishes is a follow-up of its newest unfinished input, whose acknowledgement waits for it.
With the setting correlation.inherit, all handled events are tracked, and the newest is the cause.
"""

from __future__ import annotations

import weakref
from contextvars import ContextVar
from typing import Tuple

from ._event import Event
from ._lib import api

# Weak references, because a task can outlive the input that created it, and closing waits for an event that is held.
_inputs: ContextVar[Tuple[weakref.ref[Event], ...]] = ContextVar("evbus_inputs", default=())


def _is_running(reference: weakref.ref[Event]) -> bool:
    event = reference()
    return event is not None and (event._in_handler or not event._completed)


def enter_event(event: Event, is_input: bool, is_job: bool) -> None:
    """The current context and its later copies work on the event until it is completed and its handler has ended."""
    event._is_input, event._is_job = is_input, is_job
    _inputs.set((*filter(_is_running, _inputs.get()), weakref.ref(event)))


def inherit(event: Event, has_pulled: bool) -> None:
    """After a pull, name the cause even if there is none: the thread's event may be another task's."""
    references = _inputs.get()
    reference = next(filter(_is_running, reversed(references)), None) if references else None
    current = reference() if reference else None
    if current is not None or has_pulled:
        api.evbus_event_set_input(event.handle, current.handle if current is not None else None)


def tie_to_input(event: Event) -> None:
    for reference in reversed(_inputs.get()):
        current = reference()
        if current is not None and current._is_input and not current._completed:
            api.evbus_event_set_input(event.handle, current.handle)
            cause = event._cause() if event._cause else None
            if cause is not None and not cause._completed:  # it takes precedence if it is an input
                api.evbus_event_set_input(event.handle, cause.handle)
            return


def in_job() -> bool:
    """Whether backlog limits exempt what the context publishes. They do so even after a handler's early ack()."""
    for reference in _inputs.get():
        event = reference()
        if event is not None and event._is_job and _is_running(reference):
            return True
    return False
