"""The functions of libevbus that this package calls, by ctypes: the shared library, its handles and its errors."""

from __future__ import annotations

import _thread
import ctypes
import os
import sys
import threading
import time
from contextlib import suppress
from ctypes import POINTER, c_char_p, c_int, c_int64, c_size_t, c_void_p
from enum import IntEnum
from types import SimpleNamespace
from typing import Any, Callable, ClassVar, Dict, List, NoReturn, Optional, Set, Tuple

from . import _library
from ._messages import in_python_terms

EVENT_FN = ctypes.CFUNCTYPE(c_int, c_void_p, c_void_p, c_void_p)
FREE_FN = ctypes.CFUNCTYPE(None, c_void_p)
REPLY_FN = ctypes.CFUNCTYPE(None, c_void_p, c_int, c_void_p)
LIST_FN = ctypes.CFUNCTYPE(None, c_void_p, c_int, c_void_p)
DONE_FN = ctypes.CFUNCTYPE(None, c_int, c_void_p)
LOG_FN = ctypes.CFUNCTYPE(None, c_int, c_char_p, c_void_p)
TEXT_FN = ctypes.CFUNCTYPE(None, c_char_p, c_int, c_void_p)
REPORT_FN = ctypes.CFUNCTYPE(None, c_void_p, c_int, c_int, c_int64, c_void_p)
PASSWORD_FN = ctypes.CFUNCTYPE(c_int, c_void_p, c_size_t, c_void_p)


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
    EPARTIAL = -19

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
    if not message:
        message = lib.evbus_last_error().decode(errors="replace")
        if code != Code.EREMOTE:  # that text is a responder's own
            message = in_python_terms(message)
    return kind(code, message)


def borrowed_text(result: Optional[bytes]) -> str:
    """The result of a function that returns NULL on failure."""
    if result is None:
        raise error(lib.evbus_last_code())
    return result.decode()


class Handle(c_void_p):
    """A pointer from the library. It is given back with Python's last reference to it, so never during a call.

    The finalizers of a reference cycle run in any order, so others can still reach a released handle. It is NULL by
    then, which the library refuses.
    """

    release: ClassVar[Callable[[Optional[int]], object]]
    __hash__ = object.__hash__

    def __del__(self) -> None:
        if self:
            address, self.value = self.value, None
            type(self).release(address)

    def __copy__(self) -> Handle:
        return self  # a second object would release the pointer a second time

    def __deepcopy__(self, _: object) -> Handle:
        return self

    def __reduce__(self) -> NoReturn:
        raise TypeError("a bus or a subscription cannot be pickled: open a bus in the other process")


class BusHandle(Handle):
    """A bus in one process. When its last reference is dropped, it is closed and freed.

    Another thread does that: it waits for the bus's thread, which may be logging and need a lock of the caller.
    """

    # By address: the time by which it should be closed, and an event that ends its wait for that.
    being_freed: ClassVar[Dict[int, Tuple[float, threading.Event]]] = {}

    pid = 0
    closing = False
    has_ended = False  # the exit hook has ended its callbacks
    is_abandoned = False  # its thread stays in a callback for ever, so nothing may wait for that thread
    leaked: object = None  # what an abandoned bus must keep
    is_in_callback = False  # its thread is in a callback that runs the program's code
    lock: threading.RLock  # held to begin closing
    close_timeout = 0.0
    close_waited = 0.0  # the sum of the timeouts that closing has exceeded
    publish_wait = 0.0
    retry_delay = 0.0  # the setting group.retry.delay
    flush_timeout: Optional[float] = None  # as that of evbus_flush_async()
    inherits = False  # the setting correlation.inherit
    has_pulled = False  # the program has taken an event from an iterator
    keeps_thread_locals = False
    sigterm_handler_id = 0  # of Python's handler when the bus last asked for the library's; 0: it has not published
    sigterm_watch: object = None  # a weak reference that reports the end of that handler
    server: Optional[str] = None  # the address of its Redis, unless that is memory://
    path = ""  # the setting redis.path, which has the URL of a memory:// store
    handlers: Set[Any]  # the subscriptions that may still call a handler
    pool: Any = None  # the threads that plain handlers share
    password_source: object = None  # the library may call it until the bus is freed

    def __del__(self) -> None:
        if not self.value or self.pid != os.getpid() or self.is_abandoned:
            return
        address, timeout = self.value, 0 if self.closing else self.close_timeout
        self.value, self.closing = None, True
        if sys.is_finalizing():
            if not self.has_ended:
                self._close_without_callbacks(address, timeout)
            return

        closed = threading.Event()
        self.being_freed[address] = time.monotonic() + self.close_timeout, closed
        try:
            _thread.start_new_thread(self._free_when_closed, (address, timeout, closed, self.password_source))
        except RuntimeError:  # the interpreter is exiting
            with suppress(Error):  # evbus_free() logs what is lost
                lib.evbus_close(address, round(timeout * 1000))
            self._free(address)

    @staticmethod
    def _close_without_callbacks(address: int, timeout: float) -> None:
        """It is not freed: a thread that calls a finalizing interpreter never returns, and freeing would join it."""
        lib.evbus_set_log(address, 0, LOG_FN(0), None)
        try:
            lib.evbus_close(address, round(timeout * 1000))
        except Error as problem:
            print("evbus: at exit:", problem, file=sys.stderr)

    @classmethod
    def _free_when_closed(cls, address: int, timeout: float, closed: threading.Event, _source: object) -> None:
        on_closed = DONE_FN(lambda *_: closed.set())
        with suppress(Error):  # evbus_free() logs what is lost
            api.evbus_close_async(address, round(timeout * 1000), on_closed, None)
            closed.wait()
        cls._free(address)

    @classmethod
    def _free(cls, address: int) -> None:
        with suppress(Error):
            lib.evbus_close(address, 0)  # after Ctrl-C, freeing must not wait for Redis
        cls.release(address)
        cls.being_freed.pop(address, None)


