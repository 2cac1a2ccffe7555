"""How programs end: none hangs, none crashes, and what was published is handled."""

import re
import signal
import subprocess
import sys
import time
import unittest
from concurrent.futures import ThreadPoolExecutor
from typing import Optional

import evbus
from support import WithRedis, environment, run

OPEN = "import asyncio, evbus, os, signal, sys, threading, time\nbus = evbus.Bus(sys.argv[1], close_timeout='1s')\n"


class Exit(WithRedis):
    def check(
        self, program: str, output: str = "", status: int = 0, url: Optional[str] = None, errors: str = ""
    ) -> None:
        done = run(OPEN + program, self.redis.url if url is None else url)
        self.assertEqual((done.returncode, done.stdout), (status, output), done.stderr)
        self.assertIn(errors, done.stderr)
        for word in ("Fatal", "Exception ignored", "Segmentation"):
            self.assertNotIn(word, done.stderr)

    def test_a_forgotten_bus_is_closed_when_its_events_are_handled(self) -> None:
        self.check(
            """
bus.subscribe("n", lambda event: (time.sleep(0.01), print(event.data, end=" ")))
for n in range(20):
    bus.publish("n", n)
""",
            " ".join(map(str, range(20))) + " ",
        )

    def test_an_error_in_the_program(self) -> None:
        self.check("bus.publish('n')\nraise ValueError('x')", status=1, errors="ValueError")

    def test_a_handler_that_does_not_end(self) -> None:
        self.check("bus.subscribe('n', lambda event: time.sleep(60))\nbus.publish('n')\ntime.sleep(0.1)")

    def test_a_redis_that_is_away(self) -> None:
        self.check("bus.publish('n')", url="unix:///nonexistent", errors="at exit")

    def test_os_exit_sends_the_outbox(self) -> None:
        program = """
bus = evbus.Bus(sys.argv[1], close_timeout="30s")
for opener in (lambda: bus), lambda: evbus.Bus(sys.argv[1], close_timeout="30s"):
    if not os.fork():
        opener().publish("rq.done")
        os._exit(3)
    print(os.waitstatus_to_exitcode(os.wait()[1]))
print(len(bus.history(type="rq.done").result(30)))
"""
        self.check(program, "3\n3\n2\n")

    def test_os_exit_acknowledges_nothing(self) -> None:
        program = """
bus = evbus.Bus(sys.argv[1], close_timeout="30s")
jobs = bus.events("rq.job", group="rq")
bus.wait(30)
bus.publish("rq.job")
for job in jobs:
    bus.publish("rq.result")
    os._exit(0)
"""
        self.check(program)
        with evbus.Bus(self.redis.url) as bus:
            self.assertEqual(len(bus.history(type="rq.result").result(30)), 1)
            self.assertEqual([group["in_hand"] for group in bus.groups("rq.job").result(30)], [1])

    def test_sigterm_sends_the_outbox(self) -> None:
        program = """
bus = evbus.Bus(sys.argv[1], close_timeout="1m", batch_interval="1h")
bus.publish("term", 1, flags=evbus.Flag.BATCH)
print(signal.getsignal(signal.SIGTERM) == signal.SIG_DFL, flush=True)
os.kill(os.getpid(), signal.SIGTERM)
time.sleep(60)
"""
        self.check(program, "True\n", status=-signal.SIGTERM)
        with evbus.Bus(self.redis.url) as bus:
            self.assertEqual(len(bus.history(type="term.batch").result(30)), 1)

    def test_sigterm_reports_what_it_cannot_send(self) -> None:
        program = "bus.publish('n')\nos.kill(os.getpid(), signal.SIGTERM)\ntime.sleep(60)"
        self.check(program, status=-signal.SIGTERM, url="unix:///nonexistent", errors="1 event was unconfirmed")

    def test_os_exit_can_be_pickled(self) -> None:
        self.check("import pickle\nprint(pickle.loads(pickle.dumps(os._exit)) is os._exit)", "True\n")

    def test_os_exit_gives_up_in_an_outage(self) -> None:
        self.check("bus.publish('n')\nos._exit(4)", status=4, url="unix:///nonexistent", errors="1 event still waits")

    def test_os_exit_does_not_wait_for_the_parents_bus(self) -> None:
        program = """
bus = evbus.Bus(sys.argv[1], close_timeout="1h")
bus.publish("n")
if not os.fork():
    os._exit(3)
print(os.waitstatus_to_exitcode(os.wait()[1]), flush=True)
os.kill(os.getpid(), signal.SIGKILL)
"""
        self.check(program, "3\n", status=-signal.SIGKILL, url="unix:///nonexistent")

    def test_closing_raises_for_lost_events_and_the_exit_hook_logs_them(self) -> None:
        program = """
buses = [evbus.Bus(sys.argv[1], outbox_age="1ms", close_timeout="30s") for _ in range(2)]
for one in buses:
    one.publish("n")
try:
    buses[0].close()
except evbus.Error as problem:
    print(problem.code.name)
buses[0].close()
"""
        self.check(program, "EFULL\n", url="unix:///nonexistent", errors="at exit: 1 event was dropped")

    def test_an_outage_does_not_double_the_close_timeout(self) -> None:
        program = """
other = evbus.Bus("unix:///nonexistent", close_timeout="1500ms")
other.publish("n")
bus.close()
other.close()
"""
        done = run(OPEN + program, "")
        waits = [int(ms) for ms in re.findall(r"still closing after (\d+) ms", done.stderr)]
        self.assertEqual(waits[0], 1500, done.stderr)
        self.assertLessEqual(waits[-1], 1000, done.stderr)

    def test_a_thread_that_goes_on_publishing(self) -> None:
        for url in ("", "unix:///nonexistent"):
            self.check(
                """
def publish():
    while True:
        try:
            bus.publish("n", 1)
        except evbus.Error:
            pass
bus.subscribe("n", lambda event: None)
threading.Thread(target=publish, daemon=True).start()
time.sleep(0.1)
""",
                url=url,
            )

    def test_answers_that_are_on_their_way(self) -> None:
        self.check(
            """
bus.subscribe("silent", lambda event: None)
answer = bus.request("silent", timeout=60)
answer.add_done_callback(lambda answer: print(answer.exception()))
""",
            "the bus was closed before a reply came (ECLOSED)\n",
        )

    def test_an_event_loop_that_ends_before_the_bus(self) -> None:
        self.check(
            """
async def main():
    @bus.on("n")
    async def handle(event):
        await asyncio.sleep(60)
    bus.publish("n")
    await asyncio.sleep(0.1)
    asyncio.create_task(bus.events("m").__aiter__().__anext__())
    await asyncio.sleep(0.1)
    print("end")
asyncio.run(main())
""",
            "end\n",
        )

    def test_a_bus_works_in_a_forked_child(self) -> None:
        self.check(
            """
events = bus.events("n")
bus.subscribe("who", lambda event: event.reply(os.getpid()), scope="local")
bus.wait(5)
child = os.fork()
if not child:
    print(bus.request("who").exception(5).code.name)
    bus.resubscribe()
    print(bus.request("who").result(5).data == os.getpid())
    bus.publish("n", "from the child")
    sys.exit()
print(os.waitpid(child, 0)[1], events.get(5).data)
""",
            "ENORESPONDER\nTrue\n0 from the child\n",
        )

    def test_a_dropped_bus_sends_its_events(self) -> None:
        self.check("evbus.Bus(sys.argv[1]).publish('dropped')")
        with evbus.Bus(self.redis.url) as bus:
            bus.wait(5)
            self.assertEqual(len(bus.history("dropped").result(5)), 1)

    def test_a_child_of_multiprocessing_closes_its_buses_after_its_threads(self) -> None:
        self.check(
            """
import multiprocessing
def late():
    threading.main_thread().join()
    bus.publish("n", 2)
def child():
    bus.publish("n", 1)
    threading.Thread(target=late).start()
events = bus.events("n")
bus.wait(5)
multiprocessing.get_context("fork").Process(target=child).start()
print(events.get(10).data, events.get(10).data)
""",
            "1 2\n",
        )

    def test_run_closes_gracefully_on_sigterm(self) -> None:
        self.check(
            """
@bus.on("n")
async def first(event):
    os.kill(os.getpid(), signal.SIGTERM)
    await stopping.wait()
    bus.publish("m")
@bus.on("evbus.stopping")
async def stop(event):
    stopping.set()
bus.subscribe("m", lambda event: print("handled"))
async def main():
    global stopping
    stopping = asyncio.Event()
    bus.publish("n")
    await bus.serve()
asyncio.run(main())
""",
            "handled\n",
        )

    def test_a_child_forked_during_run_can_be_terminated(self) -> None:
        self.check(
            """
import multiprocessing
@bus.on("n")
async def handle(event):
    context = multiprocessing.get_context("fork")
    started = context.Event()
    child = context.Process(target=lambda: (started.set(), time.sleep(5)))
    child.start()
    started.wait(10)
    child.terminate()
    child.join()
    print(child.exitcode)
    await bus.aclose()
bus.publish("n")
bus.run()
""",
            "-15\n",
        )

    def test_a_child_forked_during_run_has_the_original_signal_handlers(self) -> None:
        self.check(
            """
def blocked():
    return signal.pthread_sigmask(signal.SIG_BLOCK, [])
@bus.on("n")
async def handle(event):
    if not os.fork():
        print([signal.getsignal(number) for number in original] == list(original.values()), blocked(), flush=True)
        os._exit(0)
    print(os.wait()[1], blocked())
    os.kill(os.getpid(), signal.SIGTERM)
original = {signal.SIGINT: signal.default_int_handler, signal.SIGTERM: signal.SIG_DFL}
signal.signal(signal.SIGINT, signal.default_int_handler)
bus.publish("n")
bus.run()
""",
            "True set()\n0 set()\n",
        )

    def test_a_durable_backlog_is_left_to_the_next_process(self) -> None:
        worker = """
started = threading.Event()
@bus.on(type, durable=type, from_="all")
{prefix} handle(event):
    started.set()
    print(event.data, end=" ")
    {sleep}(0.15)
    print("done")
async def main():
    async with bus:
        await asyncio.to_thread(started.wait, 10)
{end}
"""
        cases = [
            {"prefix": "def", "sleep": "time.sleep", "end": "started.wait(10)"},
            {"prefix": "def", "sleep": "time.sleep", "end": "asyncio.run(main())"},
            {"prefix": "async def", "sleep": "await asyncio.sleep", "end": "asyncio.run(main())"},
        ]

        def check(number: int) -> None:
            type = f"backlog{number}"
            for data in range(100):
                bus.publish(type, data)
            bus.flush(10)
            done = run(f"{OPEN}type = {type!r}{worker.format(**cases[number])}", self.redis.url)
            self.assertEqual(done.returncode, 0, done.stderr)
            self.assertTrue(done.stdout.endswith("done\n"), done.stdout)
            with bus.events(type, durable=type) as events:
                self.assertEqual(events.get(10).data, done.stdout.count("done"))

        with evbus.Bus(self.redis.url) as bus, ThreadPoolExecutor(len(cases)) as pool:
            list(pool.map(check, range(len(cases))))

    def test_multiprocessing(self) -> None:
        for method in ("fork", "spawn"):
            self.check(
                f"""
import multiprocessing, operator
if __name__ == "__main__":
    bus.subscribe("n", lambda event: None)
    with multiprocessing.get_context("{method}").Pool(2) as pool:
        print(pool.map(operator.neg, [1, 2, 3]))
""",
                "[-1, -2, -3]\n",
            )

    def test_a_bus_that_is_dropped_while_the_log_is_locked(self) -> None:
        self.check(
            """
import logging
class Log(logging.Handler):
    def emit(self, record):  # its caller has locked it, and the bus's thread logs that there is no Redis
        if record.getMessage() == "drop":
            evbus.Bus("unix:///nonexistent", close_timeout="100ms").publish("n")
logging.getLogger().addHandler(Log())
logging.warning("drop")
print("end")
""",
            "end\n",
        )

    def test_many_buses_that_are_dropped(self) -> None:
        self.check(
            """
def count():
    return len(os.listdir("/proc/self/fd")), len(os.listdir("/proc/self/task"))
bus.wait(5)
before = count()
for n in range(50):
    one = evbus.Bus(sys.argv[1])
    events = one.events("n")
    one.publish("n")
    events.get(5)
del one, events
time.sleep(0.5)
print(count() == before)
""",
            "True\n",
        )


