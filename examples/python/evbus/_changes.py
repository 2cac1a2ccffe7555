"""Refuses changes to an Event that publishing would not send, because the C event holds the content."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Dict

from ._arguments import misuse
from ._json import from_json, to_json

if TYPE_CHECKING:
    from ._event import Event

# The arguments of Event() that are no read-only properties, and the record of watch_attrs().
WATCHED = frozenset(("data", "json", "delay", "due", "cause", "_lent_attrs"))


def watch_attrs(event: Event, attrs: Dict[str, Any]) -> Dict[str, Any]:
    """Remember a copy of the attributes that the program gets: the latest, unless it has changed an earlier one."""
    if event._bus is None:
        lent, original = event._lent_attrs or ({}, {})
        if lent == original:
            event._lent_attrs = attrs, dict(attrs)
    return attrs


def check_unchanged(event: Event) -> None:
    assigned = vars(event)
    if WATCHED.isdisjoint(assigned):
        return

    if "data" in assigned and not _is_sent(event, assigned["data"]):
        raise misuse("Event.data", assigned["data"], "was changed: create an Event with the new data")

    is_subclass = type(event).__bases__ != (object,)  # it may have fields of its own with these names
    given = {"json": event.is_json, "delay": event._schedule, "due": event._schedule, "cause": event._cause}
    for name, was_given in given.items():
        if assigned.get(name) is not None and not (was_given or is_subclass):
            raise misuse(f"Event.{name}", assigned[name], f"was assigned: pass {name}= to Event()")

    lent, original = event._lent_attrs or ({}, {})
    if lent != original and not _are_attrs_sent(event, lent, original):
        raise misuse("Event.attrs", lent, "is a copy, and was changed: call set_attr()")


def _are_attrs_sent(event: Event, lent: Dict[str, Any], original: Dict[str, Any]) -> bool:
    """Whether set_attr() has repeated each change of the copy. It cannot remove an attribute."""
    if original.keys() - lent.keys():
        return False

    changes = {name: value for name, value in lent.items() if value is not original.get(name)}
    return changes.items() <= event.attrs.items() or changes.items() <= event.typed_attrs.items()


def _is_sent(event: Event, data: object) -> bool:
    raw = event.raw
    try:
        if raw is None or not event.is_json:
            return bool(data == raw)
        sent = from_json(raw.decode())
        return bool(data == sent or from_json(to_json("data", data)) == sent)
    except Exception:  # the program may have assigned anything
        return False
