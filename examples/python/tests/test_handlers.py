"""Where Python's handlers run, and when their events count as handled."""

import asyncio
import gc
import queue
import signal
import subprocess
import threading
import time
import unittest
import weakref
from concurrent.futures import Future
from typing import Any, AsyncIterator, Iterator

import evbus
from support import WithRedis, until


class Awaitable:
    def __await__(self) -> Iterator[None]:
        yield


def generator(event: evbus.Event) -> Iterator[None]:
    yield


async def async_generator(event: evbus.Event) -> AsyncIterator[None]:
    yield


class Threads(WithRedis):
    def test_a_child_process_receives_signals(self) -> None:
        statuses = []

        def handle(event: evbus.Event) -> None:
            child = subprocess.Popen(["sleep", "3"])
            child.terminate()
            statuses.append(child.wait())

        with evbus.Bus("") as bus:
            bus.subscribe("a", handle)
            bus.publish("a")
        self.assertEqual(statuses, [-signal.SIGTERM])

    def test_single_events_of_the_only_subscription_use_one_thread(self) -> None:
        threads: queue.Queue[threading.Thread] = queue.Queue()
        before = set(threading.enumerate())
        with evbus.Bus("", workers=4) as bus:
            bus.subscribe("a", lambda event: threads.put(threading.current_thread()))
            workers = [one for one in set(threading.enumerate()) - before if one.name == "evbus-worker"]
            used = []
            for _ in range(20):
                bus.publish("a")
                used.append(threads.get(timeout=30))
                until(lambda: not any(handler.is_busy() for handler in bus.handle.handlers))
        self.assertGreaterEqual(max(map(used.count, workers)), 17)  # each spare handles at most one
        until(lambda: not any(one.is_alive() for one in workers))

    def test_a_second_subscription_runs_while_the_first_is_blocked(self) -> None:
        calls, second = threading.Semaphore(0), threading.Event()

        def handle(event: evbus.Event) -> None:
            calls.release()
            if event.data == 19:
                second.wait(60)

        with evbus.Bus("", workers=2) as bus:
            bus.subscribe("a", handle)
            for number in range(20):
                bus.publish("a", number)
                self.assertTrue(calls.acquire(timeout=30))
            bus.subscribe("b", lambda event: second.set())
            bus.publish("b")
            self.assertTrue(second.wait(30))

    def test_calls_after_an_early_acknowledgement_run_on_spare_threads(self) -> None:
        last, overtaken = threading.Event(), []

        def handle(event: evbus.Event) -> None:
            if event.data == 500:
                event.ack()
                overtaken.append(last.wait(60))
            if event.data == 999:
                last.set()

        with self.bus(workers=3) as bus:
            for number in range(1000):
                bus.publish("early", number)
            bus.flush(60)
            bus.subscribe("early", handle, durable="early", from_="all")
            until(lambda: overtaken)
        self.assertEqual(overtaken, [True])

    def test_the_setting_workers_limits_all_subscriptions(self) -> None:
        threads = []
        with evbus.Bus("", workers=1) as bus:
            options: Any
            for options in ({}, {"key": "none"}, {"size": 100}):
                bus.subscribe("a", lambda event: threads.append(threading.get_ident()), **options)
            for _ in range(100):
                bus.publish("a")
        self.assertEqual((len(threads), len(set(threads))), (300, 1))

    def test_keys_use_the_workers_and_concurrency_adds_threads(self) -> None:
        cases: list[tuple[int, Any]] = [(3, {"key": "none"}), (10, {"concurrency": 10})]
        for count, options in cases:
            together = threading.Barrier(count, timeout=10)
            with evbus.Bus("", workers=3) as bus:
                subscription = bus.subscribe("a", lambda event: together.wait(), **options)
                for _ in range(count):
                    bus.publish("a")
            self.assertEqual(subscription.stats()["delivered"], count)

    def test_unfinished_work_is_not_acknowledged(self) -> None:
        bus = self.open()
        for number, handler in enumerate((generator, async_generator, lambda event: Awaitable())):
            deliver: Any
            for deliver in ("workers", "loop"):
                type = f"job.{deliver}{number}"
                bus.subscribe(type, handler, group="crew", retries=0, deliver=deliver).wait(5)
                with self.assertLogs("evbus"):
                    bus.publish(type)
                    letters = until(lambda: bus.history(type, dead=True).result(5))
                self.assertIn("which nothing", letters[0].attrs["dead.reason"])

    def test_a_reason_names_the_class_of_its_exception(self) -> None:
        tariffs: dict[str, int] = {}
        handlers: dict[str, Any] = {
            "KeyError: 'tariff'": lambda event: tariffs["tariff"],
            "ValueError: no card": lambda event: event.reject(ValueError("no card")),
            "OSError": lambda event: event.nack(reason=OSError()),
            "no card": lambda event: event.reject("no card"),
        }
        bus = self.open()
        with self.assertLogs("evbus"):
            for number, (reason, handler) in enumerate(handlers.items()):
                bus.subscribe(f"job{number}", handler, group="crew", retries=0).wait(30)
                bus.publish(f"job{number}")
                letters = until(lambda: bus.history(f"job{number}", dead=True).result(30), 30)
                self.assertEqual(letters[0].attrs["dead.reason"], reason)

    def test_a_returned_future_completes_the_event(self) -> None:
        bus = self.open(group_retry_delay="10ms")
        futures: list[Future[None]] = []

        def submit(event: evbus.Event) -> "Future[None]":
            futures.append(Future())
            return futures[-1]

        subscription = bus.subscribe("job", submit, group="crew")
        subscription.wait(5)
        bus.publish("job")
        with self.assertLogs("evbus"):
            until(lambda: futures)[0].set_exception(ValueError("once"))
            until(lambda: len(futures) == 2)
        self.assertEqual(subscription.stats()["delivered"], 0)
        futures[1].set_result(None)
        until(lambda: subscription.stats()["delivered"] == 1)

    def test_a_request_that_expires_behind_a_slow_one_is_dropped(self) -> None:
        seen, proceed = [], threading.Event()

        def handle(event: evbus.Event) -> None:
            seen.append(event.data)
            proceed.wait(10)

        with evbus.Bus("") as bus:
            bus.subscribe("a", handle)
            bus.publish("a", 1)
            until(lambda: seen)
            self.assertIsInstance(bus.request("a", 2, timeout=0.05).exception(5), evbus.Timeout)
            late = time.time() + 0.01
            for number in range(3, 200):
                bus.publish("a", number)
            until(lambda: time.time() > late)
            bus.subscribe("evbus.stopping", lambda event: proceed.set())
        self.assertEqual(seen, [1, *range(3, 200)])

    def test_closing_continues_after_a_timeout(self) -> None:
        bus, proceed = evbus.Bus(""), threading.Event()
        subscription = bus.subscribe("a", lambda event: proceed.wait(10))
        for _ in range(200):
            bus.publish("a")
        with self.assertRaises(evbus.Timeout):
            bus.close(0.1)
        proceed.set()
        bus.close()
        self.assertEqual(subscription.stats()["delivered"], 200)

    def test_a_backlog_does_not_starve_other_subscriptions(self) -> None:
        seen, proceed = [], threading.Event()

        def slow(event: evbus.Event) -> None:
            if event.data == 0:
                bus.publish("urgent", "urgent")
            if "urgent" not in seen:
                time.sleep(0.02)
            seen.append(event.data)

        with evbus.Bus("", workers=1) as bus:
            bus.subscribe("gate", lambda event: proceed.wait(10))
            bus.subscribe("slow", slow)
            bus.subscribe("urgent", lambda event: seen.append(event.data))
            bus.publish("gate")
            for number in range(200):
                bus.publish("slow", number)
            proceed.set()
        self.assertLess(seen.index("urgent"), 32)
        self.assertEqual([data for data in seen if data != "urgent"], list(range(200)))

    def test_a_kept_exception_does_not_keep_a_subscription(self) -> None:
        with evbus.Bus("unix:///nonexistent") as bus:
            subscription = bus.subscribe("a", print)
            handle = weakref.ref(subscription._handle)
            try:
                subscription.wait(0)
            except evbus.Timeout:
                subscription.cancel()
                self.assertIsNone(handle())
            else:
                self.fail("no timeout")

    def test_a_requeued_event_is_not_overtaken(self) -> None:
        async def main(is_coroutine: bool) -> None:
            handled: list[int] = []
            to_requeue = set(range(3, 300, 7))
            published = threading.Event()

            def handle(event: evbus.Event) -> None:
                published.wait(10)  # so that the others come in batches
                if event.data in to_requeue:
                    to_requeue.remove(event.data)
                    event.requeue()
                else:
                    handled.append(event.data)

            async def handle_async(event: evbus.Event) -> None:
                handle(event)

            async with evbus.Bus("") as bus:
                bus.subscribe("a", handle_async if is_coroutine else handle)
                for number in range(300):
                    bus.publish("a", number)
                published.set()
                await asyncio.to_thread(lambda: until(lambda: len(handled) == 300))
            self.assertEqual(handled, list(range(300)))

        for is_coroutine in (False, True):
            with self.subTest(is_coroutine=is_coroutine):
                asyncio.run(main(is_coroutine))

    def test_a_handler_waits_for_another_bus_to_close(self) -> None:
        def forward(event: evbus.Event) -> None:
            with evbus.Bus("unix:///nonexistent", close_timeout="50ms") as other:
                other.publish("b")

        with self.assertLogs("evbus"), evbus.Bus("") as bus:
            subscription = bus.subscribe("a", forward)
            bus.publish("a")
        self.assertEqual(subscription.stats()["failed"], 1)
        gc.collect()  # otherwise the other bus logs its dropped event during a later test

    def test_a_handler_closes_its_bus_from_its_own_event_loop(self) -> None:
        with evbus.Bus("") as bus:
            subscription = bus.subscribe("a", lambda event: asyncio.run(bus.aclose(0.1)))
            bus.publish("a")
        self.assertEqual(subscription.stats()["delivered"], 1)

    def test_a_group_refuses_a_second_handler(self) -> None:
        async def book(job: evbus.Event) -> None:
            pass

        async def subscribe_coroutine() -> None:
            bus.subscribe("job", book, group="crew")

        bus = self.open()
        ways: list[Any] = ["loop", "workers"]
        invoiced: list[evbus.Event] = []
        first = [bus.subscribe("job", invoiced.append, group="crew", deliver=way) for way in ways]
        for way in ways:
            with self.assertRaisesRegex(evbus.Error, "group crew of job already has another handler"):
                bus.subscribe("job", print, group="crew", deliver=way)
        with self.assertRaisesRegex(evbus.Error, "another handler"):
            asyncio.run(subscribe_coroutine())

        with bus.events("job", group="crew"), bus.events("job", group="crew"):
            for subscription in first:
                subscription.cancel()
            bus.subscribe("job", print, group="crew")

    def test_a_pattern_group_warns_about_its_default(self) -> None:
        bus = self.open()
        with self.assertLogs("evbus") as logs:
            bus.subscribe("a.*", print, group="keyed", key="all")
            bus.subscribe("a.*", print, group="parallel", concurrency=2)
            bus.subscribe("a", print, group="exact")
            bus.subscribe("a.*", print, group="default")
        self.assertEqual(len(logs.output), 1)
        self.assertRegex(logs.output[0], "group default .* concurrency=N")

    def test_a_loop_that_is_cancelled_in_its_body_acknowledges_that_event(self) -> None:
        for expected in (1, 2):
            with self.bus() as bus:
                events = bus.events("a", leader="boss")
                events.wait(5)
                until(lambda: events.stats()["leading"])
                bus.publish("a", expected)
                for event in events:
                    events.cancel()
                self.assertEqual(event.data, expected)

    def test_a_loop_can_lead(self) -> None:
        bus = self.open()
        with bus.events("a", leader="boss", limit=2) as events:
            events.wait(5)
            bus.publish("a", 1)
            bus.publish("a", 2)
            self.assertEqual([event.data for event in events], [1, 2])


