"""Waiting for room, by default and with the setting publish_wait."""

import asyncio
import contextlib
import threading
import time
import unittest
from typing import Any, Callable, List
from unittest import mock

import evbus


class Default(unittest.TestCase):
    def test_burst_of_a_thread_arrives_whole(self) -> None:
        seen: List[Any] = []
        with evbus.Bus("") as bus:
            bus.subscribe("row", lambda event: seen.append(event.data), size=4)
            for number in range(200):
                bus.publish("row", number)
        self.assertEqual(seen, list(range(200)))

    def test_burst_of_apublish_arrives_whole_and_in_order(self) -> None:
        seen: List[Any] = []

        async def handle(event: evbus.Event) -> None:
            seen.append(event.data)

        async def main() -> None:
            async with evbus.Bus("") as bus:
                bus.subscribe("row.*", handle, size=10)
                await asyncio.gather(*[bus.apublish(f"row.{number % 2}", number) for number in range(300)])

        asyncio.run(main())
        self.assertEqual(sorted(seen, key=lambda number: number % 2), [*range(0, 300, 2), *range(1, 300, 2)])

    def test_calls_on_an_event_loop_do_not_wait_for_a_slow_handler(self) -> None:
        """Calls that waited for this handler would never use up the reserve."""

        async def burst(publish: Callable[[str, bytes], object]) -> None:
            for _ in range(200):
                publish("row", bytes(1000))

        for method in ("publish", "publish_report"):
            done = threading.Event()
            with self.subTest(method), evbus.Bus("", bus_mode="local-only", queue_bytes="4KiB") as bus:
                bus.subscribe("row", lambda event: done.wait(0.05), size=1)
                with self.assertRaises(evbus.Error) as caught:
                    asyncio.run(burst(getattr(bus, method)))
                done.set()
                self.assertEqual(caught.exception.code, evbus.Code.EPARTIAL)

    def test_apublish_reports_a_used_up_reserve(self) -> None:
        async def main() -> List[Any]:
            calls = [bus.apublish("row", bytes(1000)) for _ in range(50)]
            return await asyncio.gather(*calls, return_exceptions=True)

        with evbus.Bus("", queue_bytes="4KiB") as bus, bus.events("row", size=1):
            bus.publish("row")
            results = asyncio.run(main())
        self.assertEqual([result for result in results[:5] if isinstance(result, Exception)], [])
        self.assertEqual({refusal.code for refusal in results[20:]}, {evbus.Code.EPARTIAL})

    def test_apublish_does_not_repeat_a_rejected_call(self) -> None:
        bus = evbus.Bus("unix:///nonexistent", outbox_events=1, outbox_full="reject")
        bus.publish("row")
        with self.assertRaises(evbus.Error) as caught:
            asyncio.run(bus.apublish("row"))
        self.assertEqual(caught.exception.code, evbus.Code.EFULL)
        with contextlib.suppress(evbus.Error):
            bus.close(0)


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

    def test_publish_fails_when_the_time_is_up(self) -> None:
        with evbus.Bus("", publish_wait="50ms") as bus, bus.events("row", size=1):
            bus.publish("row")
            with self.assertRaisesRegex(evbus.Error, "after publish.wait=50ms"):
                bus.publish("row")

    def test_publish_does_not_wait_for_its_own_thread(self) -> None:
        with evbus.Bus("", publish_wait="10m") as bus, bus.events("row", size=1) as rows:
            bus.publish("row")
            with self.assertRaisesRegex(evbus.Error, "this thread is its consumer"):
                for _ in rows:
                    bus.publish("row")
                    bus.publish("row")

    def test_an_event_that_never_fits_does_not_wait(self) -> None:
        with evbus.Bus("unix:///nonexistent", publish_wait="10m", outbox_bytes=65536) as bus:
            with self.assertRaisesRegex(evbus.Error, "the event is larger"):
                bus.publish("row", bytes(100_000))
            with self.assertRaisesRegex(evbus.Error, "the event is larger"):
                asyncio.run(bus.apublish("row", bytes(100_000)))

    def test_concurrent_calls_keep_their_order(self) -> None:
        seen: List[Any] = []

        async def handle(event: evbus.Event) -> None:
            seen.append(event.data)

        async def main() -> None:
            async with evbus.Bus("", publish_wait="10m") as bus:
                bus.subscribe("row", handle, size=10)
                await asyncio.gather(*[bus.apublish("row", number) for number in range(300)])

        asyncio.run(main())
        self.assertEqual(seen, list(range(300)))

    def test_one_call_polls_for_a_backlog(self) -> None:
        async def main() -> None:
            calls = [asyncio.create_task(bus.apublish(f"row.{number % 10}")) for number in range(50)]
            await asyncio.sleep(0)
            with mock.patch.object(evbus.lib, "evbus_publish_event", wraps=evbus.lib.evbus_publish_event) as spy:
                while spy.call_count < 10:
                    await asyncio.sleep(0.001)
            self.assertEqual(len({call.args[1] for call in spy.call_args_list}), 1)
            self.assertFalse(any(call.done() for call in calls))

        with evbus.Bus("", publish_wait="10m") as bus, bus.events("row.*", size=1):
            bus.publish("row.0")
            asyncio.run(main())

    def test_a_full_backlog_does_not_hold_up_other_types(self) -> None:
        async def main() -> None:
            stuck = asyncio.create_task(bus.apublish("stuck"))
            await asyncio.gather(*[bus.apublish("row") for _ in range(20)])
            self.assertFalse(stuck.done())

        with evbus.Bus("", publish_wait="10m") as bus, bus.events("stuck", size=1):
            bus.subscribe("row", lambda event: None, size=1)
            bus.publish("stuck")
            asyncio.run(main())

    def test_cancelled_calls_leave_the_line(self) -> None:
        async def main() -> None:
            calls = [asyncio.create_task(bus.apublish(f"row.{number % 2}", number)) for number in range(6)]
            await asyncio.sleep(0)
            for number in (0, 1, 4):
                calls[number].cancel()
            await asyncio.wait([calls[0], calls[1], calls[4]])
            seen = []
            async for event in rows:
                seen.append(event.data)
                if len(seen) == 4:
                    break
            self.assertEqual(sorted(seen), [-1, 2, 3, 5])

        with evbus.Bus("", publish_wait="10m") as bus, bus.events("row.*", size=1) as rows:
            bus.publish("row.0", -1)
            asyncio.run(main())

    def test_the_time_in_line_counts(self) -> None:
        """One second each, in turn, would take longer than the limit."""

        async def main() -> List[Any]:
            calls = [bus.apublish(f"row.{number % 2}") for number in range(200)]
            return await asyncio.wait_for(asyncio.gather(*calls, return_exceptions=True), 60)

        with evbus.Bus("", publish_wait="1s") as bus, bus.events("row.*", size=1):
            bus.publish("row.0")
            self.assertEqual({refusal.code for refusal in asyncio.run(main())}, {evbus.Code.EFULL})
