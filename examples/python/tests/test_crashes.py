"""An uncaught exception counts as a crash, although the exit hook closes the bus. Other ends count as nothing."""

import subprocess
import unittest

from support import WithRedis, run

OPEN = """
import code, evbus, sys
bus = evbus.Bus(sys.argv[1], key_prefix=sys.argv[2], close_timeout="30s", lease_ttl="1h", group_retry_delay="1ms")
"""

HARMLESS_ENDS = {
    "interrupt": "raise KeyboardInterrupt",
    "exit": "sys.exit(0)",
    "console": "code.InteractiveInterpreter().runsource('1 / 0')",
}


class Crashes(WithRedis):
    def run_program(self, program: str) -> str:
        """Returns its output."""
        return run(OPEN + program, self.redis.url, self.id() + ":", timeout=60).stdout

    def setUp(self) -> None:
        with self.bus() as bus:
            bus.publish("job")

    def counts_crash(self, kind: str, name: str) -> bool:
        """The next holder counts one if the name still has an owner."""
        command = ["redis-cli", "-s", self.redis.socket, "HKEYS", f"{self.id()}:{kind}:{{0}}:{name}"]
        fields = subprocess.run(command, capture_output=True, text=True).stdout.split()
        self.assertTrue(fields)
        return "owner" in fields

    def test_no_end_uses_an_attempt(self) -> None:
        take = """
jobs = bus.events("job", group="crew", from_="all")
bus.subscribe("evbus.stopping", lambda _: jobs.cancel())  # or closing would wait for the job
job = jobs.get(30)
print(job.attempt)
"""
        ends = [*HARMLESS_ENDS.values(), "job.requeue(); 1 / 0", "1 / 0", "job.ack()"]
        self.assertEqual([int(self.run_program(take + end)) for end in ends], [1] * len(ends))

    def test_an_exception_in_a_loop_counts_a_crash(self) -> None:
        for name, (kind, retries) in enumerate([("durable", ""), ("durable", "retries=3"), ("leader", "")]):
            loop = f"events = bus.events('job', {kind}='{name}', from_='all', {retries})\nfor event in events: 1 / 0"
            self.run_program(loop)
            self.assertTrue(self.counts_crash(kind, str(name)), loop)

    def test_other_ends_of_a_loop_count_no_crash(self) -> None:
        for name, end in {**HARMLESS_ENDS, "break": "pass"}.items():
            self.run_program(
                f"events = bus.events('job', durable='{name}', from_='all')\nfor _ in events: break\n{end}"
            )
            self.assertFalse(self.counts_crash("durable", name), name)


if __name__ == "__main__":
    unittest.main()
