"""Closing while an event loop is blocked or has stopped."""

import asyncio
import logging
import time
import unittest
from concurrent.futures import ThreadPoolExecutor
from unittest import mock

import evbus
from support import run, until


class BusyLoop(unittest.TestCase):
    def setUp(self) -> None:
        self.bus = evbus.Bus(close_timeout="60s")
        self.handled: list[int] = []
        logging.disable(logging.WARNING)
        self.addCleanup(logging.disable, logging.NOTSET)

    async def handle(self, event: evbus.Event) -> None:
        self.handled.append(event.data)

    async def make_backlog(self, size: int) -> evbus.Subscription:
        """The handler needs more than one iteration of the event loop to notice it."""
        subscription = self.bus.subscribe("entry", self.handle)
        await asyncio.sleep(0)
        for number in range(size):
            self.bus.publish("entry", number)
        return subscription

    def test_handlers_keep_their_backlog_and_an_unread_subscription_does_not(self) -> None:
        async def main() -> None:
            unread = self.bus.events("entry", concurrency=2)
            await self.make_backlog(100)
            asyncio.get_running_loop().call_soon(until, lambda: unread.stats()["dropped"], 30)
            await self.bus.aclose()
            self.assertEqual(unread.stats()["dropped"], 100)

        asyncio.run(main())
        self.assertEqual(self.handled, list(range(100)))

    def test_a_dropped_backlog_is_reported_once(self) -> None:
        done = run(
            """
import evbus
with evbus.Bus(close_timeout="60s") as bus:
    unread = bus.events("entry", concurrency=2)
    for number in range(100):
        bus.publish("entry", number)
"""
        )
        self.assertEqual(done.returncode, 0, done.stderr)
        self.assertRegex(done.stderr, r"\A.*100 events .*dropped.*\n\Z")

    def test_closing_succeeds_if_the_backlog_is_finished_right_after_the_timeout(self) -> None:
        def block_beyond_timeout() -> None:
            until(lambda: self.bus.handle.close_waited, 30)
            time.sleep(0.6)

        async def main() -> None:
            await self.make_backlog(1)
            asyncio.get_running_loop().call_soon(block_beyond_timeout)
            await self.bus.aclose(0.1)

        with mock.patch("evbus._closing.GRACE", 30):
            asyncio.run(main())
        self.assertEqual(self.handled, [0])

    def test_closing_does_not_wait_for_another_blocked_event_loop(self) -> None:
        async def main() -> None:
            subscription = await self.make_backlog(100)
            with ThreadPoolExecutor(1) as executor:
                executor.submit(lambda: asyncio.run(self.bus.aclose())).result()
            self.assertEqual(subscription.stats()["dropped"], 100)

        asyncio.run(main())

    def test_closing_does_not_wait_for_an_event_loop_that_stops_during_aclose(self) -> None:
        async def main() -> None:
            await self.make_backlog(100)
            loop.stop()
            await self.bus.aclose()

        loop = asyncio.new_event_loop()
        self.addCleanup(loop.close)
        closing = loop.create_task(main())
        loop.run_forever()

        self.bus.close()
        loop.run_until_complete(closing)
        self.assertEqual(self.handled, [])
