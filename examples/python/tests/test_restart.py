"""The order of a group's jobs across restarts and members, on memory://."""

import logging
import time
import unittest
from typing import Any

import evbus
from support import until


class Order(unittest.TestCase):
    def open(self, **settings: Any) -> evbus.Bus:
        bus = evbus.Bus(f"memory://{self._testMethodName}", redis_ping_timeout="30s", **settings)
        self.addCleanup(bus.close)
        return bus

    def test_a_sole_member_keeps_its_order_across_a_restart(self) -> None:
        for type, jobs in ("short", 200), ("long", 1200):
            seen: list[int] = []
            first, publisher = self.open(), self.open()
            first.subscribe(type, lambda job: seen.append(job.data), group="g").wait(30)
            first.close()
            publisher.wait(30)
            for number in range(jobs):
                publisher.publish(type, number)
            publisher.flush(30)

            def slowly(job: evbus.Event) -> None:
                seen.append(job.data)
                time.sleep(0.02)

            second = self.open()
            second.subscribe(type, slowly, group="g")
            until(lambda: len(seen) >= 3, 30)
            second.close()
            self.open().subscribe(type, lambda job: seen.append(job.data), group="g")
            until(lambda: len(seen) >= jobs, 30)
            self.assertEqual(seen, list(range(jobs)))

    def test_only_a_key_that_the_program_has_chosen_causes_the_warning(self) -> None:
        with self.assertLogs("evbus", logging.WARNING) as logs:
            for bus in self.open(redis_ping_interval="100ms"), self.open(redis_ping_interval="100ms"):
                bus.subscribe("job", print, group="default").wait(30)
                bus.subscribe("job", print, group="chosen", key="all").wait(30)
            until(lambda: sum("group chosen has a second member" in line for line in logs.output) == 2, 30)
        self.assertFalse([line for line in logs.output if "group default" in line])
