"""The default timeout of waits for Redis."""

import unittest
from unittest import mock

import evbus
from evbus.testing import Store


class DefaultTimeouts(unittest.TestCase):
    def setUp(self) -> None:
        self.store = Store()
        self.addCleanup(self.store.close)

    def test_answers_come_in_an_outage_and_the_event_is_sent_after_it(self) -> None:
        with evbus.Bus(self.store.url, log_level="none") as bus:
            with self.store.outage():
                report, flushed = bus.publish_report("order.paid"), bus.flush_async()
                self.store.advance(61)
                self.assertEqual(report.result(60)[:2], ("unknown", evbus.Code.ETIMEDOUT))
                self.assertIsInstance(flushed.exception(60), evbus.Timeout)
            self.store.advance(10)
            self.assertEqual(bus.stats()["acked"], 1)

    def test_flush_ends_in_an_outage(self) -> None:
        with mock.patch("evbus._options.FLUSH_TIMEOUT", 0.01), evbus.Bus(self.store.url, log_level="none") as bus:
            with self.store.outage():
                bus.publish("order.paid")
                self.assertRaises(evbus.Timeout, bus.flush)
            self.store.advance(10)


if __name__ == "__main__":
    unittest.main()
