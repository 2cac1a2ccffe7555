"""Keyword arguments, and the wording of errors."""

import inspect
import re
import unittest
from datetime import datetime, timedelta, timezone
from typing import Any, Callable

import evbus
from support import ROOT, WithRedis


class Options(WithRedis):
    def test_every_option_of_the_library_is_a_keyword(self) -> None:
        table = re.findall(r'\{(\w+), \{"(\w+)", EVB_VALUE', (ROOT / "lib/bus/sub_options.c").read_text())
        for_bindings_and_gateways = {"batch", "discard", "expired", "handler"}
        options = {name for _, name in table} - for_bindings_and_gateways
        methods: list[tuple[Any, str]] = [
            (evbus.Bus.on, "resumable"),
            (evbus.Bus.subscribe, "resumable"),
            (evbus.Bus.events, "deliver"),
        ]
        for method, missing in methods:
            self.assertEqual({name.rstrip("_") for name in inspect.getfullargspec(method)[4]}, options - {missing})

    def test_none_means_not_given(self) -> None:
        bus = self.open(bus_name=None, workers=None)
        absent: Any = dict.fromkeys(inspect.getfullargspec(evbus.Bus.on).kwonlyargs)
        bus.on("a", **absent)(lambda event: None)
        events = bus.events("a", group=None, size=None)
        bus.wait(30)
        bus.publish(evbus.Event("a", attrs={"user": None}), flags=None, delay=None)
        event = events.get(30)
        self.assertEqual(event.attrs, {})
        self.assertNotEqual(event.source, "None")
        bus.flush(30)
        self.assertEqual(bus.groups().result(30), [])
        self.assertEqual(len(bus.history(None, limit=None, correlation=None).result(30)), 1)

    def test_publish_takes_a_delay(self) -> None:
        bus = self.open()
        bus.publish("a", 1, delay=3600)
        bus.publish(evbus.Event("a", 2), delay=timedelta(hours=1))
        self.assertEqual(bus.publish_report("a", 3, delay=3600).result(30).outcome, "acked")
        self.assertCountEqual([event.data for event in bus.history("a", waiting=True).result(30)], [1, 2, 3])

    def test_a_moment_can_be_a_datetime(self) -> None:
        bus = self.open()
        bus.publish("a")
        bus.flush(30)
        now, hour = datetime.now(timezone.utc), timedelta(hours=1)
        self.assertEqual([len(bus.history(since=since).result(30)) for since in (now - hour, now + hour)], [1, 0])


class Messages(unittest.TestCase):
    def test_a_timeout_names_the_whole_wait(self) -> None:
        bus = evbus.Bus("unix:///nonexistent", outbox_age="1h")
        events = bus.events("a")
        bus.publish("b")
        call: Callable[[float], object]
        for call in (bus.wait, bus.flush, events.wait, events.get, bus.close):
            with self.subTest(call), self.assertRaisesRegex(evbus.Timeout, " 260 ms") as caught:
                call(0.26)
            self.assertNotIn("evbus_", str(caught.exception))
        with self.assertLogs("evbus"):
            evbus._closing.free(bus.handle)  # otherwise the bus logs its dropped event during a later test

    def test_errors_name_the_functions_of_python(self) -> None:
        with evbus.Bus("") as bus:
            events = bus.events("a")
            bus.publish("a")
            event = events.get(30)
            calls: dict[str, Callable[[], object]] = {
                r"^ack\(\)": event.ack,
                r" request\(\)": event.reply,
                "^Flag.LOCAL_ONLY": lambda: bus.publish("a", flags=evbus.Flag.LOCAL_ONLY | evbus.Flag.REDIS_ONLY),
            }
            for message, call in calls.items():
                self.assertRaisesRegex(evbus.Error, message, call)

    def test_the_text_of_a_refusal_is_unchanged(self) -> None:
        with evbus.Bus("") as bus:
            bus.subscribe("a", lambda event: event.refuse("evbus_close() failed"))
            self.assertIn("evbus_close() failed", str(bus.request("a", timeout=30).exception()))


if __name__ == "__main__":
    unittest.main()
