"""Packs the folder for pip, as PEP 517 and PEP 660 describe it. pyproject.toml has the metadata.

In a checkout of libevbus, the C library is compiled and goes into the wheel. If that is not possible, or with
`pip install --config-settings library=installed`, the package uses the installed library. A compiler that is too old
is an error.

`make wheel` and `make portable-packages` run this file:

    build_wheel.py FOLDER_WITH_THE_LIBRARY OUTPUT_FOLDER [PLATFORM_TAG]
    build_wheel.py --sdist OUTPUT_FOLDER
"""

from __future__ import annotations

import base64
import ctypes
import hashlib
import io
import os
import re
import shlex
import stat
import subprocess
import sys
import sysconfig
import tarfile
import tempfile
import time
import zipfile
from pathlib import Path
from typing import Dict, Mapping, Optional

HERE = Path(__file__).resolve().parent
TOP = HERE.parent.parent
# An sdist has its own licence file. A plain copy of this folder has none.
LICENCE = HERE / "LICENSE" if (HERE / "LICENSE").exists() else TOP / "COPYING"
SOURCES = [*sorted(HERE.glob("evbus/**/*.py")), HERE / "evbus/py.typed", HERE / "pytest_evbus.py"]
PROJECT = dict(re.findall(r'^([\w-]+) = "(.*)"$', (HERE / "pyproject.toml").read_text(), re.MULTILINE))
if not re.fullmatch(r"[A-Za-z0-9]+([-_.]+[A-Za-z0-9]+)*", PROJECT["name"]):
    raise SystemExit(f"evbus: the name {PROJECT['name']!r} must be letters and digits, joined by '-', '_' or '.'")
NAME = re.sub(r"[-_.]+", "_", PROJECT["name"]).lower() + "-" + PROJECT["version"]  # normalized for file names
METADATA = (
    """\
Metadata-Version: 2.2
Name: {name}
Version: {version}
Summary: {description}
License: {license}
Requires-Python: {requires-python}
Description-Content-Type: text/markdown

""".format(
        **PROJECT
    ).encode()
    + (HERE / "README.md").read_bytes()
)
# Not manylinux, which does not allow a dependency on the system's OpenSSL.
PLATFORM = re.sub(r"\W", "_", sysconfig.get_platform())

Files = Dict[str, bytes]
Settings = Optional[Mapping[str, object]]


class NotBuilt(Exception):
    """The reason why the wheel does not carry the library."""


def _pack(folder: str, files: Files, platform: str = "any") -> str:
    tag = f"py3-none-{platform}"
    pure = "true" if platform == "any" else "false"
    description = f"Wheel-Version: 1.0\nGenerator: evbus\nRoot-Is-Purelib: {pure}\nTag: {tag}\n"
    files[f"{NAME}.dist-info/METADATA"] = METADATA
    files[f"{NAME}.dist-info/WHEEL"] = description.encode()
    files[f"{NAME}.dist-info/entry_points.txt"] = b"[pytest11]\nevbus = pytest_evbus\n"
    if LICENCE.exists():
        files[f"{NAME}.dist-info/LICENSE"] = LICENCE.read_bytes()
    record = f"{NAME}.dist-info/RECORD"
    lines = []
    for name, content in files.items():
        digest = base64.urlsafe_b64encode(hashlib.sha256(content).digest()).decode().rstrip("=")
        lines.append(f"{name},sha256={digest},{len(content)}\n")
    files[record] = "".join([*lines, f"{record},,\n"]).encode()
    wheel = f"{NAME}-{tag}.whl"
    with zipfile.ZipFile(Path(folder, wheel), "w") as archive:
        for name, content in files.items():
            entry = zipfile.ZipInfo(name, time.localtime()[:6])
            entry.external_attr = (stat.S_IFREG | 0o644) << 16  # by default, only the owner could read it
            archive.writestr(entry, content, zipfile.ZIP_DEFLATED)
    return wheel


def _sources() -> Files:
    return {str(path.relative_to(HERE)): path.read_bytes() for path in SOURCES}


def _native_platform(libs: Path) -> str:
    try:
        ctypes.CDLL(str(libs.resolve() / "libevbus.so"))  # proves that PLATFORM is the library's, too
    except OSError as problem:
        raise NotBuilt(f"this Python cannot load the compiled library: {problem}") from None
    return PLATFORM


def _pack_with_library(folder: str, libs: Path, platform: Optional[str] = None) -> str:
    paths = sorted(filter(Path.is_file, libs.rglob("*")))
    files = {f"evbus/libs/{path.relative_to(libs)}": path.read_bytes() for path in paths}
    return _pack(folder, {**_sources(), **files}, platform or _native_platform(libs))


