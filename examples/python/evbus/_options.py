"""Keyword arguments as the library's options and settings."""

from __future__ import annotations

import ctypes
import logging
import os
import sys
import threading
from datetime import date, datetime, timedelta
from enum import Enum
from numbers import Number
from pathlib import Path, PurePath
from typing import Any, Callable, Dict, Literal, Mapping, Optional, Union, cast

from . import _servers
from ._arguments import INT_MAX, as_optional_text, as_path, as_seconds, as_utc, kind_of, log, misuse
from ._lib import LOG_FN, PASSWORD_FN, BusHandle, Code, Error, api, borrowed_text, error, lib
from ._messages import in_python_terms

FLUSH_TIMEOUT = 60.0  # seconds

Option = Union[str, int, bool, timedelta, date, Enum, PurePath]
Options = Dict[str, Option]
Setting = Union[Option, bytes, bytearray, memoryview]  # only PEM_SETTINGS take bytes
Duration = Union[str, timedelta]  # a text has a unit: "500ms", "30s"
Moment = Union[str, timedelta, date]  # an age, a time, a position, or a word such as "all"
Scope = Literal["both", "local", "redis"]
Deliver = Literal["workers", "loop", "inline"]
Full = Literal["drop-oldest", "drop-newest", "lag"]
Ack = Literal["next", "call", "explicit"]
Away = Literal["none", "last"]
When = Literal["away", "always"]
FilePath = Union[str, "os.PathLike[str]"]

LEVELS = (logging.NOTSET, logging.ERROR, logging.WARNING, logging.INFO, logging.DEBUG)
ACKS = ("next", "call", "explicit")
SHARED = ("group", "durable", "leader", "claim")  # options that make a subscription share work with other processes
NAMES = (*SHARED, "type", "id", "correlation")  # options that take any text
PEM_SETTINGS = ("tls.ca.pem", "tls.ca.extra", "tls.cert.pem", "tls.key.pem")
DESTINATION = (  # settings that decide where events go, beside the host and the port
    "bus.mode",
    "redis.path",
    "redis.db",
    "sentinel.hosts",
    "sentinel.master",
    "cluster.nodes",
    "channel.prefix",
)
LONGEST_MS = {  # the library's limits for timeouts
    "timeout": INT_MAX,
    "request_timeout": 86_400_000,
    "close_timeout": 3_600_000,
    "redis_connect_timeout": 3_600_000,
    "redis_ping_timeout": 3_600_000,
}


def given(arguments: Mapping[str, Any], *others: str) -> Options:
    """The options among a method's locals(), without its `others` parameters. None means "not given".

    The library reports the names in `unknown`, whose annotation makes type checkers report them too.
    """
    named = {**arguments, **arguments.get("unknown", {})}
    if named.get("poll") is False:
        del named["poll"]
    if isinstance(named.get("type"), Enum):
        named["type"] = named["type"].value

    skipped = ("self", "unknown", *others)
    return {
        name: _converted(name, value, NAMES.__contains__)
        for name, value in named.items()
        if value is not None and name not in skipped
    }


def _converted(name: str, value: Option, takes_any_text: Callable[[str], bool]) -> Option:
    if isinstance(value, Enum) and _has_default_text(value) and not takes_any_text(name):
        value = value.value
    if isinstance(value, date) and not takes_any_text(name):
        return as_utc(name, value)
    if isinstance(value, timedelta) and name in LONGEST_MS:
        return min(value, timedelta(milliseconds=LONGEST_MS[name]))

    advice = _misreading(name, value)
    if advice and takes_any_text(name):
        raise misuse(name, value, advice)
    return value


def _has_default_text(member: Enum) -> bool:
    return str(member) == f"{type(member).__name__}.{member.name}"


def _misreading(name: str, value: object) -> Optional[str]:
    """Why the value is no text, with the remedy. Redis may hold work under the text that earlier versions used."""
    if hasattr(type(value), "get_secret_value"):
        return "would be used in its masked form: pass its get_secret_value()"
    if isinstance(value, bool):
        remedy = "a string, or None to leave it out"
    elif isinstance(value, Enum):
        if not _has_default_text(value):
            return None
        remedy = "its .value"
    elif isinstance(value, timedelta):
        remedy = "a string, not a duration"
    elif isinstance(value, Number):
        return "is no event type: pass a string, and a count as limit=" if name == "type" else None
    elif isinstance(value, (bytes, bytearray)) or type(value).__str__ is object.__str__:
        remedy = "a string"
    else:
        return None

    if name not in SHARED and not isinstance(value, (bool, Enum)):  # it may be a secret
        return f"is no text: pass {remedy}"
    old = f'Earlier versions used "{option_text(cast(Option, value))}"'
    return f"is no text: pass {remedy}. {old}: pass that to keep it, or to finish work that waits under this name"


def _is_text_setting(name: str) -> bool:
    try:
        lib.evbus_config_set(lib.evbus_config_new(), name.replace("_", "."), "any.text")
    except Error:
        return False
    return True


def _setting_text(name: str, value: Any) -> str:
    if isinstance(value, (bytes, bytearray, memoryview)) and name.replace("_", ".") in PEM_SETTINGS:
        # Binary data, such as DER, also reaches the library, whose error message names the setting.
        # So does an empty file: "" would unset the setting, and the bus would trust the system's CAs.
        return bytes(value).replace(b"\0", b" ").decode(errors="replace") or "\n"
    return option_text(_converted(name, value, _is_text_setting))


