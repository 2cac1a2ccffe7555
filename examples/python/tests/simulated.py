"""evbus.testing. These tests advance the clock of all buses, so they need a process of their own."""

import asyncio
import os
import signal
import tempfile
import threading
import time
import unittest
import warnings
from datetime import timedelta
from unittest import mock

import evbus
from evbus.testing import RealServerWarning, Store


class Controls(unittest.TestCase):
    def setUp(self) -> None:
        self.store = Store()
        self.addCleanup(self.store.close)
        self.bus = evbus.Bus(self.store.url, log_level="error")
        self.addCleanup(self.bus.close)
        self.seen: list[object] = []

    def test_idle_waits_for_a_chain_of_slow_handlers(self) -> None:
        def step(event: evbus.Event) -> None:
            time.sleep(0.03)
            self.seen.append(event.data)
            if event.data < 3:
                self.bus.publish("step", event.data + 1)

        self.bus.subscribe("step", step, group="g")
        with self.bus.events("step", concurrency=1):  # nothing reads it
            self.bus.publish("step", 1)
            self.store.idle()
        self.assertEqual(self.seen, [1, 2, 3])

    def test_each_publish_call_takes_a_due_time(self) -> None:
        self.bus.subscribe("remind", lambda event: self.seen.append(event.data), group="g").wait(30)
        clock = evbus.Event("clock")
        self.bus.publish(clock)
        now = clock.time
        self.bus.publish("remind", 1, due=now + timedelta(hours=1))
        asyncio.run(self.bus.apublish("remind", 2, due=now + timedelta(hours=2)))
        self.bus.publish_report("remind", 3, due=now + timedelta(hours=3)).result(30)
        self.assertRaisesRegex(evbus.Error, "either a delay or a due", self.bus.publish, "remind", delay=1, due=now)

        self.store.advance(timedelta(minutes=30))
        for seen in ([], [1], [1, 2]):
            self.assertEqual(self.seen, seen)
            self.store.advance(timedelta(hours=1))
        self.assertEqual(self.seen, [1, 2, 3])

    def test_advance_runs_all_retries_of_a_coroutine(self) -> None:
        async def fail(event: evbus.Event) -> None:
            await asyncio.sleep(0.03)
            self.seen.append(event.attempt)
            event.nack()

        async def main() -> None:
            self.bus.subscribe("job", fail, group="g", retries=2)
            self.bus.publish("job", 1)
            self.assertRaisesRegex(evbus.Error, "aadvance", self.store.idle)
            await self.store.aadvance(timedelta(seconds=20))

        asyncio.run(main())
        self.assertEqual(self.seen, [1, 2, 3])

    def test_idle_ignores_a_coroutine_whose_loop_has_ended(self) -> None:
        async def handle(event: evbus.Event) -> None:
            self.seen.append(event.data)

        async def main() -> None:
            self.bus.publish("task", 1)
            await self.store.aidle()

        self.bus.subscribe("task", handle)
        asyncio.run(main())
        self.bus.publish("task", 2)
        self.store.idle()
        asyncio.run(main())
        self.assertEqual(self.seen, [1, 2, 1])

    def test_jobs_wait_out_an_outage(self) -> None:
        self.bus.subscribe("job", lambda event: self.seen.append(event.data), group="g")
        self.store.idle()
        for silent in (False, True):
            self.seen.clear()
            with self.store.outage(silent=silent):
                self.store.advance(15)
                self.bus.publish("job", 1)
                self.store.idle()
                self.assertEqual((self.bus.mode(), self.seen), ("degraded", []))
            self.store.advance(10)
            self.assertEqual(self.seen, [1])

    def test_lost_and_late_replies(self) -> None:
        self.store.idle()
        self.store.lose_answers(1)
        self.bus.publish("task", 1)
        self.store.advance(5)
        self.assertEqual(self.bus.stats()["disconnects"], 1)
        self.store.delay(60)
        self.store.advance(15)
        self.assertEqual(self.bus.mode(), "degraded")

    def test_a_bus_outlives_a_clear_without_its_events(self) -> None:
        started = threading.Event()

        def forward(event: evbus.Event) -> None:
            started.set()
            time.sleep(0.03)
            self.bus.publish("job", event.data, delay=5)

        self.bus.subscribe("task", forward)
        self.bus.subscribe("job", lambda event: self.seen.append(event.data), group="g")
        self.bus.publish("task", "old")
        started.wait()
        with mock.patch("evbus._calls.CLEANUP", 60):
            self.store.clear()
        self.bus.publish("job", "new")
        self.store.advance(60)
        self.assertEqual(self.seen, ["new"])

    def test_idle_waits_for_handlers_that_acknowledged_early(self) -> None:
        def first(event: evbus.Event) -> None:
            event.ack()
            time.sleep(0.1)
            self.bus.publish("second", 1)

        async def second(event: evbus.Event) -> None:
            event.ack()
            await asyncio.sleep(0.1)
            self.seen.append(event.data)

        async def main() -> None:
            self.bus.subscribe("first", first, group="g")
            self.bus.subscribe("second", second, group="g")
            self.bus.publish("first", 1)
            await self.store.aidle()
            self.assertEqual(self.seen, [1])

        asyncio.run(main())

    def test_advance_goes_on_without_a_handler_that_acknowledged_early(self) -> None:
        confirmed = threading.Event()
        self.addCleanup(confirmed.set)

        def export(job: evbus.Event) -> None:
            job.ack()
            self.seen.append(confirmed.wait())

        self.bus.subscribe("export", export, group="g", concurrency=1)
        self.bus.subscribe("confirmed", lambda _: confirmed.set())
        self.bus.publish("export")
        self.bus.publish("confirmed", delay=120)
        with mock.patch("evbus._calls.GRACE", 0.1):
            self.store.advance(30)
        with mock.patch("evbus._calls.PATIENCE", 0.1), self.assertRaises(evbus.Timeout):
            self.store.idle()
        with mock.patch("evbus._calls.GRACE", 3600):  # it has had its grace period
            self.store.advance(30)
            self.store.advance(90)
        self.store.idle()
        self.assertEqual(self.seen, [True])

    def test_advance_cancels_a_blocked_coroutine_at_its_timeout(self) -> None:
        async def fetch(job: evbus.Event) -> None:
            self.seen.append(job.attempt)
            if job.attempt == 1:
                await asyncio.Event().wait()

        async def main() -> None:
            self.bus.subscribe("job", fetch, group="g", timeout="10m")
            self.bus.publish("job", 1)
            with self.assertLogs("evbus", "ERROR"):
                await self.store.aadvance(700)

        asyncio.run(main())
        self.assertEqual(self.seen, [1, 2])

    def test_ctrl_c_interrupts_advance(self) -> None:
        def poll(event: evbus.Event) -> None:
            self.seen.append(event.type)
            if len(self.seen) == 3:
                os.kill(os.getpid(), signal.SIGINT)

        self.addCleanup(signal.signal, signal.SIGINT, signal.signal(signal.SIGINT, signal.default_int_handler))
        self.bus.subscribe("task", poll, poll="1s", when="always")
        self.assertRaises(KeyboardInterrupt, self.store.advance, timedelta(days=3650))

    def test_apublish_in_a_loop_lets_other_tasks_run(self) -> None:
        async def main(wait: str) -> None:
            async with evbus.Bus("", publish_wait=wait) as bus:
                other = asyncio.create_task(asyncio.sleep(0))
                for _ in range(1000):
                    await bus.apublish("task")
                self.assertTrue(other.done())

        for wait in ("0ms", "1s"):
            asyncio.run(main(wait))

    def test_a_request_expires_behind_another_one_after_advance(self) -> None:
        is_started, are_queued = threading.Event(), threading.Event()

        def respond(request: evbus.Event) -> None:
            self.seen.append(request.data)
            if request.data == "first":  # the next two are then taken together
                is_started.set()
                are_queued.wait(30)
            elif request.data == "second":
                self.assertRaises(evbus.Timeout, third.result)
                time.sleep(0.005)
            request.reply()

        self.store.advance(3600)
        self.bus.subscribe("ask", respond)
        self.bus.request("ask", "first", timeout=30)
        self.assertTrue(is_started.wait(30))
        second = self.bus.request("ask", "second", timeout=30)
        third = self.bus.request("ask", "third", timeout=0.2)
        are_queued.set()
        second.result()
        self.store.idle()
        self.assertEqual(self.seen, ["first", "second"])

    def test_a_mocked_clock_expires_no_request(self) -> None:
        self.store.close()
        with evbus.Bus(bus_mode="local-only") as bus, mock.patch("time.time", return_value=time.time() + 86400):
            bus.subscribe("ask", lambda request: request.reply(7))
            self.assertEqual(bus.request("ask", timeout=30).result().data, 7)

    def test_bad_arguments(self) -> None:
        self.assertRaisesRegex(evbus.Error, "memory://NAME", Store, "shop")
        self.assertRaisesRegex(evbus.Error, "negative", self.store.advance, -1)


