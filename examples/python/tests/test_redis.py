"""Events between processes, through a redis-server that stops and comes back."""

import asyncio
import contextvars
import logging
import queue
import subprocess
import threading
import unittest
from typing import Any

import evbus
from support import WithRedis, run, until


class Remote(WithRedis):
    def test_events_of_an_outage_arrive_afterwards(self) -> None:
        here, there = self.open(), self.open()
        events = there.events("n")
        there.wait(5)
        here.publish("n", 1)
        here.flush(5)
        self.redis.stop()
        until(lambda: here.health()["mode"] == there.health()["mode"] == "degraded")
        with self.assertRaises(evbus.Timeout):
            here.publish("n", 2)
            here.flush(0.5)
        self.redis.start()
        here.flush(10)
        self.assertEqual([events.get(10).data, events.get(10).data], [1, 2])

    def test_requests_to_another_bus(self) -> None:
        here, there = self.open(), self.open()
        there.subscribe("add", lambda event: event.reply(sum(event.data))).wait(5)
        self.assertEqual(here.request("add", [1, 2]).result(5).data, 3)
        self.assertEqual(self.bus().request("add", [3, 4]).result(5).data, 7)  # by a bus that nothing else refers to
        with self.assertRaises(evbus.Error) as caught:
            here.request("nobody").result(5)
        self.assertEqual(caught.exception.code, evbus.Code.ENORESPONDER)

    def test_one_call_wins_a_key_and_renew_extends_it(self) -> None:
        bus = self.open()
        bus.wait(30)
        self.assertFalse(bus.renew("invoice", ttl=600))
        self.assertEqual([bus.claim("invoice", ttl=600), bus.claim("invoice", ttl=600)], [True, False])
        self.assertEqual([bus.renew("invoice", ttl=600), bus.renew("invoice", ttl=600, timeout=30)], [True, True])

    def test_a_claim_that_is_won_after_its_timeout_is_released(self) -> None:
        here, there = self.open(), self.open()
        here.wait(5)
        there.wait(5)
        client = ["redis-cli", "-s", self.redis.socket, "client"]
        subprocess.run([*client, "pause", "30000", "write"], check=True, capture_output=True)
        try:
            with self.assertRaises(evbus.Timeout):
                here.claim("key", ttl=60, timeout=0.05)
        finally:
            subprocess.run([*client, "unpause"], check=True, capture_output=True)
        self.assertTrue(here.claim("later"))  # so the first claim is decided
        until(lambda: there.claim("key"))

    def test_ctrl_c_interrupts_a_claim_with_a_timeout(self) -> None:
        program = """
import evbus, os, signal, sys
bus = evbus.Bus(sys.argv[1], redis_ping_timeout="5m")
bus.wait(30)
os.system(f"redis-cli -s {sys.argv[2]} client pause 300000 write")
signal.signal(signal.SIGALRM, lambda *_: os._exit(7))  # Python runs it where it would raise KeyboardInterrupt
signal.setitimer(signal.ITIMER_REAL, 0.1)
bus.claim("key", timeout=300)
"""
        unpause = ["redis-cli", "-s", self.redis.socket, "client", "unpause"]
        self.addCleanup(lambda: subprocess.run(unpause, capture_output=True))
        self.assertEqual(run(program, self.redis.url, self.redis.socket).returncode, 7)

    def test_a_hanging_call_of_a_durable_subscription_is_reported_after_the_time_of_stall(self) -> None:
        bus, released = self.open(), threading.Event()
        self.addCleanup(released.set)
        bus.subscribe("order.paid", lambda _: released.wait(60), durable="totals", stall="20ms").wait(30)
        with self.assertLogs("evbus", "WARNING"):
            bus.publish("order.paid")
            until(lambda: "stalled" in bus.health()["states"], 30)
        released.set()
        until(lambda: bus.health()["status"] == "healthy", 30)

    def test_a_subscription_says_when_it_has_caught_up(self) -> None:
        bus, started, released = self.open(), threading.Event(), threading.Event()
        self.addCleanup(released.set)
        bus.publish("order.paid")
        bus.flush(30)

        def apply(_: evbus.Event) -> None:
            started.set()
            released.wait(60)

        with bus.subscribe("order.paid", apply, from_="all") as totals:
            self.assertTrue(started.wait(30))
            self.assertEqual(totals.stats()["caught_up"], 0)
            released.set()
            until(lambda: totals.stats()["caught_up"], 30)
        self.assertEqual(totals.stats()["caught_up"], 1)

    def test_services_and_durables_are_listed_and_a_stopped_durable_is_deleted(self) -> None:
        bus = self.open(bus_name="shop")
        with bus.subscribe("order.*", print, durable="audit") as audit:
            audit.wait(5)
            self.assertEqual(audit.stats()["lag_ms"], 0)
            self.assertEqual([one["name"] for one in bus.services().result(10)["services"]], ["shop"])
            self.assertEqual(
                [(one["name"], one["holder"]) for one in bus.durables().result(5)], [("audit", bus.node())]
            )
            with self.assertRaises(evbus.Error) as caught:
                bus.delete_durable("audit").result(5)
            self.assertEqual(caught.exception.code, evbus.Code.EREMOTE)
        until(lambda: bus.durables().result(5)[0]["holder"] is None)

        async def delete() -> None:
            await bus.delete_durable("audit")
            self.assertEqual(await bus.durables(), [])
            self.assertTrue((await bus.services(wait=5))["complete"])

        asyncio.run(delete())

    def test_jobs_are_listed_run_and_removed(self) -> None:
        with self.bus() as worker:
            worker.subscribe("report", print, group="g").wait(5)
        bus = self.open()
        bus.publish(evbus.Event("report", id="one"), delay=3600)
        bus.flush(5)
        self.assertTrue(bus.run_job(bus.jobs(state="scheduled", id="one").result(5)["jobs"][0]["ref"]).result(5))
        until(lambda: bus.jobs("report", group="g").result(5)["jobs"])
        (job,) = bus.jobs("report", group="g").result(5)["jobs"]
        self.assertEqual((job["id"], job["state"], job["attempts"]), ("one", "waiting", 0))
        self.assertEqual([bus.remove_job(job["ref"]).result(5) for _ in range(2)], [True, False])

    def test_only_a_plain_loop_is_resumable(self) -> None:
        bus = self.open()
        bus.wait(5)
        with bus.events("n", resumable=True) as events:
            start = events.get(10)
        self.assertEqual(start.type, "evbus.position")
        bus.publish("n", 1)
        bus.flush(5)
        with bus.events("n", resumable=True, from_=start.data["from"]) as events:
            self.assertEqual(next(event.data for event in events if event.type != "evbus.position"), 1)
        with self.assertRaisesRegex(evbus.Error, "resumable needs events"):
            bus.subscribe("n", print, resumable=True)  # type: ignore[arg-type]
        with self.assertRaisesRegex(evbus.Error, "resumable needs events"):
            bus.events("n", resumable=True, concurrency=2)

    def test_history(self) -> None:
        bus = self.open()
        for number in range(5):
            bus.publish("n", number)
        bus.publish("other")
        bus.flush(5)
        self.assertEqual([event.data for event in bus.history("n", limit=3).result(5)], [4, 3, 2])
        self.assertEqual([event.data for event in bus.history(">", since="1h", limit=1).result(5)], [None])
        past = bus.events("n", from_="all")
        self.assertEqual([past.get(5).data for _ in range(5)], list(range(5)))


