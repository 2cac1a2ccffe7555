"""samples.py FOLDER: writes the data of the rows `values-*`, as KIND.SIZE. All kinds but `bytes` are JSON."""
import json
import random
import sys
from collections.abc import Callable
from pathlib import Path

SIZES = {"small": 200, "large": 50000}  # bytes, roughly
DEPTH_MOST = 200  # objects with an array each
chance = random.Random(1)


def text_of(letters: str, length: int) -> str:
    return "".join(chance.choices(letters, k=length))


def nested(depth: int) -> object:
    return {"up": [depth, nested(depth - 1)]} if depth else None


KINDS: dict[str, Callable[[int], object]] = {
    "floats": lambda size: [chance.uniform(-180, 180) for _ in range(size // 19)],
    "hashes": lambda size: [chance.randbytes(32).hex() for _ in range(size // 67)],
    "string": lambda size: text_of("abcdefghijklmnopqrstuvwxyz0123456789     .,\n", size),
    "unicode": lambda size: text_of("äéñßжыя語文本 ", size // 2),
    "nested": lambda size: [nested(min(size // 12, DEPTH_MOST)) for _ in range(max(size // 2700, 1))],
}

for name, size in SIZES.items():
    Path(sys.argv[1], f"bytes.{name}").write_bytes(chance.randbytes(size))
    for kind, make in KINDS.items():
        text = json.dumps(make(size), ensure_ascii=False, separators=(",", ":"))
        Path(sys.argv[1], f"{kind}.{name}").write_text(text, encoding="utf-8")
