"""Finds and loads libevbus: the file in EVBUS_LIBRARY, else the one that the wheel carries, else the installed one."""

from __future__ import annotations

import ctypes
import os
import sys

_OLDEST = (0, 10, 0)

# build_wheel.py adds one of these files. A checkout has neither.
_CARRIED = os.path.join(os.path.dirname(__file__), "libs", "libevbus.so")
_WHY_NOT_CARRIED = os.path.join(os.path.dirname(__file__), "libs", "not-built.txt")

# The loader of macOS does not search /usr/local/lib, where `make install` puts the library.
_INSTALLED = "/usr/local/lib/libevbus.0.dylib" if sys.platform == "darwin" else "libevbus.so.0"


def _remedy() -> str:
    remedy = "Install libevbus {}.{}.{} or later, or set EVBUS_LIBRARY to its path.".format(*_OLDEST)
    if os.path.exists(_WHY_NOT_CARRIED):
        with open(_WHY_NOT_CARRIED, encoding="utf-8") as note:
            remedy += "\n" + note.read().strip()
    return remedy


def load() -> ctypes.CDLL:
    """Raises ImportError if the library is missing or too old."""
    path = os.environ.get("EVBUS_LIBRARY") or (_CARRIED if os.path.exists(_CARRIED) else _INSTALLED)
    try:
        library = ctypes.CDLL(path)
        version = tuple(library["evbus_version_number"]().to_bytes(3, "big"))
    except (OSError, AttributeError) as problem:
        remedy = _remedy()
        if path == _CARRIED:
            remedy = "The library in this package needs OpenSSL 3 and the C library that it was built for. "
            remedy += "Install OpenSSL 3, or build the package on this system."
        raise ImportError(f"libevbus: {path} cannot be loaded: {problem}. {remedy}") from None
    if version < _OLDEST:
        found = ".".join(map(str, version))
        raise ImportError(f"libevbus: {path} is version {found}, which is too old for this package. {_remedy()}")
    return library
