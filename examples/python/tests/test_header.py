"""What the package declares is what the library's header says."""

import ctypes
import re
import unittest
from typing import Any

import evbus
from evbus import _lib
from support import ROOT

HEADER = re.sub(r"/\*.*?\*/", "", (ROOT / "include/evbus.h").read_text(), flags=re.DOTALL)
VALUES = {"void": None, "int": ctypes.c_int, "int64_t": ctypes.c_int64, "size_t": ctypes.c_size_t}
CALLBACKS: dict[str, Any] = {
    "evbus_event_fn": _lib.EVENT_FN,
    "evbus_free_fn": _lib.FREE_FN,
    "evbus_reply_fn": _lib.REPLY_FN,
    "evbus_list_fn": _lib.LIST_FN,
    "evbus_done_fn": _lib.DONE_FN,
    "evbus_log_fn": _lib.LOG_FN,
    "evbus_text_fn": _lib.TEXT_FN,
    "evbus_report_fn": _lib.REPORT_FN,
    "evbus_password_fn": _lib.PASSWORD_FN,
}


def fits(text: str, declared: Any) -> bool:
    """Whether a type of C, such as "const char *name", is what ctypes was told."""
    base, stars = re.sub(r"\bconst\b", "", text).split()[0].strip("*"), text.count("*")
    if base in CALLBACKS:
        return declared is CALLBACKS[base]
    if stars == 0:
        return declared is VALUES[base]
    if stars == 2 or base in VALUES and base != "void":
        if declared is ctypes.c_void_p:  # an array
            return True
        return issubclass(declared, ctypes._Pointer) and declared._type_ in (_lib.EventHandle, VALUES.get(base))
    if base == "char":
        return declared in (ctypes.c_void_p, *((ctypes.c_char_p, _lib.String) if "const" in text else [_lib.Text]))
    return issubclass(declared, ctypes.c_void_p) or base == "void" and declared is ctypes.c_char_p


class Header(unittest.TestCase):
    def test_functions(self) -> None:
        found = re.findall(r"^([\w ]+?[ *]+)(evbus_\w+)\(([^()]*)\);", HEADER, re.MULTILINE)
        functions = {name: (result, *arguments.split(",")) for result, name, arguments in found}
        for name, (result, *arguments) in {**_lib.FUNCTIONS, **_lib.PRIVATE_FUNCTIONS}.items():
            with self.subTest(name):
                texts = [text for text in functions[name] if text != "void"] if not arguments else functions[name]
                declared = [result, *arguments]
                self.assertEqual(len(texts), len(declared))
                for text, one in zip(texts, declared):
                    self.assertTrue(fits(text, one), f"{text} is declared as {one}")

    def test_callbacks(self) -> None:
        for name, declared in CALLBACKS.items():
            with self.subTest(name):
                result, arguments = re.findall(rf"typedef (\w+) \(\*{name}\)\(([^()]*)\);", HEADER)[0]
                texts = [result, *arguments.split(",")]
                types = [declared._restype_, *declared._argtypes_]
                self.assertEqual(len(texts), len(types))
                self.assertTrue(all(map(fits, texts, types)), (texts, types))

    def test_constants(self) -> None:
        constants = {name: int(value) for name, value in re.findall(r"EVBUS_(\w+) = (-?\d+)", HEADER)}
        errors = {name: value for name, value in constants.items() if value < 0 and name.startswith("E")}
        self.assertEqual(errors, {code.name: code.value for code in evbus.Code})
        for flag in evbus.Flag:
            self.assertEqual(constants[flag.name], flag.value)

    def test_version(self) -> None:
        project = (ROOT / "examples/python/pyproject.toml").read_text()
        version = ctypes.CDLL(evbus.lib._name).evbus_version
        version.restype = ctypes.c_char_p
        self.assertIn(f'version = "{version().decode()}"', project)


if __name__ == "__main__":
    unittest.main()
