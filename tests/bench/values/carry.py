"""carry.py evbus|peer SAMPLE: see README.md."""
import base64
import json
import sys
import time
from collections.abc import Callable
from pathlib import Path

import evbus

sample = Path(sys.argv[2])
is_bytes = sample.name.startswith("bytes")
value = sample.read_bytes() if is_bytes else json.loads(sample.read_bytes())


def report(carry: Callable[[], object]) -> None:
    assert carry() == value
    count, start = 0, time.process_time_ns()
    while time.process_time_ns() - start < 300_000_000:
        for _ in range(10):
            carry()
        count += 10
    print("cpu_ns", (time.process_time_ns() - start) / count)


def through_bus() -> object:
    bus.publish("sample", value)
    event = events.get(10)
    return event and event.data


def through_json() -> object:
    if is_bytes:
        return base64.b64decode(json.loads(json.dumps(base64.b64encode(value).decode())))
    return json.loads(json.dumps(value, ensure_ascii=False).encode())


if sys.argv[1] == "peer":
    report(through_json)
else:
    with evbus.Bus("") as bus, bus.events("sample") as events:
        report(through_bus)