def option_text(value: Option) -> str:
    if isinstance(value, datetime):
        return as_utc("a time", value).isoformat(timespec="milliseconds")
    if isinstance(value, timedelta):
        return f"{round(value.total_seconds() * 1000)}ms"
    return ("yes" if value else "no") if isinstance(value, bool) else str(value)


def option_string(options: Options) -> str:
    """Keywords as options of the library. `from_` stands for `from`, which is a word of Python."""
    pairs = ((key.rstrip("_"), option_text(value).replace("'", "''")) for key, value in options.items())
    return " ".join(f"{key}='{value}'" for key, value in pairs)


def refuse_resumable(options: Options) -> None:
    """For subscriptions with ack=explicit. The library's error message would name an option that nobody has passed."""
    if option_text(options.get("resumable", False)) != "no":
        raise error(Code.EINVAL, "resumable needs events() without leader, claim, poll or concurrency")


def concurrency(options: Options) -> int:
    text = str(options.get("concurrency", 1))
    if not text.isdecimal() or int(text) < 1:
        raise error(Code.EINVAL, f"concurrency must be a whole number of at least 1, not {text!r}")
    return int(text)


class Settings:
    """The settings of a bus, kept so that a forked child can open its own."""

    def __init__(
        self,
        values: Mapping[str, Setting],
        file: Optional[FilePath],
        env_prefix: Optional[str],
        password_source: Optional[Callable[[], str]],
    ) -> None:
        self._config, with_all_variables = lib.evbus_config_new(), lib.evbus_config_new()
        default_name = self.get("bus.name")
        for config in (self._config, with_all_variables):
            for key, value in values.items():
                lib.evbus_config_set(config, key.replace("_", "."), _setting_text(key, value))
        if env_prefix is None:
            lib.evbus_config_inherit_env(self._config, None)
            if _servers.real_server(self.get):
                self._refuse_other_destination(with_all_variables)
        else:
            lib.evbus_config_load_env(self._config, as_optional_text("env_prefix", env_prefix))
        if file is not None:  # last, so that aliases override its server
            api.evbus_config_load_file(self._config, as_path("config_file", file))
        if self.get("bus.name") == default_name:
            self.set("bus.name", Path(sys.argv[0]).stem or "python")
        self._password_source = None if password_source is None else _password_callback(password_source)
        if self._password_source:
            api.evbus_config_set_password_source(self._config, self._password_source, None)
        cpus = len(os.sched_getaffinity(0)) if hasattr(os, "sched_getaffinity") else os.cpu_count() or 1
        self.workers = int(self.get("workers")) or min(max(cpus, 2), 8)
        self.queue_size = int(self.get("queue.size"))

    def _refuse_other_destination(self, other: object) -> None:
        """A skipped variable may be meant for this bus. Unlike a missing password, its effect would go unnoticed."""
        try:
            lib.evbus_config_load_env(other, None)
        except Error:  # another program's syntax
            return

        is_tcp = not self.get("redis.path")
        has_address = is_tcp and not self.get("cluster.nodes") and not self.get("sentinel.hosts")
        for key in DESTINATION + ("tls.enabled",) * is_tcp + ("redis.host", "redis.port") * has_address:
            if borrowed_text(lib.evbus_config_get(other, key)) != self.get(key):
                raise error(
                    Code.EINVAL,
                    f"an environment variable sets {key}, but may belong to another server than the program names: "
                    f'pass {key.replace(".", "_")}= with the intended value, or env_prefix="" to use all variables',
                )

    def get(self, key: str) -> str:
        return borrowed_text(lib.evbus_config_get(self._config, key))

    def set(self, key: str, value: str) -> None:
        lib.evbus_config_set(self._config, key, value)

    def open(self) -> BusHandle:
        server = _servers.real_server(self.get)
        if server and _servers.stores:
            _servers.warn(server)  # first, so that nothing connects if warnings are errors
        bus: BusHandle = lib.evbus_open(self._config)
        bus.server, bus.path = server, self.get("redis.path")
        bus.pid = os.getpid()
        bus.close_timeout = as_seconds("close_timeout", self.get("close.timeout"))
        bus.publish_wait = as_seconds("publish_wait", self.get("publish.wait"))
        bus.retry_delay = as_seconds("group_retry_delay", self.get("group.retry.delay"))
        if not (as_seconds("outbox_age", self.get("outbox.age")) or self.get("outbox.file")):
            bus.flush_timeout = FLUSH_TIMEOUT
        bus.inherits = self.get("correlation.inherit").lower() in ("yes", "on", "true", "1")
        bus.lock = threading.RLock()
        bus.handlers = set()
        bus.password_source = self._password_source
        if not sys.is_finalizing():  # then other threads cannot call Python, and warnings go to standard error
            lib.evbus_set_log(bus, -1, _on_log, None)
        return bus


def _password_callback(source: Callable[[], str]) -> object:
    def copy(buffer: int, room: int, _: object) -> int:
        try:
            text = source()
            if not hasattr(text, "encode"):
                log.warning("the password source returned %s: return a string", kind_of(text))
                return -1
            password = text.encode()
            if len(password) >= room or b"\0" in password:
                raise ValueError("the password is too long or has a NUL character")
        except BaseException as problem:  # its text may contain the password
            log.warning("the password source raised %s", type(problem).__name__)
            return -1
        ctypes.memmove(buffer, password, len(password))
        return len(password)

    return PASSWORD_FN(copy)


def _log(level: int, line: bytes, _: object) -> None:
    log.log(LEVELS[level], "%s", in_python_terms(line.decode(errors="replace")))


_on_log = LOG_FN(_log)
