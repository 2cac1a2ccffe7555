"""Wall clocks that the test steps, through tests/fixtures/clock_ahead.c. The machine's clock is never set."""
from __future__ import annotations

import mmap
from pathlib import Path

LIBRARY = "clock_ahead.so"


class Clock:
    def __init__(self, folder: Path, name: str) -> None:
        path = folder / f"{name}.clock"
        path.write_bytes(bytes(8))
        with open(path, "r+b") as file:
            self.ahead = memoryview(mmap.mmap(file.fileno(), 8)).cast("q")  # seconds, changed by a single store
        self.environment = {"EVB_TEST_CLOCK": str(path)}

    def step(self, seconds: int) -> None:
        self.ahead[0] += seconds
