"""Events as values: copies, pickles and what outlives a handler."""

import copy
import pickle
import unittest
from datetime import datetime, timezone
from typing import Any, Callable

import evbus
from support import until

COPIES: list[Callable[[Any], Any]] = [copy.copy, copy.deepcopy, lambda event: pickle.loads(pickle.dumps(event))]
FIELDS = "type id version source node correlation position time ttl origin attempt raw is_json data typed_attrs"


def fields(event: evbus.Event) -> dict[str, object]:
    return {name: getattr(event, name) for name in FIELDS.split()}


class Events(unittest.TestCase):
    def setUp(self) -> None:
        self.bus = evbus.Bus("")
        self.addCleanup(self.bus.close)

    def test_copies_have_all_fields_and_outlive_the_original(self) -> None:
        handled: list[evbus.Event] = []
        self.bus.subscribe("a", handled.append)
        events = self.bus.events("a")
        for data in (None, b"\0\xff", {"big": 2**70, "text": "ä" * 2000}):
            self.bus.publish(evbus.Event("a", data, attrs={"n": 7, "text": "7"}, version="2", ttl=5))
            originals = [events.get(5), until(lambda: handled).pop()]
            expected = fields(originals[0])
            copies = [make(event) for event in originals for make in COPIES]
            del originals
            self.assertEqual((expected["data"], expected["typed_attrs"]), (data, {"n": 7, "text": "7"}))
            for event in copies:
                self.assertEqual(fields(event), expected)
                self.assertEqual(evbus.Event.from_json(event.to_json()).id, expected["id"])

    def test_a_deep_copy_has_its_own_data_and_can_reply(self) -> None:
        def answer(event: evbus.Event) -> None:
            event.data.append(2)
            other = copy.deepcopy(event)
            other.data.append(3)
            other.reply([event.data, other.data])

        self.bus.subscribe("a", answer)
        self.assertEqual(self.bus.request("a", [1]).result(5).data, [[1, 2], [1, 2, 3]])

    def test_copies_of_an_unpublished_event_are_published_separately(self) -> None:
        events = self.bus.events("a")
        time = datetime(2026, 1, 2, tzinfo=timezone.utc)
        original = evbus.Event("a", 1, attrs={"n": 7}, time=time)
        ids = set()
        for event in [*(make(original) for make in COPIES[1:]), original]:
            self.bus.publish(event)
            received = events.get(5)
            self.assertEqual((received.id, received.time, received.typed_attrs), (event.id, time, {"n": 7}))
            self.assertEqual(received.correlation, received.id)
            ids.add(received.id)
        self.assertEqual(len(ids), 3)

    def test_each_attempt_to_publish_an_envelope_has_the_same_id_and_time(self) -> None:
        events = self.bus.events("a")
        cases: list[Any] = [{}, {"data": b""}, {"json": " null "}, {"data": [2**70], "id": "7", "ttl": 5}]
        for arguments in cases:
            original = evbus.Event("a", source="shop", attrs={"n": 7}, **arguments)
            stored = original.to_json()
            for _ in range(2):
                self.bus.publish(evbus.Event.from_json(stored))
                received = events.get(5)
                self.assertEqual((received.to_json(), received.data), (stored, original.data))
            self.assertEqual(original.id, arguments.get("id", ""))

    def test_an_envelope_refuses_what_it_cannot_hold(self) -> None:
        for event, code in (
            (evbus.Event("a", delay=5), evbus.Code.EINVAL),
            (evbus.Event("a", due=datetime.now(timezone.utc)), evbus.Code.EINVAL),
            (evbus.Event("a", json="{"), evbus.Code.EPARSE),
            (evbus.Event("a", json='1,"b":2'), evbus.Code.EPARSE),
        ):
            with self.assertRaises(evbus.Error) as caught:
                event.to_json()
            self.assertEqual(caught.exception.code, code)

    def test_an_event_that_a_handler_keeps_has_its_c_event(self) -> None:
        kept: list[evbus.Event] = []
        self.bus.subscribe("a", kept.append)
        for number in range(200):
            self.bus.publish(evbus.Event("a", id=str(number)))
        self.bus.close()
        self.assertEqual([int(evbus.lib.evbus_event_id(event.handle)) for event in kept], list(range(200)))

    def test_a_bus_cannot_be_pickled(self) -> None:
        for thing in (self.bus, self.bus.events("a")):
            with self.assertRaisesRegex(TypeError, "cannot be pickled"):
                pickle.dumps(thing)


if __name__ == "__main__":
    unittest.main()
