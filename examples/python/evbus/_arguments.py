"""Converts each kind of argument: durations, points in time, names and numbers. _options.py has the keywords.

An error names the parameter and what it takes. It never shows the value, which may be a secret.
"""

from __future__ import annotations

import logging
import math
import operator
import os
import re
from contextlib import suppress
from datetime import date, datetime, timedelta, timezone
from enum import Enum
from typing import Any, Optional, Union

Name = Union[str, Enum]  # an Enum stands for its value
Seconds = Union[float, timedelta, str]  # a text is a number, or has a unit: "500ms"

log = logging.getLogger("evbus")

IS_OWN_REASON = "_is_own_reason"  # marks an exception whose message the package has written as a reason
INT_MAX = 2**31 - 1
LARGEST = 10**18 - 1  # fits an int64_t, and the digits that an envelope allows for a ttl
LONGEST_WAIT = 1e9  # seconds; Python's locks refuse an infinite timeout
UNITS = {"ms": 0.001, "s": 1, "m": 60, "h": 3600, "d": 86400}


def kind_of(value: object) -> str:
    if isinstance(value, Enum):
        return f"{type(value).__name__}.{value.name}"
    return str(value) if value is None or isinstance(value, bool) else type(value).__name__


def misuse(parameter: str, value: object, problem_and_remedy: str) -> TypeError:
    """The error for an argument that would be ignored or misread."""
    return TypeError(f"{parameter} ({kind_of(value)}) {problem_and_remedy}")


def refusal(parameter: str, value: object, expected: str) -> TypeError:
    return TypeError(f"{parameter} must be {expected}, not {kind_of(value)}")


def as_text(parameter: str, value: Any) -> str:
    if isinstance(value, str):
        return value
    if isinstance(value, Enum) and isinstance(value.value, str):
        return value.value
    if hasattr(value, "encode"):  # such as a UserString, or a lazy translation of Django
        return str(value)
    raise refusal(parameter, value, "a string")


def as_optional_text(parameter: str, value: object) -> Optional[str]:
    return None if value is None else as_text(parameter, value)


def as_reason(parameter: str, value: object) -> Optional[str]:
    """A text, or the message of an exception. Never raises for an exception."""
    if not isinstance(value, BaseException):
        return as_optional_text(parameter, value)

    message = ""
    with suppress(BaseException):
        message = str(value).replace("\0", "?").encode(errors="replace").decode()
    return message or type(value).__name__


def as_failure(value: object) -> Optional[str]:
    """Like as_reason(), with an exception's class: the message of a KeyError is only the key."""
    reason, name = as_reason("reason", value), type(value).__name__
    is_complete = not isinstance(value, BaseException) or reason == name or hasattr(value, IS_OWN_REASON)
    return reason if is_complete else f"{name}: {reason}"


def as_path(parameter: str, value: object) -> str:
    if not isinstance(value, (str, bytes, os.PathLike)):
        raise refusal(parameter, value, "a string or a path")
    return os.fsdecode(value)


def as_seconds(parameter: str, value: Any) -> float:
    if isinstance(value, Enum):
        value = value.value
    if isinstance(value, timedelta):
        return value.total_seconds()
    if isinstance(value, str) and (found := re.fullmatch(r"(\d+)(ms|s|m|h|d)", value)):
        return float(found[1]) * UNITS[found[2]]
    if isinstance(value, bool):
        raise refusal(parameter, value, "seconds, a timedelta or None")

    try:
        return float(value)
    except OverflowError:
        return math.inf if value > 0 else -math.inf
    except (TypeError, ValueError):
        if isinstance(value, str):
            raise TypeError(f"{parameter} must be seconds, or a whole number and one unit: ms, s, m, h or d") from None
        raise refusal(parameter, value, 'seconds, a timedelta or a text such as "30s"') from None


def as_milliseconds(parameter: str, value: Any) -> int:
    """The library checks the range. This only keeps ctypes from cutting off the high bits."""
    if type(value) in (int, float) and 0 <= value < LONGEST_WAIT:  # the usual case
        return round(float(value) * 1000)

    seconds = as_seconds(parameter, value)
    if math.isnan(seconds):
        raise ValueError(f"{parameter} must be a number of seconds, not NaN")
    return round(max(-LARGEST, min(seconds * 1000, LARGEST)))


def as_ttl_ms(value: object) -> int:
    """A short time must not become 0, which means "not given"."""
    return as_milliseconds("ttl", value) or int(as_seconds("ttl", value) > 0)


def as_redelivery_ms(delay: object) -> int:
    milliseconds = as_milliseconds("delay", delay)
    if milliseconds > INT_MAX:
        raise ValueError("delay must be at most 24.8 days for a redelivery: publish with delay= to wait longer")
    return max(-INT_MAX, milliseconds)


def as_timeout(value: object, parameter: str = "timeout") -> Optional[float]:
    """The seconds of a wait. None: not given."""
    if value is None:
        return None

    seconds = as_seconds(parameter, value)
    if math.isnan(seconds):
        raise ValueError(f"{parameter} must be a number of seconds, not NaN")
    return max(0, min(seconds, LONGEST_WAIT))


def as_timeout_ms(value: object, parameter: str = "timeout", longest: int = INT_MAX) -> Optional[int]:
    seconds = as_timeout(value, parameter)
    return None if seconds is None else min(round(seconds * 1000) or int(seconds > 0), longest)


def as_utc(parameter: str, value: Any) -> datetime:
    """A date stands for its midnight. Without a time zone, it is local time."""
    if isinstance(value, date) and not isinstance(value, datetime):
        value = datetime(value.year, value.month, value.day)
    if not hasattr(value, "astimezone"):
        raise refusal(parameter, value, "a datetime or a date")

    moment: datetime = value
    try:
        return moment.astimezone(timezone.utc)
    except (OverflowError, ValueError):  # datetime.min and datetime.max leave no room for an offset
        return moment.replace(tzinfo=timezone.utc)


def as_count(parameter: str, value: Any, largest: int = LARGEST) -> int:
    try:
        count = operator.index(value)
    except TypeError:
        raise refusal(parameter, value, "a whole number") from None

    if isinstance(value, bool):
        raise refusal(parameter, value, "a whole number")
    if abs(count) > largest:
        raise ValueError(f"{parameter} must be a number from 0 to {largest}")
    return count


def as_flags(value: Any) -> int:
    try:
        flags = int(value or 0)
    except (TypeError, ValueError, OverflowError):
        raise refusal("flags", value, "a combination of evbus.Flag") from None

    if flags and (value is True or not isinstance(value, int) or abs(flags) > INT_MAX):
        raise misuse("flags", value, "is no combination of evbus.Flag: pass all data as one argument")
    return flags


def as_switch(parameter: str, value: object) -> bool:
    if isinstance(value, str) and value.lower() in ("no", "off", "false", "0"):
        raise refusal(parameter, value, "True or False")
    return bool(value)


def check_callable(parameter: str, value: object) -> None:
    if not callable(value):
        raise refusal(parameter, value, "a function")
