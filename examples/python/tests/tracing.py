"""The recipe for OpenTelemetry, with the real SDK. Discovery omits this file, because it needs that SDK."""

# mypy: no-warn-unused-ignores

import asyncio
import os
import re
import unittest
from typing import Any, Optional
from unittest import mock

from opentelemetry import trace  # type: ignore
from opentelemetry.sdk.trace import TracerProvider  # type: ignore
from opentelemetry.sdk.trace.export import SimpleSpanProcessor  # type: ignore
from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter  # type: ignore

import evbus
from support import ROOT, WithRedis, until

SECTION = (ROOT / "examples/python/REFERENCE.md").read_text().split("## OpenTelemetry")[1]
RECIPE = re.findall(r"```python\n(.*?)```", SECTION, re.S)[0]

exporter, provider = InMemorySpanExporter(), TracerProvider()
provider.add_span_processor(SimpleSpanProcessor(exporter))
trace.set_tracer_provider(provider)
in_span = trace.get_tracer("test").start_as_current_span


def finished(name: str) -> Any:
    return until(lambda: [span for span in exporter.get_finished_spans() if span.name == name], 30)[0]


def parent_of(name: str) -> Optional[str]:
    parent = finished(name).parent
    if parent is None:
        return None
    spans = until(lambda: [s for s in exporter.get_finished_spans() if s.context.span_id == parent.span_id], 30)
    return str(spans[0].name)


class Recipe(WithRedis):
    def setUp(self) -> None:
        exporter.clear()
        names: dict[str, Any] = {"evbus": evbus}
        settings = {"EVBUS_REDIS_URL": self.redis.url, "EVBUS_KEY_PREFIX": self.id() + ":", "EVBUS_LOG_LEVEL": "none"}
        with mock.patch.dict(os.environ, settings):
            exec(RECIPE, names)
        self.traced = names["bus"]
        self.addCleanup(self.traced.close, 30)

    def test_a_trace_follows_a_job_and_its_follow_up(self) -> None:
        self.traced.subscribe("order.paid", lambda job: self.traced.publish("invoice.sent"), group="g").wait(30)
        self.traced.subscribe("invoice.sent", lambda event: 1 / 0).wait(30)
        with in_span("checkout"):
            self.traced.publish("order.paid")

        chain = ["checkout", "send order.paid", "process order.paid", "send invoice.sent", "process invoice.sent"]
        self.assertEqual([parent_of(name) for name in chain], [None, *chain[:-1]])
        self.assertEqual(finished(chain[-1]).status.status_code, trace.StatusCode.ERROR)

    def test_an_untraced_event_starts_its_own_trace(self) -> None:
        async def handle(event: evbus.Event) -> None:
            await asyncio.sleep(0)
            await self.traced.apublish("follow.up")

        async def main() -> None:
            with in_span("subscribing"):
                subscription = self.traced.subscribe("untraced", handle)
            await asyncio.to_thread(subscription.wait, 30)
            self.open().publish("untraced")
            await asyncio.to_thread(finished, "process untraced")

        asyncio.run(main())
        self.assertIsNone(parent_of("process untraced"))
        self.assertEqual(parent_of("send follow.up"), "process untraced")


if __name__ == "__main__":
    unittest.main()
