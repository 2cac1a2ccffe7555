"""The setting publish_wait."""

import asyncio
import time
import unittest
from typing import Any, List

import evbus


class PublishWait(unittest.TestCase):
    def test_handlers_run_while_a_thread_waits(self) -> None:
        seen: List[Any] = []
        with evbus.Bus("", publish_wait="10m") as bus:
            bus.subscribe("row", lambda event: seen.append(event.data), size=4)
            for number in range(200):
                bus.publish("row", number)
        self.assertEqual(seen, list(range(200)))

    def test_handlers_run_while_a_coroutine_waits(self) -> None:
        seen: List[Any] = []

        async def handle(event: evbus.Event) -> None:
            seen.append(event.data)

        async def main() -> None:
            async with evbus.Bus("", publish_wait="10m") as bus:
                bus.subscribe("row", handle, size=10)
                for number in range(100):
                    await bus.apublish("row", number)

        asyncio.run(main())
        self.assertEqual(seen, list(range(100)))

    def test_publish_does_not_block_an_event_loop(self) -> None:
        async def main() -> None:
            bus.publish("row")

        with evbus.Bus("", publish_wait="10m") as bus, bus.events("row", size=1):
            bus.publish("row")
            with self.assertRaises(evbus.Error) as caught:
                asyncio.run(main())
        self.assertEqual(caught.exception.code, evbus.Code.EFULL)

    def test_apublish_fails_when_the_time_is_up(self) -> None:
        with evbus.Bus("", publish_wait="50ms") as bus, bus.events("row", size=1):
            bus.publish("row")
            began = time.monotonic()
            with self.assertRaises(evbus.Error) as caught:
                asyncio.run(bus.apublish("row"))
        self.assertEqual(caught.exception.code, evbus.Code.EFULL)
        self.assertGreaterEqual(time.monotonic() - began, 0.05)