def _make(build: str, *variables: str) -> None:
    # The variables of a make that runs pip are not meant for this one.
    environment = {name: value for name, value in os.environ.items() if name not in ("MAKEFLAGS", "MFLAGS")}
    environment.setdefault("CFLAGS", "-O2")
    command = ["make", "-s", f"-j{len(os.sched_getaffinity(0))}", f"B={build}", *variables, "carried"]
    try:
        subprocess.run(command, cwd=TOP, env=environment, check=True, capture_output=True, errors="replace")
    except OSError as problem:
        raise NotBuilt(f"make cannot be run: {problem.strerror}") from None
    except subprocess.CalledProcessError as problem:
        raise NotBuilt("make failed:\n" + "\n".join(problem.stderr.splitlines()[-10:])) from None


def _refuse_old_compiler() -> None:
    compiler = os.environ.get("CC")
    if not compiler:
        found = subprocess.run(["sh", TOP / "pkgconfig/compiler.sh"], capture_output=True, text=True)
        compiler = found.stdout.strip() or "cc"
    try:
        subprocess.run([*shlex.split(compiler), "-E", TOP / "pkgconfig/compiler.c"], check=True, capture_output=True)
    except OSError:
        return  # make reports that there is no compiler
    except subprocess.CalledProcessError:
        raise SystemExit(
            f'evbus: libevbus is written in C23 and needs GCC 16 or Clang 22, or later; "{compiler}" is older.\n'
            'Set CC to such a compiler, or run "make deps-build" in the checkout to install one and leave CC unset.\n'
            "To use an installed libevbus instead, pass --config-settings library=installed to pip."
        ) from None


def _compile(build: str) -> str:
    """Builds the library in the folder `build`, and returns where its dependencies come from."""
    if not PLATFORM.startswith("linux"):
        raise NotBuilt("a package can carry the library only on Linux")
    if not (TOP / "pkgconfig/carried.mk").exists():
        raise NotBuilt(
            "pip used the source package, which has no C source, instead of a wheel or a checkout. The wheels need "
            "glibc 2.34. To install one for another machine, such as AWS Lambda, select the platform "
            "manylinux_2_34_x86_64 or manylinux_2_34_aarch64."
        )
    _refuse_old_compiler()
    try:
        _make(build)
        return "with hiredis and libevent"
    except NotBuilt:  # some distributions have no static libraries
        _make(build, "CARRY=", "LUA_ARCHIVE=")
        return "which uses the system's hiredis and libevent"


def build_wheel(folder: str, settings: Settings = None, metadata: Optional[str] = None) -> str:
    choice = (settings or {}).get("library", "auto")
    if choice not in ("auto", "installed"):
        raise SystemExit(f"evbus: the setting library is {choice!r}, but must be auto or installed")
    try:
        if choice == "installed":
            raise NotBuilt("the setting library=installed was given")
        with tempfile.TemporaryDirectory() as build:
            dependencies = _compile(build)
            wheel = _pack_with_library(folder, Path(build, "carried/libs"))
        print(f"evbus: the package carries libevbus, {dependencies}.")
        return wheel
    except NotBuilt as reason:
        # pip shows this output only with -v, so the package keeps it for its ImportError.
        note = f"The package uses the installed libevbus. It was built without its own copy: {reason}"
        print(f"evbus: {note}")
        return _pack(folder, {**_sources(), "evbus/libs/not-built.txt": note.encode()})


def prepare_metadata_for_build_wheel(folder: str, settings: Settings = None) -> str:
    """Without this hook, pip compiles the library just to learn the name and version."""
    info = Path(folder, f"{NAME}.dist-info")
    info.mkdir(exist_ok=True)
    (info / "METADATA").write_bytes(METADATA)
    return info.name


def build_editable(folder: str, settings: Settings = None, metadata: Optional[str] = None) -> str:
    return _pack(folder, {"evbus.pth": f"{HERE}\n".encode()})


def build_sdist(folder: str, settings: Settings = None) -> str:
    names = ("pyproject.toml", "README.md", "REFERENCE.md", "build_wheel.py")
    files = {name: (HERE / name).read_bytes() for name in names}
    files["PKG-INFO"] = METADATA
    if LICENCE.exists():
        files["LICENSE"] = LICENCE.read_bytes()

    source = f"{NAME}.tar.gz"
    with tarfile.open(Path(folder, source), "w:gz") as archive:
        for name, content in {**_sources(), **files}.items():
            entry = tarfile.TarInfo(f"{NAME}/{name}")
            entry.size = len(content)
            entry.mtime = int(time.time())
            archive.addfile(entry, io.BytesIO(content))
    return source


if __name__ == "__main__":
    output = sys.argv[2]
    if sys.argv[1] == "--sdist":
        print(Path(output, build_sdist(output)))
    else:
        print(Path(output, _pack_with_library(output, Path(sys.argv[1]), *sys.argv[3:])))
