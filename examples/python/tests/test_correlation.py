"""evbus.correlation(), evbus.current_correlation(), and correlation= of the publish calls."""

import asyncio
import unittest
import uuid
from typing import Any, Callable, List, Optional

import evbus


class Correlation(unittest.TestCase):
    def open(self, **settings: Any) -> None:
        self.bus = evbus.Bus(**settings)
        self.addCleanup(self.bus.close)
        self.outputs = self.bus.events("out")
        self.addCleanup(self.outputs.cancel)

    def expect(self, *correlations: Optional[str]) -> None:
        """None: the event starts a flow of its own."""
        for correlation in correlations:
            event = self.outputs.get(60)
            if event.is_request:
                event.reply()
            self.assertEqual(event.correlation, correlation or event.id)

    async def use_every_call(self, **options: Any) -> None:
        self.bus.publish("out", **options)
        await self.bus.apublish("out", **options)
        await self.bus.publish_report("out", flags=evbus.Flag.LOCAL_ONLY, **options)
        self.bus.request("out", timeout=60, **options)

    def test_every_call_uses_the_id_of_its_block(self) -> None:
        self.open()
        with evbus.correlation("request"):
            asyncio.run(self.use_every_call())
            self.expect(*["request"] * 4)
            with evbus.correlation(None):
                self.bus.publish("out")
            self.assertEqual(evbus.current_correlation(), "request")
        self.assertIsNone(evbus.current_correlation())
        self.bus.publish("out")
        self.expect(None, None)

    def test_own_id_or_cause_comes_first(self) -> None:
        self.open()
        with evbus.correlation("request"):
            asyncio.run(self.use_every_call(correlation="own"))
            self.expect(*["own"] * 4)
            self.bus.publish("out", cause=evbus.Event("in", id="cause"))
            self.bus.publish(evbus.Event("out", id="same", correlation="same"))
            event = evbus.Event("out", id="id")
            self.bus.publish(event)
            self.expect("cause", "same", "request")
            self.assertEqual(event.id, "id")

    def test_reply_ignores_the_id(self) -> None:
        def respond(request: evbus.Event) -> None:
            with evbus.correlation("responder"):
                request.reply()

        self.open()
        self.bus.subscribe("ask", respond)
        self.assertEqual(self.bus.request("ask", timeout=60, correlation="flow").result().correlation, "flow")

    def test_handlers_start_without_the_id(self) -> None:
        current: List[Optional[str]] = []

        def plain(_: evbus.Event) -> None:
            current.append(evbus.current_correlation())
            self.bus.publish("out")
            with evbus.correlation("handler"):
                self.bus.publish("out")

        async def coroutine(event: evbus.Event) -> None:
            await asyncio.sleep(0)
            plain(event)

        async def subscribe(kind: str) -> None:
            if kind == "feed":
                asyncio.ensure_future(self.bus.events(kind, limit=1).feed(coroutine))
            else:
                deliver: Any = None if kind == "coroutine" else kind
                self.bus.subscribe(kind, plain if deliver else coroutine, deliver=deliver)

        async def main(inherited: Optional[str]) -> None:
            self.open(correlation_inherit=bool(inherited))
            async with self.bus:
                for kind in ("inline", "loop", "workers", "coroutine", "feed"):
                    with self.subTest(kind, inherited=inherited):
                        await subscribe(kind)
                        self.bus.publish(kind, correlation="flow")
                        await asyncio.to_thread(self.expect, inherited, "handler")
                        self.assertEqual(current.pop(), "flow")

        with evbus.correlation("subscriber"):
            asyncio.run(main(None))
            asyncio.run(main("flow"))

    def test_invalid_id_is_refused(self) -> None:
        self.open()
        wrong: Any = uuid.uuid4()
        calls: List[Callable[[], object]] = [
            lambda: evbus.correlation(wrong).__enter__(),
            lambda: evbus.Event("out", correlation=wrong),
            lambda: self.bus.publish("out", correlation=wrong),
        ]
        for call in calls:
            with self.assertRaisesRegex(TypeError, "^correlation must be a string, not UUID$"):
                call()
        for id in ("", "two\nlines", "x" * 256):
            with self.assertRaises(evbus.Error), evbus.correlation(id):
                pass


if __name__ == "__main__":
    unittest.main()
