"""Finds and loads libevbus: the file in EVBUS_LIBRARY, else the one that the wheel carries, else the installed one."""

from __future__ import annotations

import ctypes
import os
import sys

_OLDEST = (0, 18, 0)

# build_wheel.py adds one of these files. A checkout has neither.
_CARRIED = os.path.join(os.path.dirname(__file__), "libs", "libevbus.so")
_WHY_NOT_CARRIED = os.path.join(os.path.dirname(__file__), "libs", "not-built.txt")

# The loader of macOS does not search /usr/local/lib, where `make install` puts the library.
_INSTALLED = "/usr/local/lib/libevbus.0.dylib" if sys.platform == "darwin" else "libevbus.so.0"


def _remedy() -> str:
    remedy = "Install libevbus {}.{}.{} or later ".format(*_OLDEST)
    remedy += "(in its source tree: make deps-build, make install, ldconfig), or set EVBUS_LIBRARY to its path."
    if os.path.exists(_WHY_NOT_CARRIED):
        with open(_WHY_NOT_CARRIED, encoding="utf-8") as note:
            remedy += "\n" + note.read().strip()
    return remedy


def _candidates() -> list[str]:
    named = os.environ.get("EVBUS_LIBRARY")
    if named:
        return [named]
    return [_CARRIED, _INSTALLED] if os.path.exists(_CARRIED) else [_INSTALLED]


def load() -> ctypes.CDLL:
    """Raises ImportError if the library is missing or too old."""
    problems = []
    for path in _candidates():
        try:
            library = ctypes.CDLL(path)
            version = tuple(library["evbus_version_number"]().to_bytes(3, "big"))
        except (OSError, AttributeError) as problem:
            hint = " (install OpenSSL 3)" if "libssl.so.3" in str(problem) else ""
            problems.append(f"{path} cannot be loaded: {problem}{hint}.")
            continue

        if version >= _OLDEST:
            return library
        found = ".".join(map(str, version))
        problems.append(f"{path} is version {found}, which is too old for this package.")

    raise ImportError(" ".join(["libevbus:", *problems, _remedy()]))