os.register_at_fork(after_in_child=BusHandle.being_freed.clear)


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
            raise ValueError("the string has a NUL character")  # it may hold a password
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

UNCHECKED = ("evbus_last_code", "evbus_unsubscribe", "evbus_stat", "evbus_sub_stat")
# Every received event needs these, and converting arguments would double their cost. So the caller passes objects of
# ctypes, or an int for a C int, and checks the result.
DIRECT = ("evbus_queue_next_many", "evbus_events_pack", "evbus_events_finish")

# What each function returns, and what it takes. A negative number or a NULL handle is raised as an error.
FUNCTIONS: Dict[str, Tuple[Any, ...]] = {
    "evbus_last_error": (c_char_p,),
    "evbus_last_code": (c_int,),
    "evbus_last_obstacle": (c_int, POINTER(c_int64)),
    "evbus_string_free": (None, c_void_p),
    "evbus_pattern_matches": (c_int, String, String),
    "evbus_config_new": (ConfigHandle,),
    "evbus_config_free": (None, c_void_p),
    "evbus_config_get": (c_char_p, c_void_p, String),
    "evbus_config_set": (c_int, c_void_p, String, String),
    "evbus_config_load_env": (c_int, c_void_p, String),
    "evbus_config_inherit_env": (c_int, c_void_p, c_void_p),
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
    "evbus_renew": (c_int, c_void_p, String, c_int64, c_int),
    "evbus_release": (c_int, c_void_p, String),
    "evbus_stats_json": (Text, c_void_p),
    "evbus_health_json": (Text, c_void_p),
    "evbus_metrics_text": (Text, c_void_p),
}

