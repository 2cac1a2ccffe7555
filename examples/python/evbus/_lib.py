"""The functions of libevbus that this package calls, by ctypes: the shared library, its handles and its errors."""

from __future__ import annotations

import _thread
import ctypes
import threading
from ctypes import POINTER, c_char_p, c_int, c_int64, c_size_t, c_void_p
from enum import IntEnum
from typing import Any, Callable, ClassVar, Dict, List, Optional, Set, Tuple

from . import _library

EVENT_FN = ctypes.CFUNCTYPE(c_int, c_void_p, c_void_p, c_void_p)
FREE_FN = ctypes.CFUNCTYPE(None, c_void_p)
REPLY_FN = ctypes.CFUNCTYPE(None, c_void_p, c_int, c_void_p)
LIST_FN = ctypes.CFUNCTYPE(None, c_void_p, c_int, c_void_p)
DONE_FN = ctypes.CFUNCTYPE(None, c_int, c_void_p)
LOG_FN = ctypes.CFUNCTYPE(None, c_int, c_char_p, c_void_p)


class Code(IntEnum):
    """Why a call failed: the codes EVBUS_E* of evbus.h."""

    ENOMEM = -1
    EINVAL = -2
    ETIMEDOUT = -3
    EAWAY = -4
    EFULL = -5
    ETOOBIG = -6
    ECLOSED = -7
    ENOENT = -8
    EPARSE = -9
    ETLS = -10
    EAUTH = -11
    EDENIED = -12
    ENOTSUP = -13
    EDEADLK = -14
    EFORK = -15
    ENORESPONDER = -16
    EREMOTE = -17
    ESYS = -18

    @classmethod
    def _missing_(cls, value: object) -> Code:
        """The code of a newer library."""
        code = int.__new__(cls, value)  # type: ignore[call-overload]
        code._name_, code._value_ = f"E{value}", value
        return code  # type: ignore[no-any-return]


class Error(Exception):
    """The library refused something: `code` says why, and `message` is its sentence."""

    def __init__(self, code: int, message: str) -> None:
        Exception.__init__(self, code, message)
        self.code = Code(code)
        self.message = message

    def __str__(self) -> str:
        return f"{self.message} ({self.code.name})"


class Timeout(Error, TimeoutError):
    """It was not done in time."""


def error(code: int, message: str = "") -> Error:
    """The error of this thread's last call."""
    kind = Timeout if code == Code.ETIMEDOUT else Error
    return kind(code, message or lib.evbus_last_error().decode(errors="replace"))


class Handle(c_void_p):
    """A pointer from the library. It is given back with Python's last reference to it, so never during a call."""

    release: ClassVar[Callable[[c_void_p], object]]
    __hash__ = object.__hash__

    def __del__(self) -> None:
        if self:
            type(self).release(self)


class BusHandle(Handle):
    """Freeing a bus waits for its thread, which may be logging and wait for a lock of the thread that drops it."""

    being_freed: ClassVar[Set[int]] = set()

    def __del__(self) -> None:
        if self.value:
            self.being_freed.add(self.value)
            try:
                _thread.start_new_thread(self.free, (self.value,))
            except RuntimeError:  # the interpreter is ending, and has closed the bus
                self.free(self.value)

    @classmethod
    def free(cls, address: int) -> None:
        cls.release(c_void_p(address))
        cls.being_freed.discard(address)


class ConfigHandle(Handle):
    pass


class SubHandle(Handle):
    pass


class QueueHandle(Handle):
    pass


class EventHandle(Handle):
    pass


class ListHandle(Handle):
    pass


class Text(Handle):
    """A string from the library that the caller owns."""

    def __str__(self) -> str:
        return ctypes.string_at(self).decode()


class String:
    """A string for the library, which would take a NUL character for its end."""

    @classmethod
    def from_param(cls, text: Optional[str]) -> c_char_p:
        if text is not None and "\0" in text:
            raise ValueError(f"{text!r} has a NUL character")
        return c_char_p(None if text is None else text.encode())


RELEASE = {
    BusHandle: "evbus_free",
    ConfigHandle: "evbus_config_free",
    SubHandle: "evbus_unsubscribe",
    QueueHandle: "evbus_queue_free",
    EventHandle: "evbus_event_unref",
    ListHandle: "evbus_list_free",
    Text: "evbus_string_free",
}

UNCHECKED = ("evbus_last_code", "evbus_unsubscribe")

