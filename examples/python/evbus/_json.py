"""Python's values as JSON."""

from __future__ import annotations

import dataclasses
import re
from datetime import date, time
from decimal import Decimal
from enum import Enum
from json import JSONDecoder, JSONEncoder
from typing import Any, List, Tuple
from uuid import UUID

from ._arguments import refusal

NATIVE = (str, int, float, dict, list, tuple, type(None))
ACCEPTED = "JSON's types, dataclasses, pydantic 2 models, dates, times, UUIDs, Decimals and Enums"
SAME_KEYS = 'two keys of a dictionary are the same in JSON, such as 1 and "1"; remove or rename one'
CONVERTED = r"[-0-9][-+.0-9e]*|true|false|null"  # a key that may stand for a number, a boolean or None
LATER_CONVERTED_KEY = re.compile(f',"(?:{CONVERTED})":')  # of two equal keys, one follows a comma
CONVERTED_KEY = re.compile(f'"({CONVERTED})":')


def simplified(value: Any) -> Any:
    """What stands for the value in JSON, or else the value itself. Its members are not converted."""
    if isinstance(value, NATIVE):
        return value
    if isinstance(value, Enum):
        return simplified(value.value)
    if isinstance(value, (date, time)):
        return value.isoformat()
    if isinstance(value, (UUID, Decimal)):
        return str(value)
    if hasattr(type(value), "model_dump"):  # pydantic; its attributes would reveal secrets and excluded fields
        return value.model_dump(mode="json", by_alias=True)
    if "__pydantic_serializer__" in vars(type(value)):  # a pydantic dataclass, which can exclude fields too
        return value.__pydantic_serializer__.to_python(value, mode="json", by_alias=True)
    if dataclasses.is_dataclass(type(value)):
        return {field.name: getattr(value, field.name) for field in dataclasses.fields(value)}
    return value


def _substitute(value: object) -> object:
    simple = simplified(value)
    if simple is value:
        raise TypeError(f"Object of type {type(value).__name__} is not JSON serializable")
    return simple


def _check_keys(members: List[Tuple[Any, Any]]) -> None:
    if len(dict(members)) < len(members):
        raise ValueError(SAME_KEYS)


def _with_simple_keys(value: object) -> object:
    value = simplified(value)
    if isinstance(value, dict):
        members = [(simplified(key), _with_simple_keys(member)) for key, member in value.items()]
        _check_keys(members)
        return dict(members)
    if isinstance(value, (list, tuple)):
        return [_with_simple_keys(member) for member in value]
    return value


_dump = JSONEncoder(ensure_ascii=False, allow_nan=False, separators=(",", ":"), default=_substitute).encode
_check_all_keys = JSONDecoder(object_pairs_hook=_check_keys).decode
from_json = JSONDecoder().decode


def _encode(value: object) -> str:
    text = _dump(value)
    if LATER_CONVERTED_KEY.search(text):
        keys = CONVERTED_KEY.findall(text)
        if len(set(keys)) < len(keys):  # perhaps in different objects
            _check_all_keys(text)
    return text


def to_json(parameter: str, value: object) -> str:
    try:
        return _encode(value)
    except (TypeError, ValueError) as problem:
        failure, message = type(problem), str(problem)
        if failure not in (TypeError, ValueError):  # a model's own
            raise

    if failure is TypeError:  # the encoder asks for no substitute of a key
        try:
            return _encode(_with_simple_keys(value))
        except TypeError as problem:
            message = f"{problem}; use {ACCEPTED}"
        except ValueError as problem:
            if type(problem) is not ValueError:  # a model's own
                raise
            failure, message = ValueError, str(problem)
        except RecursionError:
            pass  # it also contains itself
    raise failure(f"{parameter}: {message}")


def as_json_text(parameter: str, value: Any) -> bytes:
    if isinstance(value, str):
        return value.encode()
    try:
        return bytes(memoryview(value))
    except TypeError:
        raise refusal(parameter, value, "JSON text, as a string or bytes") from None