class RealServers(unittest.TestCase):
    def setUp(self) -> None:
        folder = tempfile.TemporaryDirectory()
        self.addCleanup(folder.cleanup)
        self.socket = folder.name + "/absent"
        self.url = f"unix://user:hunter2@{self.socket}"
        filters = warnings.catch_warnings()
        filters.__enter__()
        self.addCleanup(filters.__exit__, None, None, None)
        warnings.simplefilter("error", RealServerWarning)

    def test_a_bus_from_import_time_is_reported_until_it_is_closed(self) -> None:
        bus = evbus.Bus(self.url, log_level="none")
        with bus, self.assertRaises(RealServerWarning) as caught:
            Store()
        self.assertIn(f"at {self.socket},", str(caught.exception))
        self.assertNotIn("hunter2", str(caught.exception))
        Store().close()

    def test_a_new_bus_is_reported_until_the_store_is_closed(self) -> None:
        store = Store()
        with store:
            self.assertRaises(RealServerWarning, evbus.Bus, self.url)
            evbus.Bus("").close()
            evbus.Bus(self.url, bus_mode="local-only").close()
        evbus.Bus(self.url, log_level="none").close()

    def test_the_url_overrides_the_server_of_the_environment(self) -> None:
        with Store() as store, mock.patch.dict(os.environ, EVBUS_REDIS_URL=store.url, EVBUS_REDIS_PATH=self.socket):
            with evbus.Bus(log_level="error") as bus:
                store.idle()
                self.assertEqual(bus.mode(), "hybrid")


class DefaultTimeouts(unittest.TestCase):
    def setUp(self) -> None:
        self.store = Store()
        self.addCleanup(self.store.close)

    def test_answers_come_in_an_outage_and_the_event_is_sent_after_it(self) -> None:
        with evbus.Bus(self.store.url, log_level="none") as bus:
            with self.store.outage():
                report, flushed = bus.publish_report("order.paid"), bus.flush_async()
                self.store.advance(61)
                self.assertEqual(report.result(60)[:2], ("unknown", evbus.Code.ETIMEDOUT))
                self.assertIsInstance(flushed.exception(60), evbus.Timeout)
            self.store.advance(10)
            self.assertEqual(bus.stats()["acked"], 1)

    def test_flush_ends_in_an_outage(self) -> None:
        with mock.patch("evbus._options.FLUSH_TIMEOUT", 0.01), evbus.Bus(self.store.url, log_level="none") as bus:
            with self.store.outage():
                bus.publish("order.paid")
                self.assertRaises(evbus.Timeout, bus.flush)
            self.store.advance(10)


if __name__ == "__main__":
    unittest.main()
