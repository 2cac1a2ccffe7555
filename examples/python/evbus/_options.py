"""Keyword arguments as the library's options and settings."""

from __future__ import annotations

import ctypes
import logging
import os
import re
import sys
import threading
from datetime import datetime, timedelta, timezone
from pathlib import Path
from typing import Any, Callable, Dict, Literal, Mapping, Optional, Union

from . import _servers
from ._lib import LOG_FN, PASSWORD_FN, BusHandle, Code, api, error, lib
from ._messages import in_python_terms

Option = Union[str, int, bool, timedelta, datetime]
Options = Dict[str, Option]
Duration = Union[str, timedelta]  # a text has a unit: "500ms", "30s"
Moment = Union[str, timedelta, datetime]  # an age, a time, a position, or a word such as "all"
Scope = Literal["both", "local", "redis"]
Deliver = Literal["workers", "loop", "inline"]
Full = Literal["drop-oldest", "drop-newest", "lag"]
Ack = Literal["next", "call", "explicit"]
Away = Literal["none", "last"]
When = Literal["away", "always"]
FilePath = Union[str, "os.PathLike[str]"]

log = logging.getLogger("evbus")

LEVELS = (logging.NOTSET, logging.ERROR, logging.WARNING, logging.INFO, logging.DEBUG)
SECONDS = {"ms": 0.001, "s": 1, "m": 60, "h": 3600, "d": 86400, "": 0}
SHARED = ("group", "durable", "leader", "claim")  # options that make a subscription share work with other processes


def given(arguments: Mapping[str, Any], *others: str) -> Options:
    """The options among a method's locals(), without its `others` parameters. None means "not given".

    The library reports the names in `unknown`, whose annotation makes type checkers report them too.
    """
    named = {**arguments, **arguments.get("unknown", {})}
    skipped = ("self", "unknown", *others)
    return {name: value for name, value in named.items() if value is not None and name not in skipped}


def seconds(duration: Option) -> float:
    """The length of a duration that the library has accepted."""
    number, unit = re.findall(r"(\d+)\s*([a-z]*)", option_text(duration))[0]
    return int(number) * SECONDS[unit]


def option_text(value: Option) -> str:
    if isinstance(value, datetime):
        return value.astimezone(timezone.utc).isoformat(timespec="milliseconds")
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
        values: Options,
        file: Optional[FilePath],
        env_prefix: Optional[str],
        password_source: Optional[Callable[[], str]],
    ) -> None:
        self._config = lib.evbus_config_new()
        default_name = self.get("bus.name")
        for key, value in values.items():
            self.set(key.replace("_", "."), option_text(value))
        if file is not None:
            api.evbus_config_load_file(self._config, os.fspath(file))
        lib.evbus_config_load_env(self._config, env_prefix)
        if self.get("bus.name") == default_name:
            self.set("bus.name", Path(sys.argv[0]).stem or "python")
        self._password_source = None if password_source is None else _password_callback(password_source)
        if self._password_source:
            api.evbus_config_set_password_source(self._config, self._password_source, None)
        cpus = len(os.sched_getaffinity(0)) if hasattr(os, "sched_getaffinity") else os.cpu_count() or 1
        self.workers = int(self.get("workers")) or min(max(cpus, 2), 8)
        self.queue_size = int(self.get("queue.size"))

    def get(self, key: str) -> str:
        return str(lib.evbus_config_get(self._config, key).decode())

    def set(self, key: str, value: str) -> None:
        lib.evbus_config_set(self._config, key, value)

    def open(self) -> BusHandle:
        server = _servers.real_server(self.get)
        if server and _servers.stores:
            _servers.warn(server)  # first, so that nothing connects if warnings are errors
        bus: BusHandle = lib.evbus_open(self._config)
        bus.server, bus.path = server, self.get("redis.path")
        bus.pid = os.getpid()
        bus.close_timeout = seconds(self.get("close.timeout"))
        bus.publish_wait = seconds(self.get("publish.wait"))
        bus.inherits = self.get("correlation.inherit").lower() in ("yes", "on", "true", "1")
        bus.lock = threading.RLock()
        bus.handlers = set()
        bus.password_source = self._password_source
        lib.evbus_set_log(bus, -1, _on_log, None)
        return bus


def _password_callback(source: Callable[[], str]) -> object:
    def copy(buffer: int, room: int, _: object) -> int:
        try:
            password = source().encode()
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
