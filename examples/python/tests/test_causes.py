"""The setting correlation.inherit."""

import asyncio
import pickle
import unittest

import evbus


class Causes(unittest.TestCase):
    def setUp(self) -> None:
        self.bus = evbus.Bus()
        self.addCleanup(self.bus.close)
        self.outputs = self.bus.events("out")
        self.addCleanup(self.outputs.cancel)

    def expect(self, *correlations: str) -> None:
        for correlation in correlations:
            event = self.outputs.get(60)
            if event.deadline:
                event.reply()
            self.assertEqual(event.correlation, correlation)

    def test_every_call_inherits_unless_it_has_its_own_ids(self) -> None:
        async def handle(event: evbus.Event) -> None:
            await asyncio.sleep(0)
            await self.bus.apublish("out")
            await self.bus.publish_report("out", flags=evbus.Flag.LOCAL_ONLY)
            await asyncio.to_thread(self.bus.publish, "out")
            self.bus.request("out", timeout=60)
            event.ack()
            self.bus.publish("out")
            self.bus.publish(evbus.Event("out", correlation="own"))
            self.bus.request("out", timeout=60, cause=evbus.Event("other", id="other"))

        async def main() -> None:
            self.bus.subscribe("in", handle)
            self.bus.publish(evbus.Event("in", id="flow"))
            await asyncio.to_thread(self.expect, *["flow"] * 5, "own", "other")

        asyncio.run(main())

    def test_events_record_their_cause(self) -> None:
        self.bus.subscribe("in", lambda _: self.bus.publish("out"))
        self.bus.publish(evbus.Event("in", id="cause", correlation="flow"))
        event = self.outputs.get(60)
        self.assertEqual(event.cause_id, "cause")
        self.assertIn('"evbuscause":"cause"', pickle.loads(pickle.dumps(event)).to_json())

    def test_a_loop_is_the_cause_only_in_its_own_task(self) -> None:
        async def bystander() -> None:
            self.bus.publish(evbus.Event("out", id="bystander"))

        async def main() -> None:
            with self.bus.events("in") as events:
                self.bus.publish(evbus.Event("in", id="flow"))
                other = asyncio.create_task(bystander())
                async for _event in events:
                    await other
                    self.bus.publish("out")
                    break
                self.bus.publish(evbus.Event("out", id="after"))

        asyncio.run(main())
        self.expect("bystander", "flow", "after")

    def test_an_event_from_get_marks_no_later_work(self) -> None:
        with self.bus.events("in") as events:
            for is_async in (False, True):
                self.bus.publish("in")
                kept = asyncio.run(events.aget(60)) if is_async else events.get(60)
                self.bus.publish(evbus.Event("out", id="later"))
                self.expect("later")
                self.assertEqual(kept.type, "in")

    def test_a_loop_is_the_cause_until_it_is_left(self) -> None:
        with self.bus.events("in") as events, self.bus.events("other") as others:
            self.bus.publish(evbus.Event("in", id="flow"))
            self.bus.publish("other")
            for _event in events:
                kept = others.get(60)
                self.bus.publish("out", kept.type)
                break
            self.bus.publish(evbus.Event("out", id="after"))
        self.expect("flow", "after")

    def test_a_job_from_get_is_the_cause_until_it_is_acknowledged(self) -> None:
        bus = evbus.Bus("memory://causes")
        with bus, bus.events("out") as outputs, bus.events("in", group="g") as jobs:
            jobs.wait(60)
            bus.publish(evbus.Event("in", id="flow"))
            job = jobs.get(60)
            bus.publish("out")
            job.ack()
            bus.publish(evbus.Event("out", id="after"))
            self.assertEqual([outputs.get(60).correlation for _ in range(2)], ["flow", "after"])


if __name__ == "__main__":
    unittest.main()
