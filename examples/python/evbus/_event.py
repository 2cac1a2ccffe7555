"""Events: what a program publishes and receives."""

from __future__ import annotations

import copy
import struct
import threading
import weakref
from ctypes import byref, c_char, c_size_t, c_void_p
from datetime import date, datetime, timedelta, timezone
from typing import Any, Callable, Dict, Generic, List, Mapping, Optional, Tuple, TypeVar, Union

from ._arguments import (
    Name,
    Seconds,
    as_failure,
    as_milliseconds,
    as_optional_text,
    as_reason,
    as_redelivery_ms,
    as_text,
)
from ._arguments import as_ttl_ms, as_utc, misuse, refusal
from ._changes import check_unchanged, watch_attrs, watch_data
from ._json import as_json_text, from_json, simplified, to_json
from ._lib import BusHandle, Code, EventHandle, api, error, lib
from ._sigterm import publishing

T = TypeVar("T")
Reason = Union[Name, BaseException]
Record = Tuple[bytes, bytes, bytes, int]  # an event as a value: its type, fields (JSON), data and flags

HAS_DATA, IS_JSON, IS_REQUEST, IS_ANSWER = 1, 2, 4, 8
HEADER = struct.Struct("=4I")
TEXTS = ("id", "version", "source", "correlation")
ORIGINS = {1: "local", 2: "redis", 3: "replay"}
EPOCH = datetime(1970, 1, 1, tzinfo=timezone.utc)


def records(events: object, count: int) -> List[Record]:
    """The values of an array of C events; see evbus_events_pack(3)."""
    room, size = 0, 1024 * count
    while size > room:
        room = size
        buffer = (c_char * room)()
        size = api.evbus_events_pack(events, count, buffer, c_size_t(room))
    if size < 0:
        raise error(size)
    packed: bytes = buffer[:size]  # type: ignore[assignment]
    found, end, unpack = [], 0, HEADER.unpack_from
    for _ in range(count):
        type_length, fields_length, data_length, flags = unpack(packed, end)
        start = end + 16
        fields = start + type_length
        data = fields + fields_length
        end = data + data_length
        found.append((packed[start:fields], packed[fields:data], packed[data:end], flags))
    return found


def _microseconds(parameter: str, time: date) -> int:
    return (as_utc(parameter, time) - EPOCH) // timedelta(microseconds=1)


class _cached(Generic[T]):
    """functools.cached_property without its lock, which all instances share before Python 3.12."""

    def __init__(self, compute: Callable[[Any], T]) -> None:
        self._compute = compute
        self._name = compute.__name__
        self.__doc__ = compute.__doc__

    def __get__(self, instance: object, owner: object = None) -> T:
        if instance is None:
            return self  # type: ignore[return-value]
        value = self._compute(instance)
        setattr(instance, self._name, value)
        return value


class Loan:
    """The time during which a Batch lends its C events.

    At the end, the batch gives each surviving Event a reference of its own. It misses those that only a finalizer can
    reach, because the garbage collector clears weak references first.
    """

    def __init__(self) -> None:
        self._lock = threading.RLock()  # finalizers run on any thread
        self._has_ended = False

    def reference(self, address: int) -> Optional[EventHandle]:
        with self._lock:
            return None if self._has_ended else lib.evbus_event_ref(address)

    def end(self) -> None:
        with self._lock:
            self._has_ended = True