class Coroutines(WithRedis):
    def test_handlers_are_declared_before_the_event_loop(self) -> None:
        bus, seen = self.open(), []

        async def handle(event: evbus.Event) -> None:
            seen.append((event.type, asyncio.get_running_loop()))

        async def main(*types: str) -> None:
            bus.wait(5)
            bus.publish("job")
            while len(seen) < len(types):
                await asyncio.sleep(0.01)
            self.assertCountEqual(seen, [(type, asyncio.get_running_loop()) for type in types])
            seen.clear()

        bus.subscribe("early", handle)
        bus.subscribe("job", handle, group="crew")
        bus.publish("early")
        asyncio.run(asyncio.wait_for(main("early", "job"), 10))
        asyncio.run(asyncio.wait_for(main("job"), 10))

    def test_declared_handlers_do_not_start_on_the_loop_of_a_plain_handler(self) -> None:
        bus, seen = self.open(), []

        async def declared(event: evbus.Event) -> None:
            seen.append(threading.current_thread())

        async def publish() -> None:
            bus.publish("declared")
            await asyncio.sleep(0.05)

        bus.subscribe("declared", declared)
        plain = bus.subscribe("plain", lambda event: asyncio.run(publish()))
        bus.publish("plain")
        until(lambda: plain.stats()["delivered"])
        asyncio.run(bus.aclose())
        self.assertEqual(seen, [threading.main_thread()])

    def test_a_failure_of_any_kind_leaves_the_subscription_running(self) -> None:
        async def handle(event: evbus.Event) -> object:
            if event.data == "cancelled":
                future = asyncio.get_running_loop().create_future()
                future.cancel()
                await future
            if event.data == "nack":
                event.nack()
                raise ValueError("after nack")
            return generator(event) if event.data == "generator" else asyncio.sleep(0)

        async def main() -> dict[str, int]:
            async with evbus.Bus("") as bus:
                subscription = bus.subscribe("a", handle)
                for data in ("cancelled", "nack", "generator", "good"):
                    bus.publish("a", data)
            return subscription.stats()

        with self.assertLogs("evbus"):
            stats = asyncio.run(main())
        self.assertEqual((stats["failed"], stats["delivered"]), (3, 1))

    def test_shutdown_returns_the_event_of_a_cancelled_task(self) -> None:
        async def main(bus: evbus.Bus, how: str) -> None:
            started = asyncio.Event()

            async def handle(event: evbus.Event) -> None:
                started.set()
                await asyncio.sleep(60)

            async def iterate(events: evbus.Events) -> None:
                with events:
                    async for event in events:
                        await handle(event)

            if how == "for":
                task = asyncio.create_task(iterate(bus.events(how, group="crew")))
            else:
                bus.subscribe(how, handle, group="crew")
            bus.wait(5)
            bus.publish(how)
            await asyncio.wait_for(started.wait(), 10)
            if how == "for":
                task.cancel()
                await asyncio.wait([task])
            if how == "timeout":
                with self.assertLogs("evbus"):
                    await bus.aclose(0.1)

        for how in ("exit", "timeout", "for"):
            with self.subTest(how):
                with self.bus() as bus:
                    asyncio.run(main(bus, how))
                with self.bus() as bus, bus.events(how, group="crew") as events:
                    job = events.get(10)
                    job.ack()
                    self.assertEqual(job.attempt, 1)

    def test_a_handler_closes_its_bus(self) -> None:
        async def main() -> None:
            bus = evbus.Bus("")

            async def handle(event: evbus.Event) -> None:
                await bus.aclose(60)

            bus.subscribe("a", handle)
            bus.publish("a")
            await asyncio.wait_for(bus.serve(), 10)

        asyncio.run(main())


if __name__ == "__main__":
    unittest.main()
