"""When a handler's failure refuses a request, and when handlers starve their responder."""

import asyncio
import logging
import unittest
from typing import Any

import evbus
from support import WithRedis, until


class Starvation(unittest.TestCase):
    def ask_from_handler(self, workers: int, timeout: float, on: str = "price.get", **options: Any) -> list[object]:
        results: list[object] = []

        def ask(_: evbus.Event) -> None:
            try:
                results.append(bus.request("price.get", timeout=timeout).result().data)
            except evbus.Timeout as problem:
                results.append(problem.message)

        with evbus.Bus("", workers=workers) as bus:
            bus.subscribe(on, lambda request: request.reply(3), **options)
            bus.subscribe("order", ask)
            for count in (1, 2):
                bus.publish("order")
                until(lambda: len(results) == count, 30)
        return results

    def test_the_workers_are_named_in_each_error_and_one_warning(self) -> None:
        with self.assertLogs("evbus", "WARNING") as logs:
            results = self.ask_from_handler(1, 0.05)
        self.assertTrue(all("raise the setting workers" in str(result) for result in results), results)
        self.assertEqual(sum("all workers (1) wait for replies" in line for line in logs.output), 1)

    def test_a_wildcard_is_named_if_nothing_else_can_reply(self) -> None:
        with self.assertLogs("evbus", "WARNING") as logs:
            self.ask_from_handler(1, 0.05, "price.*")
        self.assertIn("the responder for price.* needs one", str(logs.output))

    def test_a_responder_with_a_thread_is_not_blamed(self) -> None:
        with self.assertLogs("evbus", "WARNING") as logs:
            logging.getLogger("evbus").warning("nothing else")
            self.assertEqual(self.ask_from_handler(2, 30), [3, 3])
            self.assertEqual(self.ask_from_handler(1, 30, concurrency=1), [3, 3])
        self.assertEqual(len(logs.output), 1, logs.output)


class Observer(WithRedis):
    def test_it_is_not_blamed_for_a_remote_responder(self) -> None:
        errors: list[str] = []

        def ask(_: evbus.Event) -> None:
            try:
                bus.request("price.get", timeout=0.3).result()
            except evbus.Timeout as problem:
                errors.append(problem.message)

        with self.bus() as remote, self.bus(workers=1) as bus:
            remote.subscribe("price.get", lambda _: None).wait(30)
            bus.subscribe("price.*", lambda _: None)
            bus.subscribe("order", ask).wait(30)
            with self.assertLogs("evbus", "WARNING") as logs:
                logging.getLogger("evbus").warning("nothing else")
                bus.publish("order")
                until(lambda: bool(errors), 30)
        self.assertNotIn("workers", str(errors + logs.output))


class Refusal(WithRedis):
    def setUp(self) -> None:
        logging.disable()
        self.addCleanup(logging.disable, logging.NOTSET)

    def refusal(self, bus: evbus.Bus, type: str) -> str:
        with self.assertRaises(evbus.Error) as caught:
            bus.request(type, timeout=30).result()
        self.assertEqual(caught.exception.code, evbus.Code.EREMOTE)
        return caught.exception.message

    def test_a_pattern_handler_never_refuses(self) -> None:
        with evbus.Bus("") as bus:
            observers = [bus.subscribe(pattern, lambda event: 1 / 0) for pattern in (">", "price.*", "glob:p*")]
            requests = bus.events("price.get")
            answer = bus.request("price.get", timeout=30)
            until(lambda: all(observer.stats()["failed"] for observer in observers))
            requests.get(30).reply(3)
            self.assertEqual(answer.result().data, 3)

    def test_a_group_refuses_on_the_last_attempt(self) -> None:
        def fail(event: evbus.Event) -> None:
            raise ValueError(f"attempt {event.attempt}")

        bus = self.open(group_retry_delay="10ms", group_retries=1)
        cases: list[tuple[Any, int]] = [({}, 2), ({"retries": 2}, 3), ({"deliver": "loop"}, 2)]
        for number, (options, attempts) in enumerate(cases):
            bus.subscribe(f"ask{number}", fail, group="crew", **options).wait(30)
            self.assertIn(f"attempt {attempts}", self.refusal(bus, f"ask{number}"))

    def test_a_request_that_the_handler_has_refused_is_not_retried(self) -> None:
        def fail(event: evbus.Event) -> None:
            event.refuse("sold out")
            raise ValueError("afterwards")

        bus = self.open(group_retry_delay="10ms")
        bus.subscribe("ask", fail, group="crew").wait(30)
        self.assertIn("sold out", self.refusal(bus, "ask"))
        letter = until(lambda: bus.history("ask", dead=True).result(30))[0]
        self.assertEqual(letter.attrs["dead.attempts"], "1")

    def test_a_refused_request_ends_its_claim(self) -> None:
        bus = self.open()
        subscription = bus.subscribe("ask", lambda event: 1 / 0, claim="one")
        subscription.wait(30)
        self.refusal(bus, "ask")
        until(lambda: subscription.stats()["delivered"])
        self.assertEqual(subscription.stats()["failed"], 0)

    def test_a_timeout_on_the_last_attempt_refuses(self) -> None:
        async def hang(event: evbus.Event) -> None:
            await asyncio.Event().wait()

        async def main() -> str:
            async with self.bus() as bus:
                bus.subscribe("ask", hang, group="crew", retries=0, timeout="50ms").wait(30)
                return await asyncio.to_thread(self.refusal, bus, "ask")

        self.assertIn("timed out after 50 ms", asyncio.run(main()))


if __name__ == "__main__":
    unittest.main()
