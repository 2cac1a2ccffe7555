"""Refuses changes to an Event that publishing would not send, because the C event holds the content."""

from __future__ import annotations

import json
import marshal
from typing import TYPE_CHECKING, Any, Dict, Optional

from ._arguments import misuse
from ._json import from_json, to_json

if TYPE_CHECKING:
    from ._event import Event

# The arguments of Event() that are no read-only properties, and the record of watch_attrs().
WATCHED = frozenset(("data", "json", "delay", "due", "cause", "_lent_attrs"))

_is_relay = False  # this process has published an event whose data it had read


def watch_data(event: Event, data: Any) -> Any:
    """In a relay, take a snapshot of the parsed data, which costs less than parsing it again for the check."""
    if _is_relay and event._bus is None:  # a subscriber's events are rarely published as they are
        event._snapshot = _snapshot(data)
    return data


def _snapshot(data: Any) -> Optional[bytes]:
    """Equal snapshots prove equal types and values; different ones prove nothing. They are never loaded."""
    try:
        return marshal.dumps(data, 2)  # later versions depend on reference counts
    except Exception:  # the program may have assigned anything
        return None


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

    if "json" in assigned or "delay" in assigned or "due" in assigned or "cause" in assigned:
        _check_arguments(event, assigned)

    if event._lent_attrs:
        lent, original = event._lent_attrs
        if lent != original and not _are_attrs_sent(event, lent, original):
            raise misuse("Event.attrs", lent, "is a copy, and was changed: call set_attr()")


def _check_arguments(event: Event, assigned: Dict[str, Any]) -> None:
    is_subclass = type(event).__bases__ != (object,)  # it may have fields of its own with these names
    given = {"json": event.is_json, "delay": event._schedule, "due": event._schedule, "cause": event._cause}
    for name, was_given in given.items():
        if assigned.get(name) is not None and not (was_given or is_subclass):
            raise misuse(f"Event.{name}", assigned[name], f"was assigned: pass {name}= to Event()")


def _are_attrs_sent(event: Event, lent: Dict[str, Any], original: Dict[str, Any]) -> bool:
    """Whether set_attr() has repeated each change of the copy. It cannot remove an attribute."""
    if original.keys() - lent.keys():
        return False

    changes = {name: value for name, value in lent.items() if value is not original.get(name)}
    return changes.items() <= event.attrs.items() or changes.items() <= event.typed_attrs.items()


def _is_sent(event: Event, data: object) -> bool:
    global _is_relay
    _is_relay = True
    if event._snapshot and event._snapshot == _snapshot(data):
        return True

    raw = event.raw
    try:
        if raw is None or not event.is_json:
            return bool(data == raw)
        sent = from_json(raw.decode("utf-8", "surrogatepass"))
        snapshot = _snapshot(sent)
        if snapshot and snapshot == _snapshot(data):
            return True
        return _sorted_json(from_json(to_json("data", data))) == _sorted_json(sent)
    except Exception:  # the program may have assigned anything
        return False


def _sorted_json(value: object) -> str:
    """Unlike ==, it tells True from 1."""
    return json.dumps(value, sort_keys=True)