class Event:
    """An event. Its data is bytes, or anything that JSON knows; `json` is data that is JSON text already.

    Data and attributes can also hold dataclasses, pydantic models, dates, times, UUIDs, Decimals and Enums. They are
    encoded here, so publishing refuses later changes to the event's `data`.

    `cause` is the event that led to this one, and `ttl` the longest wait for Redis in seconds. With `delay` in
    seconds, or `due`, Redis keeps the event and publishes it later.

    Events can be copied and pickled. An unpickled event has all fields, but cannot be acknowledged or replied to.
    """

    _bus: Optional[BusHandle] = None
    _address = 0  # of the C event, while a Batch lends it
    _loan: Optional[Loan] = None
    _value: Optional[Record] = None  # set once the event cannot change
    _parsed: Optional[Dict[str, Any]] = None  # the fields of _value
    _schedule: Optional[Tuple[str, int]] = None  # the library has no getter for it
    _given_time: Optional[date] = None
    _answered = False
    _refused = False
    _completed = False
    _in_handler = False  # of an event that _inputs.py tracks
    _has_returned = False  # its handler has ended
    _is_input = False
    _is_job = False
    _cause: Optional[weakref.ref[Event]] = None
    _requeued = False
    _lent_attrs: Optional[Tuple[Dict[str, Any], Dict[str, Any]]] = None  # see watch_attrs()
    _snapshot: Optional[bytes] = None  # see watch_data()

    def __init__(
        self,
        type: Name,
        data: object = None,
        *,
        json: Union[str, bytes, None] = None,
        attrs: Optional[Mapping[str, object]] = None,
        id: Optional[Name] = None,
        version: Optional[Name] = None,
        source: Optional[Name] = None,
        correlation: Optional[Name] = None,
        cause: Optional[Event] = None,
        ttl: Optional[Seconds] = None,
        delay: Optional[Seconds] = None,
        due: Optional[date] = None,
        time: Optional[date] = None,
    ) -> None:
        self.handle = handle = lib.evbus_event_new(type if isinstance(type, str) else as_optional_text("type", type))
        if json is not None and data is not None:
            raise misuse("data", data, "conflicts with json: pass only one of them")
        if isinstance(data, (bytes, bytearray, memoryview)):
            content = bytes(data)
            lib.evbus_event_set_bytes(handle, content, len(content))
        elif data is not None or json is not None:
            text = to_json("data", data).encode() if json is None else as_json_text("json", json)
            lib.evbus_event_set_json(handle, text, len(text))

        if cause is not None:
            self._set_cause(cause)
        if id is not None:
            lib.evbus_event_set_id(handle, as_text("id", id))
        if version is not None:
            lib.evbus_event_set_version(handle, as_text("version", version))
        if source is not None:
            lib.evbus_event_set_source(handle, as_text("source", source))
        if correlation is not None:
            lib.evbus_event_set_correlation(handle, as_text("correlation", correlation))
        if attrs:
            self._set_attrs(attrs)

        if ttl is not None:
            lib.evbus_event_set_ttl(handle, as_ttl_ms(ttl))
        if time is not None:
            api.evbus_event_set_time_us(handle, _microseconds("time", time))
            self._given_time = time
        if delay is not None or due is not None:
            self._set_delay_or_due(delay, due)

    def _set_text(self, name: str, value: object) -> None:
        getattr(lib, f"evbus_event_set_{name}")(self.handle, as_text(name, value))

    def _set_attrs(self, attrs: Mapping[str, object]) -> None:
        if not hasattr(attrs, "items"):
            raise refusal("attrs", attrs, "a mapping")
        for name, value in attrs.items():
            self.set_attr(name, value)

    def _set_cause(self, cause: Event) -> None:
        lib.evbus_event_set_cause(self.handle, handle_of("cause", cause))
        self._cause = weakref.ref(cause)

    def _set_delay_or_due(self, delay: Optional[Seconds], due: Optional[date]) -> None:
        if delay is not None and due is not None:
            raise error(Code.EINVAL, "an event has either a delay or a due time")
        if delay is not None:
            self._set_schedule("delay", as_milliseconds("delay", delay))
        if due is not None:
            self._set_schedule("due", _microseconds("due", due))

    def _set_schedule(self, kind: str, value: int) -> None:
        if self._given_time is not None:
            raise misuse("time", self._given_time, "conflicts with delay or due: put it into the data or an attribute")
        (lib.evbus_event_set_delay if kind == "delay" else api.evbus_event_set_due_us)(self.handle, value)
        self._schedule = (kind, value)

    @classmethod
    def received(cls, handle: EventHandle, bus: Optional[BusHandle] = None) -> Event:
        """The event of a handle that the caller owns."""
        event = cls.__new__(cls)
        event.handle = handle
        event._bus = bus
        return event

    @classmethod
    def from_json(cls, envelope: Union[str, bytes]) -> Event:
        """An unpublished event from a JSON object with a "type", such as to_json() returns."""
        text = as_json_text("envelope", envelope)
        return cls.received(api.evbus_event_from_json(text, len(text)))

    def to_json(self) -> str:
        """The envelope, to store or forward.

        If an unpublished event has no id or time, the envelope gets new ones, so that every attempt to publish it uses
        the same. An unpublished event with a delay or a due time is refused.
        """
        envelope = str(api.evbus_event_to_json(self.handle))
        if self._is_published():
            return envelope
        check_unchanged(self)
        if self._schedule:
            raise error(Code.EINVAL, "an envelope cannot hold a delay or a due time")
        complete = self.from_json(envelope)  # generates a missing id and time
        if (complete.raw or b"").strip() != (self.raw or b"").strip():
            raise error(Code.EPARSE, "the data is not one JSON value")
        return str(api.evbus_event_to_json(complete.handle))

    def _is_published(self) -> bool:
        return bool(self.node) or self.origin != "local"

    @_cached
    def handle(self) -> EventHandle:
        """The C event, for the functions of evbus.lib."""
        handle = self._loan.reference(self._address) if self._loan else None
        return handle or self._rebuilt().handle

    def _rebuilt(self) -> Event:
        fields = self._fields()
        raw, is_json = self.raw, self.is_json
        event = Event(
            self.type,
            None if is_json else raw,
            json=raw if is_json else None,
            ttl=self.ttl,
            time=self.time if fields["time_us"] else None,
            **{name: fields.get(name) or None for name in TEXTS},
        )
        if self.cause_id:
            api.evbus_event_set_cause_id(event.handle, self.cause_id)
        for name, text in self.attrs.items():
            typed = name in fields.get("typed", ())
            (lib.evbus_event_set_attr_json if typed else lib.evbus_event_set_attr)(event.handle, name, text)
        if self._schedule:
            event._given_time = None
            event._set_schedule(*self._schedule)
        return event

    def __getstate__(self) -> Dict[str, Any]:
        local = ("handle", "_bus", "_address", "_loan", "_cause", "_lent_attrs", "_snapshot")
        state = {name: value for name, value in vars(self).items() if name not in local}
        return {**state, "_value": self._record()}

    def __setstate__(self, state: Dict[str, Any]) -> None:
        vars(self).update(state)
        if not self._is_published():  # so it can still change
            self.handle = self._rebuilt().handle
            self._value = self._parsed = None

    def __copy__(self) -> Event:
        event = self.received(self.handle, self._bus)
        vars(event).update(vars(self))
        return event

    def __deepcopy__(self, memo: Dict[int, Any]) -> Event:
        event = memo[id(self)] = object.__new__(self.__class__)
        event.__setstate__(copy.deepcopy(self.__getstate__(), memo))
        if self._bus is not None:  # both stand for the same delivery
            event.handle, event._bus = self.handle, self._bus
        return event

    def _record(self) -> Record:
        record = self._value
        if record is None:
            record = records(byref(c_void_p(self.handle.value)), 1)[0]
            if self._bus is not None:
                self._value = record
        return record

    def _fields(self) -> Dict[str, Any]:
        fields = self._parsed
        if fields is None:
            fields = from_json(self._record()[1].decode())
            if self._value is not None:
                self._parsed = fields
        return fields

    def _text(self, field: str) -> str:
        return self._fields().get(field) or ""

    @property
    def type(self) -> str:
        return (self._value or self._record())[0].decode()

    @property
    def id(self) -> str:
        """Unique, and given when the event is published, unless it was set."""
        return self._text("id")

    @property
    def version(self) -> str:
        """The version of the data's schema."""
        return self._text("version")

    @property
    def source(self) -> str:
        """The name of the bus that published it, unless another one was set."""
        return self._text("source")

    @property
    def node(self) -> str:
        """The id of that bus, or "" if other software has published it."""
        return self._text("node")

    @property
    def correlation(self) -> str:
        """What it belongs to: the same id for all events that the first one has caused."""
        return self._text("correlation")

    @property
    def cause_id(self) -> str:
        """The id of the event that caused it, or ""."""
        return self._text("cause_id")

    @property
    def position(self) -> str:
        """Its place in the history, from which events(from_=...) continues, or ""."""
        return self._text("position")

    @property
    def time(self) -> datetime:
        return EPOCH + timedelta(microseconds=self._fields()["time_us"])

    @property
    def ttl(self) -> Optional[float]:
        """How many seconds it may wait for Redis, or None."""
        return self._fields().get("ttl_ms", 0) / 1000 or None

    @property
    def origin(self) -> str:
        """How it arrived: "local", "redis" or "replay"."""
        return ORIGINS.get(self._fields()["origin"], "local")

    @property
    def attempt(self) -> int:
        """Where failed events are retried: how often the event was delivered, this time included."""
        return int(self._fields()["attempt"])

    @property
    def is_json(self) -> bool:
        return bool(self._record()[3] & IS_JSON)

    @property
    def is_request(self) -> bool:
        """Whether somebody waits for reply() or refuse()."""
        return bool(self._record()[3] & IS_REQUEST)

    @property
    def deadline(self) -> Optional[datetime]:
        """Until when a request can be answered; None without a limit, and for other events."""
        deadline_ms = self._fields().get("deadline_ms", -1)
        return EPOCH + timedelta(milliseconds=deadline_ms) if deadline_ms > 0 else None

    @property
    def raw(self) -> Optional[bytes]:
        """The data, unchanged: JSON text or any bytes."""
        _, _, data, flags = self._record()
        return data if flags & HAS_DATA else None

    @_cached
    def data(self) -> Any:
        """What JSON has as the data, or bytes, or None."""
        _, _, data, flags = self._value or self._record()
        if not flags & HAS_DATA:
            return None
        return watch_data(self, from_json(data.decode("utf-8", "surrogatepass"))) if flags & IS_JSON else data

    @property
    def attrs(self) -> Dict[str, str]:
        """The attributes; those that are no texts as JSON."""
        return watch_attrs(self, dict(self._fields().get("attrs", ())))

    @property
    def typed_attrs(self) -> Dict[str, Any]:
        """The attributes as they were published: strings, numbers, booleans, lists and dictionaries."""
        typed = self._fields().get("typed", ())
        attrs = {name: from_json(text) if name in typed else text for name, text in self.attrs.items()}
        return watch_attrs(self, attrs)

    def set_attr(self, name: Name, value: object) -> None:
        """Set an attribute of an unpublished event. None sets nothing."""
        if value is not None and not isinstance(name, str):
            name = as_text("an attribute's name", name)

        value = simplified(value)
        if isinstance(value, str):
            lib.evbus_event_set_attr(self.handle, name, value)
        elif value is not None:
            lib.evbus_event_set_attr_json(self.handle, name, to_json("attrs", value))
        if self._value is not None and self._bus is None:  # an unpickled event now has a C event of its own
            self._value = self._parsed = None

    def ack(self) -> None:
        """Acknowledge it. Returning from a handler does that too, unless the subscription has ack="call"."""
        lib.evbus_event_ack(self.handle)
        self._completed = True

    def nack(self, delay: Optional[Seconds] = None, reason: Optional[Reason] = None) -> None:
        """Report a failure. Where it is retried, that happens after `delay` seconds or the usual time."""
        api.evbus_event_fail(self.handle, -1 if delay is None else as_redelivery_ms(delay), as_failure(reason))
        self._completed = True

    def reject(self, reason: Optional[Reason] = None) -> None:
        """Report a permanent failure. In a group it becomes a dead letter immediately."""
        api.evbus_event_reject(self.handle, as_failure(reason))
        self._completed = True

    def requeue(self) -> None:
        """Return it unhandled. It is redelivered, and this attempt does not count."""
        api.evbus_event_return(self.handle)
        self._completed = self._requeued = True

    def postpone(self, delay: Seconds) -> None:
        """Redeliver a group's job after `delay` seconds. It has not failed, and this attempt does not count."""
        api.evbus_event_postpone(self.handle, as_redelivery_ms(delay))
        self._completed = True

    def reply(self, data: object = None, *, json: Union[str, bytes, None] = None) -> None:
        """Answer a request, in its handler or later."""
        lib.evbus_reply(self._bus and publishing(self._bus), self.handle, Event("reply", data, json=json).handle)
        self._answered = True

    def refuse(self, message: Reason) -> None:
        """Answer a request with an error, which has this message."""
        lib.evbus_reply_error(self._bus and publishing(self._bus), self.handle, as_reason("message", message))
        self._answered = self._refused = True

    def __repr__(self) -> str:
        return f"<evbus.Event {self.type} {self.id}>"


def handle_of(parameter: str, event: Event, expected: str = "an Event") -> EventHandle:
    if not (isinstance(event, Event) or isinstance(getattr(event, "handle", None), EventHandle)):
        raise refusal(parameter, event, expected)
    return event.handle
