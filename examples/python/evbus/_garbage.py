"""Proves that a few objects are unreachable, without running the garbage collector over the whole heap.

A set of objects is unreachable if its members account for all references to its members. The collector uses the same
test. Anything that is not examined here counts as a reference from outside, so an error can only keep an object.
"""

from __future__ import annotations

import gc
import sys
import types
import weakref
from collections import Counter
from itertools import chain, starmap
from typing import Any, Iterator, List, Sequence

EXAMINED = 200  # maximum number of objects
NOT_SEARCHED = (type, types.ModuleType, types.FunctionType, types.FrameType, types.GeneratorType, types.CoroutineType)
CONTAINERS = (dict, list, tuple, set, frozenset)
ATOMS = (str, type, int, bool, type(None), float, bytes)


def nearby(values: List[Any]) -> List[Any]:
    """The values and what they refer to, nearest first, each once."""
    found, seen = [], set()
    pending = values[:EXAMINED]
    for value in pending:
        kind = type(value)
        is_closure = issubclass(kind, types.FunctionType) and value.__closure__
        if id(value) in seen or (issubclass(kind, NOT_SEARCHED) and not is_closure):
            continue
        if kind in CONTAINERS and len(value) > EXAMINED:
            continue
        seen.add(id(value))
        found.append(value)
        if len(found) == EXAMINED:
            break
        parts = [value.__closure__] if is_closure else gc.get_referents(value)[: 2 * EXAMINED]
        pending += [part for part in parts if type(part) not in ATOMS]
    return found


def keep_unreachable(objects: List[Any], *owners: List[Any]) -> None:
    """Remove the objects that the program can still reach, even by a weak reference.

    The caller may refer to the objects only through this list and the `owners`.
    """
    if not getattr(sys, "_is_gil_enabled", lambda: True)():
        objects.clear()
    while objects:
        verdicts = _is_enclosed(objects, owners)
        if all(verdicts):
            return
        objects[:] = [one for one, is_enclosed in zip(objects, verdicts) if is_enclosed]


def _is_enclosed(objects: List[Any], owners: Sequence[List[Any]]) -> List[bool]:
    """For each object, whether all references to it are from these objects and the owners."""
    weak = Counter(id(one()) for one in objects if type(one) is weakref.ref)
    counted = [object(), *objects]  # the first one shows how many references the counting itself adds
    readings: Iterator[Any] = chain(
        starmap(gc.get_referents, [(objects, *owners, *objects)]),
        map(sys.getrefcount, counted),
        map(weakref.getweakrefcount, objects),
    )
    # One call reads everything without running Python code, so no other thread can move a reference in between.
    parts, unreferenced, *counts = list(readings)
    inner = Counter(map(id, parts))
    # Each inner reference exists twice: in its holder, and in `parts`.
    size = len(objects)
    return [
        strong == unreferenced + 2 * inner[address] and weakly == weak[address]
        for address, strong, weakly in zip(map(id, objects), counts, counts[size:])
    ]