# What each function returns, and what it takes. A negative number or a NULL handle is raised as an error.
FUNCTIONS: Dict[str, Tuple[Any, ...]] = {
    "evbus_last_error": (c_char_p,),
    "evbus_last_code": (c_int,),
    "evbus_string_free": (None, c_void_p),
    "evbus_config_new": (ConfigHandle,),
    "evbus_config_free": (None, c_void_p),
    "evbus_config_get": (c_char_p, c_void_p, String),
    "evbus_config_set": (c_int, c_void_p, String, String),
    "evbus_config_load_env": (c_int, c_void_p, String),
    "evbus_open": (BusHandle, c_void_p),
    "evbus_close": (c_int, c_void_p, c_int),
    "evbus_free": (None, c_void_p),
    "evbus_flush": (c_int, c_void_p, c_int),
    "evbus_wait_connected": (c_int, c_void_p, c_int),
    "evbus_set_log": (c_int, c_void_p, c_int, LOG_FN, c_void_p),
    "evbus_publish_event": (c_int, c_void_p, c_void_p, c_int),
    "evbus_subscribe": (SubHandle, c_void_p, String, String, EVENT_FN, c_void_p),
    "evbus_sub_on_free": (c_int, c_void_p, FREE_FN),
    "evbus_sub_wait": (c_int, c_void_p, c_int),
    "evbus_unsubscribe": (c_int, c_void_p),
    "evbus_queue_open": (QueueHandle, c_void_p, String),
    "evbus_queue_subscribe": (SubHandle, c_void_p, String, String, c_int64),
    "evbus_queue_next": (c_int, c_void_p, c_int, POINTER(EventHandle), POINTER(c_int64)),
    "evbus_queue_fd": (c_int, c_void_p),
    "evbus_queue_free": (None, c_void_p),
    "evbus_event_new": (EventHandle, String),
    "evbus_event_ref": (EventHandle, c_void_p),
    "evbus_event_unref": (None, c_void_p),
    "evbus_event_set_id": (c_int, c_void_p, String),
    "evbus_event_set_version": (c_int, c_void_p, String),
    "evbus_event_set_source": (c_int, c_void_p, String),
    "evbus_event_set_correlation": (c_int, c_void_p, String),
    "evbus_event_set_cause": (c_int, c_void_p, c_void_p),
    "evbus_event_set_json": (c_int, c_void_p, c_char_p, c_size_t),
    "evbus_event_set_bytes": (c_int, c_void_p, c_char_p, c_size_t),
    "evbus_event_set_attr": (c_int, c_void_p, String, String),
    "evbus_event_set_attr_json": (c_int, c_void_p, String, String),
    "evbus_event_set_ttl": (c_int, c_void_p, c_int64),
    "evbus_event_set_delay": (c_int, c_void_p, c_int64),
    "evbus_event_type": (c_char_p, c_void_p),
    "evbus_event_id": (c_char_p, c_void_p),
    "evbus_event_version": (c_char_p, c_void_p),
    "evbus_event_source": (c_char_p, c_void_p),
    "evbus_event_node": (c_char_p, c_void_p),
    "evbus_event_correlation": (c_char_p, c_void_p),
    "evbus_event_position": (c_char_p, c_void_p),
    "evbus_event_attr": (c_char_p, c_void_p, String),
    "evbus_event_attr_count": (c_int, c_void_p),
    "evbus_event_attr_name": (c_char_p, c_void_p, c_int),
    "evbus_event_time_us": (c_int64, c_void_p),
    "evbus_event_data": (c_void_p, c_void_p, POINTER(c_size_t)),
    "evbus_event_is_json": (c_int, c_void_p),
    "evbus_event_deadline_ms": (c_int64, c_void_p),
    "evbus_event_attempt": (c_int, c_void_p),
    "evbus_event_ack": (c_int, c_void_p),
    "evbus_event_nack": (c_int, c_void_p, c_int),
    "evbus_request_async": (c_int, c_void_p, c_void_p, String, REPLY_FN, c_void_p),
    "evbus_reply": (c_int, c_void_p, c_void_p, c_void_p),
    "evbus_reply_error": (c_int, c_void_p, c_void_p, String),
    "evbus_history_async": (c_int, c_void_p, String, LIST_FN, c_void_p),
    "evbus_cancel_async": (c_int, c_void_p, String, String, DONE_FN, c_void_p),
    "evbus_list_count": (c_int, c_void_p),
    "evbus_list_at": (c_void_p, c_void_p, c_int),
    "evbus_list_free": (None, c_void_p),
    "evbus_claim": (c_int, c_void_p, String, c_int64, c_int),
    "evbus_release": (c_int, c_void_p, String),
    "evbus_stats_json": (Text, c_void_p),
    "evbus_health_json": (Text, c_void_p),
    "evbus_metrics_text": (Text, c_void_p),
}


# Ctrl-C in a handler that the main thread runs inside a call (deliver="inline"): raised after the call.
interrupts: List[KeyboardInterrupt] = []


def _no_failure(result: Any, function: object, arguments: object) -> Any:
    if interrupts and threading.current_thread() is threading.main_thread():
        raise interrupts.pop()
    if (result.value is None) if isinstance(result, Handle) else (result < 0):
        raise error(lib.evbus_last_code())
    return result


def _load() -> Any:
    loaded = _library.load()
    try:
        for name, (result, *arguments) in FUNCTIONS.items():
            function = getattr(loaded, name)
            function.restype = result
            function.argtypes = arguments
            if name not in UNCHECKED and result not in (None, c_char_p, c_void_p):
                function.errcheck = _no_failure
    except (OSError, AttributeError) as problem:
        raise ImportError(f"libevbus: {problem}; install it, or name its file in EVBUS_LIBRARY") from None
    for kind, name in RELEASE.items():
        kind.release = staticmethod(getattr(loaded, name))
    return loaded


lib = _load()
