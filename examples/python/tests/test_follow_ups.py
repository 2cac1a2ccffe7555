"""An input stays unacknowledged while its follow-up cannot be stored.

Follow-ups go to a second bus, whose server is down, so nothing else keeps the input from being acknowledged.
"""

import asyncio
import contextvars
import pickle
import threading
import unittest
from concurrent.futures import ThreadPoolExecutor
from typing import Any, Callable

import evbus
from support import Redis, WithRedis, until

KINDS = ("group", "claim", "durable", "leader")
STYLES = ("plain", "on_loop", "coroutine", "task", "to_thread", "executor", "event_cause", "for_loop", "async_for")


def has_closed(bus: evbus.Bus) -> bool:
    """Closing waits for follow-ups until shortly before its timeout."""
    try:
        bus.close(1)
    except evbus.Timeout:
        return False
    return True


class FollowUps(WithRedis):
    def setUp(self) -> None:
        self.far = Redis()
        self.far.stop()
        self.addCleanup(self.far.remove)
        self.target = evbus.Bus(self.far.url, reconnect_backoff_max="100ms", outbox_age="10m")
        self.addCleanup(self.target.close, 60)
        self.addCleanup(self.recover)
        self.executor = ThreadPoolExecutor(1)
        self.addCleanup(self.executor.shutdown)
        self.published: set[str] = set()

    def recover(self) -> None:
        if self.far.server.poll() is not None:
            self.far.start()

    def follow(self, event: evbus.Event, **options: Any) -> None:
        self.target.publish("out", **options)
        self.published.add(event.type)

    def subscribe(self, bus: evbus.Bus, style: str, type: str, **options: Any) -> evbus.Subscription:
        async def coroutine(event: evbus.Event) -> None:
            await asyncio.sleep(0)
            self.follow(event)

        async def task(event: evbus.Event) -> None:
            await asyncio.create_task(coroutine(event))

        async def to_thread(event: evbus.Event) -> None:
            await asyncio.to_thread(self.follow, event)

        def event_cause(event: evbus.Event) -> None:
            self.executor.submit(self.target.publish, evbus.Event("out", cause=event)).result()
            self.published.add(event.type)

        def for_loop() -> None:
            for event in events:
                self.follow(event)

        async def async_for() -> None:
            async for event in events:
                await coroutine(event)

        handlers: dict[str, Callable[[evbus.Event], object]] = {
            "plain": self.follow,
            "on_loop": self.follow,
            "coroutine": coroutine,
            "task": task,
            "to_thread": to_thread,
            "executor": lambda event: self.executor.submit(self.follow, event, cause=event),
            "event_cause": event_cause,
        }
        if style in handlers:
            return bus.subscribe(type, handlers[style], deliver="loop" if style == "on_loop" else None, **options)
        events = bus.events(type, **options)
        self.loops.append(asyncio.ensure_future(async_for() if style == "async_for" else self.on_thread(for_loop)))
        return events

    async def on_thread(self, function: Callable[[], None]) -> None:
        with ThreadPoolExecutor(1) as executor:
            await asyncio.get_running_loop().run_in_executor(executor, function)

    def test_every_kind_of_input_is_redelivered(self) -> None:
        cases = [(f"{kind}.{style}", style, kind) for kind in KINDS for style in STYLES]
        types = {type for type, _, _ in cases}

        def options(type: str, kind: str) -> dict[str, Any]:
            return {kind: type.replace(".", "-"), **({} if kind == "group" else {"from_": "all"})}

        async def work() -> None:
            self.loops: list["asyncio.Future[None]"] = []
            async with self.bus(close_timeout="60s") as bus:
                subscriptions = [
                    self.subscribe(bus, style, type, **options(type, kind)) for type, style, kind in cases
                ]
                for subscription in subscriptions:
                    await asyncio.to_thread(subscription.wait, 60)
                for type in types:
                    bus.publish(type)
                await asyncio.to_thread(lambda: until(lambda: self.published == types, 60))
                await asyncio.to_thread(lambda: until(lambda: has_closed(bus), 60))
            await asyncio.gather(*self.loops)

        asyncio.run(work())
        again: set[str] = set()
        successor = self.open()
        for type, _, kind in cases:
            successor.subscribe(type, lambda event: again.add(event.type), **options(type, kind))
        try:
            until(lambda: again == types, 60)
        finally:
            self.assertEqual(types - again, set(), "these were acknowledged")

    def acknowledged(self, bus: evbus.Bus) -> Any:
        bus.flush(60)
        return bus.stats()["group_acks"]

    def test_a_job_waits_only_for_its_own_follow_ups(self) -> None:
        bus, all_started = self.open(), threading.Barrier(3)

        def handle(job: evbus.Event) -> None:
            all_started.wait(60)
            if job.id == "publishes":
                self.target.publish("out")
            elif job.id == "elsewhere":
                contextvars.Context().run(self.target.publish, "out")

        bus.subscribe("job", handle, group="crew", concurrency=3).wait(60)
        for id in ("publishes", "elsewhere", "silent"):
            bus.publish(evbus.Event("job", id=id))
        until(lambda: self.acknowledged(bus) >= 2, 60)
        (waiting,) = bus.jobs("job", group="crew").result(60)["jobs"]
        self.assertEqual(waiting["id"], "publishes")
        self.recover()
        until(lambda: self.acknowledged(bus) == 3, 60)

    def test_an_unfinished_cause_takes_precedence_over_the_context(self) -> None:
        bus = self.open()
        with bus.events("job", group="crew", ack="call", concurrency=4) as jobs:
            jobs.wait(60)
            for number in range(4):
                bus.publish("job", number)
            first, second, third = (jobs.get(60) for _ in range(3))
            self.target.publish("out", cause=first)
            second.ack()
            third.ack()
            fourth = jobs.get(60)
            self.target.publish(pickle.loads(pickle.dumps(evbus.Event("out", cause=first))), cause=second)
            first.ack()
            fourth.ack()
            until(lambda: self.acknowledged(bus) >= 2, 60)
            waiting = bus.jobs("job", group="crew").result(60)["jobs"]
            self.assertEqual({job["id"] for job in waiting}, {first.id, fourth.id})
            self.recover()
            until(lambda: self.acknowledged(bus) == 4, 60)

    def test_without_inheritance_only_a_cause_passes_on_its_correlation_id(self) -> None:
        bus = self.open(correlation_inherit=False)
        with bus.events("job", group="crew") as jobs, bus.events("out") as results:
            jobs.wait(60)
            bus.publish("job")
            job = jobs.get(60)
            bus.publish("out")
            bus.publish("out", cause=job)
            job.ack()
            self.assertEqual([results.get(60).correlation == job.correlation for _ in range(2)], [False, True])


if __name__ == "__main__":
    unittest.main()