class Group(WithRedis):
    """An event of a group comes again unless it was handled."""

    def open(self, **settings: Any) -> evbus.Bus:
        return super().open(group_retry_delay="10ms", **settings)

    def settled(self, bus: evbus.Bus) -> Any:
        """How many events Redis has taken off the group's list."""
        bus.flush(5)
        return bus.stats()["group_acks"]

    def test_after_an_exception_in_a_handler(self) -> None:
        bus, attempts = self.open(), []

        def work(event: evbus.Event) -> None:
            attempts.append(event.attempt)
            if event.attempt == 1:
                raise ValueError("once")
            if event.attempt == 2:
                exit()

        bus.subscribe("job", work, group="crew").wait(5)
        with self.assertLogs("evbus") as logs:
            bus.publish("job")
            until(lambda: self.settled(bus) == 1)
        self.assertEqual(attempts, [1, 2, 3])
        self.assertIn("ValueError: once", logs.output[0])
        self.assertIn("SystemExit", logs.output[1])

    def test_even_if_the_log_fails(self) -> None:
        """Nothing may raise through ctypes, which returns 0 then: the event would count as handled."""
        bus, attempts = self.open(), []

        def work(event: evbus.Event) -> float:
            attempts.append(event.attempt)
            return 1 / (event.attempt - 1)

        def refuse(record: logging.LogRecord) -> bool:
            raise RuntimeError("no log")

        bus.subscribe("job", work, group="crew").wait(5)
        logger = logging.getLogger("evbus")
        logger.addFilter(refuse)
        self.addCleanup(logger.removeFilter, refuse)
        bus.publish("job")
        until(lambda: self.settled(bus) == 1)
        self.assertEqual(attempts, [1, 2])

    def test_a_dead_letter_is_retried_by_a_function_of_the_library(self) -> None:
        bus, attempts = self.open(), []

        def work(event: evbus.Event) -> float:
            attempts.append(event.attempt)
            return 1 / (len(attempts) - 1)

        bus.subscribe("job", work, group="crew", retries=0).wait(5)
        with self.assertLogs("evbus"):
            bus.publish("job")
            letter = until(lambda: bus.history("job", dead=True).result(5))[0]
        self.assertEqual(evbus.lib.evbus_dead_retry(bus.handle, letter.handle, 5000), 1)
        until(lambda: attempts == [1, 1])

    def test_after_an_exception_in_a_loop(self) -> None:
        bus, attempts = self.open(), []
        jobs = bus.events("job", group="crew")
        jobs.wait(5)
        bus.publish("job")
        with self.assertRaises(ValueError):
            for job in jobs:
                attempts.append(job.attempt)
                raise ValueError("once")
        for job in jobs:
            attempts.append(job.attempt)
            job.ack()
            break
        until(lambda: self.settled(bus) == 1)
        self.assertEqual(attempts, [1, 2])

    def test_a_loop_handles_what_it_has_passed(self) -> None:
        bus = self.open()
        jobs = bus.events("job", group="crew")
        jobs.wait(5)
        for number in range(3):
            bus.publish("job", number)
        for job in jobs:
            if job.data == 2:
                break
        until(lambda: self.settled(bus) == 2)

    def test_unless_it_was_acknowledged_by_a_call(self) -> None:
        bus = self.open()
        jobs = bus.events("job", group="crew", ack="call")
        jobs.wait(5)
        bus.publish("job")
        jobs.get(5).nack(0)
        job = jobs.get(5)
        self.assertEqual(job.attempt, 2)
        job.ack()
        until(lambda: self.settled(bus) == 1)
        with self.assertRaises(evbus.Error):
            job.ack()

    def test_a_limit_admits_follow_ups_until_their_job_ends(self) -> None:
        bus = self.open()
        with bus.events("out", group="next") as full:
            full.wait(30)
            bus.group("out", "next").pause().result(30)
            bus.group("out", "next").limit(1).result(30)

        def publish(cause: Any = None) -> None:
            bus.publish(evbus.Event("out", cause=cause))
            bus.flush(30)

        publish()
        with bus.events("looped", group="crew", concurrency=2) as jobs:
            jobs.wait(30)
            bus.publish("looped")
            job = jobs.get(30)
            publish()
            contextvars.Context().run(publish, job)
            self.assertRaisesRegex(evbus.Error, "backlog limit", contextvars.Context().run, publish)
            job.ack()
            self.assertRaisesRegex(evbus.Error, "backlog limit", publish)

        calls: "queue.Queue[tuple[contextvars.Context, evbus.Event]]" = queue.Queue()
        bus.subscribe("handled", lambda job: calls.put((contextvars.copy_context(), job)), group="crew").wait(30)
        bus.publish("handled")
        bus.publish("handled")
        context, job = calls.get(timeout=30)
        calls.get(timeout=30)  # so the first call has ended
        self.assertRaisesRegex(evbus.Error, "backlog limit", context.run, publish)


if __name__ == "__main__":
    unittest.main()
