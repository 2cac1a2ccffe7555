"""The functions of evbus_test.h that control the stores of memory://."""

from ctypes import c_int, c_int64, c_void_p
from types import SimpleNamespace

from ._lib import String, _declare, lib

memory = _declare(
    SimpleNamespace(),
    lib,
    {
        "evbus_memory_clear": (c_int, String),
        "evbus_memory_delay": (c_int, String, c_int64),
        "evbus_memory_lose_answers": (c_int, String, c_int),
        "evbus_memory_set": (c_int, String, c_int),
        "evbus_memory_step": (c_int64, c_int64),
        "evbus_memory_watch": (c_int, c_void_p, c_int),
    },
)
