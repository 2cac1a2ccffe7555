"""The jobs that the current context works on. Events that it publishes meanwhile are exempt from backlog limits."""

from __future__ import annotations

import weakref
from contextvars import ContextVar
from typing import Tuple

from ._event import Event

# Weak references, because a task can outlive the job that created it, and closing waits for an event that is held.
_jobs: ContextVar[Tuple[weakref.ref[Event], ...]] = ContextVar("evbus_jobs", default=())


def _is_running(reference: weakref.ref[Event]) -> bool:
    job = reference()
    return job is not None and (job._in_handler or not job._completed)


def enter_job(job: Event) -> None:
    """The current context and its later copies work on the job until it is completed and its handler has ended."""
    _jobs.set((*filter(_is_running, _jobs.get()), weakref.ref(job)))


def in_job() -> bool:
    jobs = _jobs.get()
    return bool(jobs) and any(map(_is_running, jobs))