# These are declared on `api` alone. Programs call them through `lib` with the defaults of ctypes, which must remain.
PRIVATE_FUNCTIONS: Dict[str, Tuple[Any, ...]] = {
    "evbus_stat": (c_int64, c_void_p, String),
    "evbus_config_load_file": (c_int, c_void_p, String),
    "evbus_config_set_password_source": (c_int, c_void_p, PASSWORD_FN, c_void_p),
    "evbus_close_async": (c_int, c_void_p, c_int, DONE_FN, c_void_p),
    "evbus_flush_async": (c_int, c_void_p, DONE_FN, c_void_p),
    "evbus_reconnect": (c_int, c_void_p),
    "evbus_ready": (c_int, c_void_p),
    "evbus_mode": (c_int, c_void_p),
    "evbus_mode_name": (c_char_p, c_int),
    "evbus_note_crash": (c_int, c_void_p),
    "evbus_send_at_sigterm": (c_int, c_void_p, c_int),
    "evbus_node": (c_char_p, c_void_p),
    "evbus_publish_report": (c_int, c_void_p, c_void_p, c_int, REPORT_FN, c_void_p),
    "evbus_sub_stat": (c_int64, c_void_p, String),
    "evbus_queue_stat": (c_int64, c_void_p, String),
    "evbus_queue_expect_consumer": (c_int, c_void_p, c_int),
    "evbus_queue_next_many": (c_int, c_void_p, c_int, c_void_p, c_void_p, c_int),
    "evbus_answer_result": (c_int64, c_void_p),
    "evbus_answer_text": (c_char_p, c_void_p),
    "evbus_events_pack": (c_int64, c_void_p, c_int, c_void_p, c_size_t),
    "evbus_events_finish": (c_int, c_void_p, c_int),
    "evbus_event_from_json": (EventHandle, c_char_p, c_size_t),
    "evbus_event_to_json": (Text, c_void_p),
    "evbus_event_set_input": (c_int, c_void_p, c_void_p),
    "evbus_event_set_cause_id": (c_int, c_void_p, String),
    "evbus_event_set_time_us": (c_int, c_void_p, c_int64),
    "evbus_event_set_due_us": (c_int, c_void_p, c_int64),
    "evbus_event_is_last_attempt": (c_int, c_void_p),
    "evbus_event_fail": (c_int, c_void_p, c_int, String),
    "evbus_event_reject": (c_int, c_void_p, String),
    "evbus_event_return": (c_int, c_void_p),
    "evbus_event_postpone": (c_int, c_void_p, c_int),
    "evbus_claim_async": (c_int, c_void_p, String, c_int64, DONE_FN, c_void_p),
    "evbus_renew_async": (c_int, c_void_p, String, c_int64, DONE_FN, c_void_p),
    "evbus_dead_retry_async": (c_int, c_void_p, c_void_p, DONE_FN, c_void_p),
    "evbus_dead_drop_async": (c_int, c_void_p, c_void_p, DONE_FN, c_void_p),
    "evbus_groups_json_async": (c_int, c_void_p, String, TEXT_FN, c_void_p),
    "evbus_group_pause_async": (c_int, c_void_p, String, String, DONE_FN, c_void_p),
    "evbus_group_resume_async": (c_int, c_void_p, String, String, DONE_FN, c_void_p),
    "evbus_group_purge_async": (c_int, c_void_p, String, String, DONE_FN, c_void_p),
    "evbus_group_delete_async": (c_int, c_void_p, String, String, DONE_FN, c_void_p),
    "evbus_group_limit_async": (c_int, c_void_p, String, String, c_int64, DONE_FN, c_void_p),
    "evbus_jobs_json_async": (c_int, c_void_p, String, TEXT_FN, c_void_p),
    "evbus_job_run_async": (c_int, c_void_p, String, DONE_FN, c_void_p),
    "evbus_job_remove_async": (c_int, c_void_p, String, DONE_FN, c_void_p),
    "evbus_durables_json_async": (c_int, c_void_p, TEXT_FN, c_void_p),
    "evbus_durable_delete_async": (c_int, c_void_p, String, DONE_FN, c_void_p),
    "evbus_services_json_async": (c_int, c_void_p, c_int, TEXT_FN, c_void_p),
}


# Ctrl-C in a handler that the main thread runs inside a call (deliver="inline"): raised after the call.
interrupts: List[KeyboardInterrupt] = []


def _no_failure(result: Any, function: object, arguments: object) -> Any:
    del arguments  # a traceback must not keep a handle, whose release ends a subscription
    if interrupts and threading.current_thread() is threading.main_thread():
        raise interrupts.pop()
    if (result.value is None) if isinstance(result, Handle) else (result < 0):
        raise error(lib.evbus_last_code())
    return result


def _declare(target: Any, library: ctypes.CDLL, functions: Dict[str, Tuple[Any, ...]]) -> Any:
    for name, (result, *arguments) in functions.items():
        try:
            function: Any = library[name]
        except AttributeError as problem:
            raise ImportError(f"libevbus is too old for this package: {problem}. Upgrade the library.") from None
        function.restype = result
        function.argtypes = None if name in DIRECT else arguments
        if name not in UNCHECKED + DIRECT and result not in (None, c_char_p, c_void_p):
            function.errcheck = _no_failure
        setattr(target, name, function)
    return target


_loaded = _library.load()
lib = _declare(_loaded, _loaded, FUNCTIONS)
api = _declare(SimpleNamespace(), _loaded, PRIVATE_FUNCTIONS)
for _kind, _name in RELEASE.items():
    _kind.release = staticmethod(getattr(lib, _name))
