"""After the exit hook, no thread of its buses calls Python, and nothing waits for one. Later hooks still work."""

import unittest

import evbus
from support import WithRedis, run

# The program's later() runs after the package's hook.
OPEN = """
import asyncio, atexit, ctypes, logging, os, signal, sys, threading, time
signal.signal(signal.SIGINT, signal.default_int_handler)
atexit.register(lambda: later())
import evbus
url, UNREACHABLE = sys.argv[1], "unix:///nonexistent"

def later():
    pass

def interrupt_the_hook():
    def interrupt(*_):
        evbus._closing._wait_for_dropped = wait_for_dropped
        signal.raise_signal(signal.SIGINT)
    wait_for_dropped = evbus._closing._wait_for_dropped
    evbus._closing._wait_at_exit = evbus._closing._wait_for_dropped = interrupt

def until_threads_end():
    while len(os.listdir("/proc/self/task")) > 1:
        time.sleep(0.01)
    print("no threads")
"""


class ExitHook(WithRedis):
    def check(self, program: str, output: str, errors: str = ".*") -> None:
        done = run(OPEN + program, self.redis.url, timeout=120)
        self.assertEqual((done.returncode, done.stdout), (0, output), done.stderr)
        self.assertRegex(done.stderr, errors)

    def test_it_waits_for_the_last_answers_and_then_ends_the_log(self) -> None:
        self.check(
            """
evbus._closing.GRACE = 60
bus = evbus.Bus("", close_timeout="60s")
bus.close()
def block(answer):  # the library then warns of a blocked loop
    time.sleep(1.2)
    print("answered")
evbus._answer.ask(block, evbus._lib.api.evbus_close_async, bus.handle, -1)
def later():
    print("later")
    logging.getLogger("evbus").addFilter(lambda record: print(record.getMessage()))
    evbus._closing.ask = None  # closing again must not ask for an answer
    bus.close()
    time.sleep(0.2)
    print(bus.mode())
""",
            "answered\nlater\nclosed\n",
        )

    def test_ctrl_c_frees_the_buses_and_logs_their_losses(self) -> None:
        self.check(
            """
bus = evbus.Bus(UNREACHABLE, close_timeout="10m")
dropped = evbus.Bus(UNREACHABLE, close_timeout="10m")
for one, count in ((bus, 437), (dropped, 219)):
    for n in range(count):
        one.publish("n")
del one, dropped
interrupt_the_hook()
evbus._closing.FREE_TIMEOUT = 60
later = until_threads_end
""",
            "no threads\n",
            r"(?s)(?=.*\b437 events)(?=.*\b219 events)",
        )

    def test_a_second_ctrl_c_does_not_skip_a_bus(self) -> None:
        self.check(
            """
buses = [evbus.Bus(UNREACHABLE, close_timeout="10m") for _ in range(2)]
interrupt_the_hook()
free = evbus._closing.free
evbus._closing.free = lambda bus: (signal.raise_signal(signal.SIGINT), free(bus))
later = until_threads_end
""",
            "no threads\n",
        )

    def test_a_handler_that_outlasts_it_is_the_last_call(self) -> None:
        self.check(
            """
started, proceed, returned = threading.Event(), threading.Event(), threading.Event()
def handle(event):
    print(event.data)
    started.set()
    proceed.wait()
    returned.set()
bus = evbus.Bus(UNREACHABLE, close_timeout="100ms")
subscription = bus.subscribe("n", handle, deliver="loop")
bus.publish("n", 1)
bus.publish("n", 2)
started.wait()
def later():
    proceed.set()
    returned.wait()
    time.sleep(0.3)
    subscription.cancel()
    bus.close()
    asyncio.run(bus.aclose())
    print(bus.stats()["acked"])
""",
            "1\n0\n",
            r"unconfirmed events \(2\)",
        )

    def test_it_does_not_wait_for_a_callback_that_never_returns(self) -> None:
        self.check(
            """
bus = evbus.Bus("", close_timeout="2s")
bus.subscribe("silent", lambda event: None)
bus.request("silent", timeout=600).add_done_callback(lambda answer: threading.Event().wait())
later = lambda: print("later")
""",
            "later\n",
        )

    def test_a_bus_that_a_later_hook_leaves_open_is_closed(self) -> None:
        self.check(
            """
def later():
    global bus
    bus = evbus.Bus(UNREACHABLE, close_timeout="10m")  # longer than the test waits
    bus.publish("n")
""",
            "",
            "1 event was dropped unsent",
        )

    def test_an_exit_hook_can_import_the_package(self) -> None:
        program = """
import atexit, sys
@atexit.register
def report():
    global bus
    import evbus
    evbus._closing.GRACE = 60
    bus = evbus.Bus(sys.argv[1], close_timeout="60s")
    for n in range(1000):
        bus.publish("imported")
"""
        done = run(program, self.redis.url, timeout=120)
        self.assertEqual(done.returncode, 0, done.stderr)
        with evbus.Bus(self.redis.url) as bus:
            self.assertEqual(len(bus.history("imported", limit=2000).result(60)), 1000)

    def test_clearing_the_hooks_closes_no_bus(self) -> None:
        self.check("bus = evbus.Bus('')\natexit._clear()\nprint(bus.mode())", "local-only\n")


class BusyInterpreter(unittest.TestCase):
    def test_closing_waits_for_a_backlog_while_another_thread_holds_the_gil(self) -> None:
        program = """
import ctypes, threading, time, evbus
hold_gil = ctypes.PyDLL(None).usleep
stopping, seen = threading.Event(), []
def handle(event):
    stopping.wait()
    seen.append(event.data)
def other_work():
    while not bus.handle.closing:
        time.sleep(0.01)
    stopping.set()
    for _ in range(12):
        hold_gil(650_000)
        time.sleep(0.001)
with evbus.Bus("", close_timeout="100s") as bus:
    bus.subscribe("row", handle, size=5000)
    for number in range(2000):
        bus.publish("row", number)
    threading.Thread(target=other_work, daemon=True).start()
print(len(seen))
"""
        done = run(program, timeout=120)
        self.assertEqual(done.stdout, "2000\n", done.stderr)


if __name__ == "__main__":
    unittest.main()
