"""The warning about an overflow names handlers that feed on their own output, and blames no other program."""

import asyncio
import unittest
from contextlib import contextmanager
from typing import Iterator

import evbus
from support import until

EVENTS = 3000


class Cycles(unittest.TestCase):
    @contextmanager
    def overflow(self, is_cycle: bool) -> Iterator[None]:
        self.published = 0
        with self.assertLogs("evbus") as logs, evbus.Bus("", queue_size=100) as self.bus:
            yield
            until(lambda: "dropped" in "".join(logs.output), 30)
        self.assertEqual("in a cycle (row)" in "".join(logs.output), is_cycle, logs.output)

    def publish_twice(self, event: object = None) -> None:
        for _ in range(min(2, EVENTS - self.published)):
            self.published += 1
            self.bus.publish("row")

    def test_handler_on_threads(self) -> None:
        with self.overflow(is_cycle=True):
            self.bus.subscribe("row", self.publish_twice)
            self.bus.publish("row")
            until(lambda: self.published >= EVENTS, 30)

    def test_coroutine_handler(self) -> None:
        async def handle(event: evbus.Event) -> None:
            await asyncio.sleep(0)
            self.publish_twice()

        async def main() -> None:
            async with self.bus:
                self.bus.subscribe("row", handle)
                self.bus.publish("row")
                while self.published < EVENTS:
                    await asyncio.sleep(0.01)

        with self.overflow(is_cycle=True):
            asyncio.run(asyncio.wait_for(main(), 60))

    def test_loop_over_events(self) -> None:
        with self.overflow(is_cycle=True), self.bus.events("row") as events:
            self.bus.publish("row")
            while self.published < EVENTS:
                self.publish_twice(events.get(30))

    def test_producer_that_keeps_an_event(self) -> None:
        with self.overflow(is_cycle=False), self.bus.events("row") as events:
            self.bus.publish("row")
            kept = events.get(30)
            while self.published < EVENTS:
                self.publish_twice()
            del kept

    def test_producer_beside_a_slow_task(self) -> None:
        async def consume(events: evbus.Events) -> None:
            async for _ in events:
                await asyncio.sleep(0)

        async def main() -> None:
            with self.bus.events("row") as events:
                consumer = asyncio.create_task(consume(events))
                while self.published < EVENTS:
                    self.publish_twice()
                    await asyncio.sleep(0)
            await consumer

        with self.overflow(is_cycle=False):
            asyncio.run(asyncio.wait_for(main(), 60))