class Interrupt(WithRedis):
    """Ctrl-C is heard wherever the main thread waits."""

    def check(self, waiting: str) -> None:
        program = OPEN + f"signal.signal(signal.SIGINT, signal.default_int_handler)\nprint(flush=True)\n{waiting}"
        command = [sys.executable, "-c", program, self.redis.url]
        pipe = subprocess.PIPE
        with subprocess.Popen(command, env=environment(), stdout=pipe, stderr=pipe, text=True) as child:
            assert child.stdout
            child.stdout.readline()
            time.sleep(0.3)
            child.send_signal(signal.SIGINT)
            try:
                errors = child.communicate(timeout=8)[1]
            finally:
                child.kill()
        self.assertEqual(child.returncode, -signal.SIGINT, errors)
        self.assertIn("KeyboardInterrupt", errors)

    def test_in_all_that_waits(self) -> None:
        silent = "bus.subscribe('silent', lambda event: None)\n"
        full = "bus = evbus.Bus('', publish_wait='10m', close_timeout='1ms')\nheld = bus.events('n', size=1)\n"
        for waiting in (
            "bus.events('n').get()",
            "for event in bus.events('n'): pass",
            silent + "bus.request('silent', timeout=60).result()",
            silent + "with bus: time.sleep(60)",
            "evbus.Bus('unix:///nonexistent').wait()",
            full + "while True: bus.publish('n')",
            full + "while True: bus.publish_report('n', flags=evbus.Flag.LOCAL_ONLY)",
        ):
            with self.subTest(waiting):
                self.check(waiting)

    def test_in_a_handler_on_the_main_thread(self) -> None:
        self.check("bus.subscribe('n', lambda event: time.sleep(60), deliver='inline')\nbus.publish('n')")


if __name__ == "__main__":
    unittest.main()
