"""When a bus asks for the library's handler of SIGTERM, and which endings then send the outbox."""

import signal
import unittest

import evbus
from support import Redis, WithRedis, run

OPEN = """
import asyncio, atexit, evbus, os, signal, sys, threading, time

def is_caught():
    with open("/proc/self/status") as status:
        (mask,) = [line.split()[1] for line in status if line.startswith("SigCgt")]
    return bool(int(mask, 16) >> signal.SIGTERM - 1 & 1)

def terminate_when(condition):
    def wait():
        while not condition():
            time.sleep(0.01)
        os.kill(os.getpid(), signal.SIGTERM)
    threading.Thread(target=wait, daemon=True).start()
"""


class Installation(WithRedis):
    def test_each_kind_of_publish_call_installs_the_handler_and_nothing_else_does(self) -> None:
        for call in (
            "bus.publish('n')",
            "asyncio.run(bus.apublish('n'))",
            "bus.publish_report('n')",
            "bus.request('n')",
        ):
            program = f"""
bus = evbus.Bus(sys.argv[1], close_timeout="1m")
bus.subscribe("other", print).wait(30)
print(is_caught())
{call}
print(is_caught())
"""
            with self.subTest(call):
                done = run(OPEN + program, self.redis.url, timeout=120)
                self.assertEqual(done.stdout, "False\nTrue\n", done.stderr)

    def test_a_forked_child_installs_it_at_its_own_first_publish_call(self) -> None:
        program = """
bus = evbus.Bus(sys.argv[1], close_timeout="1m")
bus.publish("n")
if os.fork():
    os.wait()
else:
    bus.wait(30)
    print(is_caught())
    bus.publish("n")
    print(is_caught())
"""
        done = run(OPEN + program, self.redis.url, timeout=120)
        self.assertEqual(done.stdout, "False\nTrue\n", done.stderr)

    def test_it_returns_after_the_handler_of_run(self) -> None:
        program = """
bus = evbus.Bus(sys.argv[1], close_timeout="1m")
@bus.on("stop")
async def stop(event):
    os.kill(os.getpid(), signal.SIGTERM)
bus.publish("stop")
bus.run()
print(is_caught())
"""
        done = run(OPEN + program, self.redis.url, timeout=120)
        self.assertEqual(done.stdout, "True\n", done.stderr)


class Endings(unittest.TestCase):
    def check(self, program: str) -> None:
        """A stopped thread cannot serve the bus, so a child process makes Redis reachable after the signal."""
        redis = Redis()
        self.addCleanup(redis.remove)
        opening = """
import subprocess
link = sys.argv[1] + ".late"
bus = evbus.Bus("unix://" + link, close_timeout="1m", reconnect_backoff_max="50ms")

def connect_soon():
    subprocess.Popen(["sh", "-c", 'sleep 0.3; ln -s "$0" "$1"', sys.argv[1], link])
    return True
"""
        done = run(OPEN + opening + program, redis.socket, timeout=120)
        self.assertEqual(done.returncode, -signal.SIGTERM, done.stderr)
        with evbus.Bus(redis.url) as bus:
            self.assertEqual(len(bus.history("row").result(30)), 1, done.stderr)

    # The endless handler keeps closing from finishing before the signal.
    CLOSING = """
has_polled, close = threading.Event(), evbus.lib.evbus_close
def poll(*arguments):
    try:
        close(*arguments)
    finally:
        has_polled.set()
evbus.lib.evbus_close = poll
bus.subscribe("row", lambda event: threading.Event().wait(), scope="local")
bus.publish("row")
terminate_when(lambda: has_polled.is_set() and connect_soon())
"""

    def test_while_the_bus_closes(self) -> None:
        self.check(self.CLOSING + "bus.close()")

    def test_in_the_exit_hook(self) -> None:
        self.check(self.CLOSING)

    def test_when_a_server_restores_the_default_action_and_raises_the_signal_again(self) -> None:
        self.check(
            """
class Server:
    def stop(self, *_):
        pass
original = signal.signal(signal.SIGTERM, Server().stop)
bus.publish("row")
connect_soon()
signal.signal(signal.SIGTERM, original)
signal.raise_signal(signal.SIGTERM)
"""
        )


if __name__ == "__main__":
    unittest.main()
