"""Each argument works as a Python programmer expects, or an error names it."""

import dataclasses
import json
import math
import unittest
from collections import UserString
from contextlib import nullcontext
from datetime import date, datetime, time, timedelta, timezone
from decimal import Decimal
from enum import Enum
from pathlib import Path
from types import SimpleNamespace
from typing import Any, Callable
from unittest import mock
from uuid import UUID

import evbus
from evbus.testing import Store
from support import WithRedis, until

Call = Callable[[Any], object]
Event: Any = evbus.Event  # the tests pass what the annotations forbid

ID = UUID(int=7)
NOON = datetime(2030, 1, 2, 12, tzinfo=timezone.utc)


class Plain(Enum):
    PAID = "order.paid"
    LOCAL = "local"
    REJECT = "reject"
    TWO = 2


class Names(str, Enum):
    PAID = "order.paid"


class Spelled(Enum):
    CREW = 1

    def __str__(self) -> str:
        return self.name.lower()


@dataclasses.dataclass
class Line:
    total: object


class Model:
    """What the package may use of a pydantic model."""

    def model_dump(self, **arguments: object) -> object:
        return arguments


class Validated(Line):
    """What the package may use of a pydantic dataclass."""

    __pydantic_serializer__ = SimpleNamespace(to_python=lambda value, **arguments: arguments)


class Secret:
    def get_secret_value(self) -> str:
        return "canary"

    def __str__(self) -> str:
        return "***"


def open_with(**settings: Any) -> None:
    evbus.Bus(bus_mode="local-only", **settings).close(30)


