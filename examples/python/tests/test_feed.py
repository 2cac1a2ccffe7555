"""Events.feed() retries a failed call, as a subscription with a handler does."""

import asyncio
import unittest
from typing import Any

import evbus
from support import WithRedis, until


class Feed(WithRedis):
    def setUp(self) -> None:
        self.calls: list[int] = []
        self.failures = 0  # that the event 2 still has

    async def book(self, event: evbus.Event) -> None:
        self.calls.append(event.data)
        if event.data == 2 and self.failures > 0:
            self.failures -= 1
            raise KeyError("tariff")

    def start(self, bus: evbus.Bus, **options: Any) -> evbus.Events:
        events = bus.events("n", **options)
        events.wait(30)
        for number in 1, 2, 3:
            bus.publish("n", number)
        return events

    async def feed_until(self, events: evbus.Events, calls: int) -> "asyncio.Future[None]":
        task = asyncio.ensure_future(events.feed(self.book))
        await asyncio.to_thread(lambda: until(lambda: len(self.calls) >= calls, 30))
        return task

    def test_a_durable_event_is_retried_in_order(self) -> None:
        self.failures = 2
        with self.start(self.open(group_retry_delay="1ms"), durable="ledger") as events, self.assertLogs("evbus"):
            asyncio.run(self.feed_until(events, 5))
        self.assertEqual(self.calls, [1, 2, 2, 2, 3])

    def test_retries_0_and_a_plain_subscription_skip_it(self) -> None:
        choices: list[dict[str, Any]] = [{"durable": "ledger", "retries": 0}, {}]
        for options in choices:
            self.calls, self.failures = [], 1
            with self.start(self.open(), **options) as events, self.assertLogs("evbus"):
                asyncio.run(self.feed_until(events, 3))
            self.assertEqual(self.calls, [1, 2, 3])

    def test_the_next_loop_gets_the_event_of_a_cancelled_one(self) -> None:
        self.failures = 1
        with self.start(self.open(group_retry_delay="1h"), durable="ledger") as events, self.assertLogs("evbus"):
            asyncio.run(self.feed_until(events, 2))
            asyncio.run(self.feed_until(events, 4))
        self.assertEqual(self.calls, [1, 2, 2, 3])

    def test_closing_leaves_the_failed_event_to_the_successor(self) -> None:
        async def close_in_the_delay() -> None:
            bus = self.bus(group_retry_delay="1h")
            events = self.start(bus, durable="ledger")
            task = await self.feed_until(events, 2)
            await bus.aclose(30)
            await task

        self.failures = 1
        with self.assertLogs("evbus"):
            asyncio.run(close_in_the_delay())
        with self.open().events("n", durable="ledger") as events:
            self.assertEqual([events.get(30).data, events.get(30).data], [2, 3])

    def test_a_dead_letter_has_the_reason(self) -> None:
        self.failures = 1
        bus = self.open()
        with self.start(bus, group="crew", retries=0) as events, self.assertLogs("evbus"):
            asyncio.run(self.feed_until(events, 3))
        letters = until(lambda: bus.history("n", dead=True).result(30), 30)
        self.assertEqual(letters[0].attrs["dead.reason"], "KeyError: 'tariff'")


if __name__ == "__main__":
    unittest.main()