class Arguments(WithRedis):
    def setUp(self) -> None:
        self.here: Any = self.open(log_level="none", close_timeout="30s", redis_ping_timeout="30s")
        self.here.wait(30)

    def test_usual_values_are_data_attributes_and_replies(self) -> None:
        table: list[tuple[object, object]] = [
            (ID, str(ID)),
            (NOON, "2030-01-02T12:00:00+00:00"),
            (date(2030, 1, 2), "2030-01-02"),
            (time(3, 4), "03:04:00"),
            (Plain.TWO, 2),
            (Names.PAID, "order.paid"),
            (Line([Line(Decimal("19.90"))]), {"total": [{"total": "19.90"}]}),
            ([Model()], [{"mode": "json", "by_alias": True}]),
            (Validated("excluded"), {"mode": "json", "by_alias": True}),
            ([Line({ID: {Plain.PAID: 1, 2: None}})], [{"total": {str(ID): {"order.paid": 1, "2": None}}}]),
        ]
        self.here.subscribe("row", lambda request: request.reply(table[request.data][0]))
        for row, (value, expected) in enumerate(table):
            with self.subTest(expected):
                event = Event("a", value, attrs={"name": value})
                self.assertEqual((event.data, event.typed_attrs), (expected, {"name": expected}))
                self.assertEqual(event.attrs, Event("a", attrs={"name": expected}).attrs)
                self.assertEqual(self.here.request("row", row, 30).result().data, expected)

    def test_durations(self) -> None:
        for value in (90, Decimal(90), "90", "90s", "90000ms", timedelta(seconds=90)):
            self.assertEqual(Event("a", ttl=value).ttl, 90)
        self.assertRaisesRegex(TypeError, "^ttl .*whole number and one unit", Event, "a", ttl="1.5s")
        self.assertEqual(Event("a", ttl=0.0001).ttl, 0.001)
        self.assertEqual(Event.from_json(Event("a", ttl=math.inf).to_json()).ttl, 1e15)

    def test_timeouts(self) -> None:
        bus = self.here
        responder, events = bus.subscribe("ping", lambda request: request.reply()), bus.events("a")
        calls: list[Call] = [
            bus.wait,
            bus.flush,
            responder.wait,
            lambda timeout: (bus.publish("a"), events.get(timeout)),
            lambda timeout: bus.request("ping", timeout=timeout).result(),
            lambda timeout: bus.claim("key", timedelta(minutes=1), timeout),
            lambda timeout: evbus.Bus("").close(timeout),
        ]
        for number, call in enumerate(calls):
            with self.subTest(number):
                for timeout in (None, "30", "30s", timedelta(minutes=1), timedelta.max, 2**32, 10**400, math.inf):
                    call(timeout)
                self.assertRaisesRegex(TypeError, "^timeout must be seconds.*, not datetime$", call, NOON)

        bus.subscribe("silent", lambda request: None)
        self.assertRaises(evbus.Timeout, bus.request("silent", timeout=60).result, timedelta(milliseconds=1))
        self.assertIsInstance(bus.request("silent", timeout="50ms").exception(math.inf), evbus.Timeout)

    def test_a_timeout_beyond_its_range_means_the_maximum(self) -> None:
        self.here.events("a", group="crew", timeout=timedelta.max)
        for name in ("close_timeout", "request_timeout", "redis_connect_timeout", "redis_ping_timeout"):
            open_with(**{name: timedelta.max})

    def test_a_redelivery_beyond_the_maximum_is_refused(self) -> None:
        for method in ("nack", "postpone"):
            with self.subTest(method), self.here.events(method, group="crew") as jobs:
                jobs.wait(30)
                self.here.publish(method)
                redeliver = getattr(jobs.get(30), method)
                self.assertRaisesRegex(ValueError, "24.8 days", redeliver, timedelta(days=30))

                redeliver(timedelta(days=24, hours=12))
                wait_ms = until(lambda: self.here.jobs(method).result(30)["jobs"][0]["next_in_ms"], 30)
                self.assertEqual(timedelta(milliseconds=wait_ms).days, 24)

    def test_queries_take_enums_and_dates(self) -> None:
        bus = self.here
        bus.subscribe(Plain.PAID, print, group=Spelled.CREW).wait(30)
        self.assertTrue(bus.group(Plain.PAID, "crew").pause().result(30))
        bus.publish(Plain.PAID, delay="1h")
        bus.publish(Plain.LOCAL)
        bus.flush(30)

        for type in (Plain.PAID, Names.PAID, UserString("order.paid")):
            self.assertEqual(len(bus.history(type, waiting=True).result(30)), 1)
            self.assertEqual(len(bus.jobs(type, state="scheduled").result(30)["jobs"]), 1)
            self.assertEqual(len(bus.groups(type).result(30)), 1)
        for since, count in ((date(2000, 1, 1), 1), (date(2999, 1, 1), 0), (datetime.min, 1)):
            self.assertEqual(len(bus.history("local", since=since, until=datetime.max).result(30)), count)

    def test_neighbouring_values_work(self) -> None:
        self.here.subscribe("a", print, scope=Plain.LOCAL, concurrency=Plain.TWO, size="10", poll=False, echo=True)
        self.here.on("a", options=None)
        open_with(outbox_full=Plain.REJECT, bus_name=Path("shop"), key_prefix=ID, redis_password=7, log_stderr=False)
        self.assertEqual(Event("a", time=date(2030, 1, 2)).time, datetime(2030, 1, 2).astimezone())

        self.here.subscribe("price", lambda request: request.refuse(ValueError("no tea")))
        self.assertIn("no tea", str(self.here.request("price", timeout=30).exception()))

        read, changed = Event("b", [1], attrs={"n": 1}), Event("b", [1])
        self.assertEqual((read.data, read.attrs), ([1], {"n": "1"}))
        read.set_attr("m", 2)
        self.here.publish(read)
        changed.data.append(2)

    def test_attributes_that_are_copied_back_are_accepted(self) -> None:
        event = Event("a")
        carrier = event.attrs
        carrier["trace"] = "1"
        event.set_attr("trace", carrier["trace"])
        event.set_attr("host", "web")
        self.here.publish(event)

    def test_the_fields_of_a_subclass_are_accepted(self) -> None:
        class Invoice(evbus.Event):
            def __init__(self, due: date) -> None:
                super().__init__("invoice", {"due": due})
                self.due = due

        self.here.publish(Invoice(NOON))

    def test_removing_an_attribute_is_refused(self) -> None:
        event = Event("a", attrs={"internal": "1"})
        del event.attrs["internal"]
        self.assertRaisesRegex(TypeError, "^Event.attrs", self.here.publish, event)

    def test_an_error_names_the_parameter(self) -> None:
        bus, event = self.here, Event("a")
        keywords = "data json attrs id version source correlation cause ttl delay due time".split()
        table: list[tuple[str, Call]] = [
            ("type", Event),
            ("envelope", Event.from_json),
            ("delay", event.nack),
            ("delay", event.postpone),
            ("reason", event.reject),
            ("message", event.refuse),
            ("data", event.reply),
            ("attrs", lambda value: event.set_attr("a", value)),
            ("event", bus.publish),
            ("flags", lambda value: bus.publish("a", 1, value)),
            ("pattern", lambda value: bus.subscribe(value, print)),
            ("pattern", bus.events),
            ("pattern", bus.groups),
            ("id", lambda value: bus.cancel("a", value)),
            ("letter", bus.retry_dead),
            ("letter", bus.drop_dead),
            ("ref", bus.run_job),
            ("ref", bus.remove_job),
            ("name", bus.delete_durable),
            ("name", lambda value: bus.group("a", value).pause()),
            ("events", bus.group("a", "crew").limit),
            ("wait", bus.services),
            ("key", bus.claim),
            ("key", bus.release),
            ("ttl", lambda value: bus.claim_async("a", value)),
            ("config_file", lambda value: open_with(config_file=value)),
            ("env_prefix", lambda value: open_with(env_prefix=value)),
            ("url", Store),
        ]
        for name, call in table:
            self.assertRaisesRegex(TypeError, rf"^{name}\b.* set\b", call, {1})
        for name in keywords:
            self.assertRaisesRegex(TypeError, rf"^{name}\b.* set\b", Event, "a", **{name: {1}})
        self.assertRaisesRegex(ValueError, "^delay .*NaN", Event, "a", delay=math.nan)
        self.assertRaisesRegex(ValueError, "^timeout .*NaN", bus.flush, math.nan)
        self.assertRaisesRegex(evbus.Error, "wrong unit", Event, "a", due=datetime.fromtimestamp(1_800_000))

    def test_a_value_that_would_be_misread_is_refused(self) -> None:
        bus = self.here

        def publish_after(change: Call) -> None:
            event = Event("a", [1])
            change(event)
            bus.publish(event)

        traced = self.open(trace_publish=lambda event: nullcontext(event.attrs.update(trace="canary")))
        table: list[tuple[str, Callable[[], object]]] = [
            ("group (False)", lambda: bus.events("b", group=False)),
            ("group (Names.PAID)", lambda: bus.events("b", group=Names.PAID)),
            ("claim (timedelta)", lambda: bus.events("b", claim=timedelta(minutes=5))),
            ("id (bytes)", lambda: bus.jobs(id=b"canary")),
            ("type (int)", lambda: bus.history(5)),
            ("correlation (list)", lambda: bus.history(correlation=["canary"])),
            ("redis_password (bytes)", lambda: open_with(redis_password=b"canary")),
            ("redis_password (Secret)", lambda: open_with(redis_password=Secret())),
            ("bus_name (Plain.PAID)", lambda: open_with(bus_name=Plain.PAID)),
            ("key_prefix (False)", lambda: open_with(key_prefix=False)),
            ("redis_url (str)", lambda: open_with(url="", redis_url="canary")),
            ("password_source must be", lambda: open_with(password_source="canary")),
            ("keep_thread_locals must be", lambda: open_with(keep_thread_locals="false")),
            ("handler must be", lambda: bus.subscribe("b", None)),
            ("pattern (function)", lambda: bus.on(publish_after)),
            ("options (dict)", lambda: bus.on("b", options={"group": "canary"})),
            ("ack (str)", lambda: bus.subscribe("b", print, ack="explicit")),
            ("ack must be", lambda: bus.events("b", concurrency=2, ack=False)),
            ("batch (int)", lambda: bus.subscribe("b", print, batch=10)),
            ("ttl must be", lambda: Event("a", ttl=True)),
            ("flags (True)", lambda: bus.publish("a", 1, True)),
            ("events must be", lambda: bus.group("b", "no").limit(True)),
            ("time (datetime)", lambda: Event("a", time=NOON, delay=1)),
            ("data (str)", lambda: Event("a", "canary", json="1")),
            ("data (str)", lambda: bus.publish(Event("a"), "canary")),
            ("Event.data (list)", lambda: publish_after(lambda event: event.data.append("canary"))),
            ("Event.data (object)", lambda: publish_after(lambda event: setattr(event, "data", object()))),
            ("Event.delay (int)", lambda: publish_after(lambda event: setattr(event, "delay", 5))),
            ("Event.attrs (dict)", lambda: publish_after(lambda event: (event.attrs.update(a="1"), event.attrs))),
            ("Event.attrs (dict)", lambda: traced.publish("a")),
        ]
        for start, call in table:
            with self.subTest(start):
                with self.assertRaises(TypeError) as raised:
                    call()
                message = str(raised.exception)
                self.assertTrue(message.startswith(start), message)
                self.assertNotIn("canary", message)

    def test_every_event_is_checked_for_changes(self) -> None:
        for number in range(200):
            event = Event("a", number)
            event.data = number + 1
            self.assertRaisesRegex(TypeError, "^Event.data", self.here.publish, event)

    def test_a_relay_finds_each_change(self) -> None:
        def read() -> evbus.Event:
            event = evbus.Event.from_json('{"type":"a","data":{"paid": 1, "items": [{"sku": "tea"}]}}')
            self.assertEqual(event.data["paid"], 1)
            return event

        self.here.publish(read())
        changes: list[Call] = [
            lambda data: data["items"][0].update(sku="coffee"),
            lambda data: data["items"].clear(),
            lambda data: data.update(paid=True),
            lambda data: data.update(paid=lambda: 1),
            lambda data: data.update(due=data.pop("paid")),
        ]
        for change in changes:
            event = read()
            change(event.data)
            self.assertRaisesRegex(TypeError, "^Event.data", self.here.publish, event)

        event = read()
        event.data = {"items": ({"sku": "tea"},), "paid": 1}  # the same JSON object
        self.here.publish(event)

    def test_a_relay_parses_unchanged_data_once(self) -> None:
        first = Event("a", json="[1e999]")  # Python cannot encode this number
        self.assertEqual(first.data, [math.inf])
        self.here.publish(first)

        event = Event("a", {"items": [{"sku": "tea"}]})
        items = event.data["items"]
        with mock.patch.object(json.JSONDecoder, "raw_decode", side_effect=AssertionError):
            self.here.publish(event)
        self.assertEqual(items, [{"sku": "tea"}])

    def test_keys_that_would_replace_each_other_are_refused(self) -> None:
        keys = {1: "1", -1.5e300: "-1.5e+300", False: "false", None: "null", ID: str(ID), Plain.TWO: "2"}
        for key, text in keys.items():
            for members in ({key: "a", text: "b"}, {text: "a", "other": 0, key: "b"}):
                self.assertRaisesRegex(ValueError, "^data: two keys", Event, "a", [{"nested": members}])
                self.assertRaisesRegex(ValueError, "^attrs: two keys", Event, "a", attrs={"nested": members})

        distinct = [{0: 0, 1: {"0": 0, "1": 1}}, {0: ',"1":', 1: 1}]
        self.assertEqual(Event("a", distinct).data, json.loads(json.dumps(distinct)))

    def test_strings_stay_strings(self) -> None:
        for text in ("", "7", "true", "[info] started", '{"a" is no key}', "[1] and [2]", "[" * 100_000):
            self.assertEqual(Event("a", text).data, text)
        self.assertEqual(Event("a", json='{"id": 7}').data, {"id": 7})
        self.assertEqual(Event("a", '{"id": 7}').data, '{"id": 7}')

    def test_the_error_for_a_name_gives_the_old_one(self) -> None:
        for option in ("durable", "leader", "group", "claim"):
            for value, old in ((False, "no"), (True, "yes"), (Names.PAID, "Names.PAID"), (b"crew", "b'crew'")):
                self.assertRaisesRegex(TypeError, f'used "{old}"', self.here.subscribe, "a", print, **{option: value})


if __name__ == "__main__":
    unittest.main()
