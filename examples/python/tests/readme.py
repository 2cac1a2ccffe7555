"""Runs the programs of the README and the reference. It needs Django and FastAPI."""

import json
import re
import signal
import subprocess
import sys
import unittest
from concurrent.futures import ThreadPoolExecutor
from threading import Event
from typing import Any

import evbus
from support import ROOT, WithRedis, environment, run, until

PAGES = "".join((ROOT / "examples/python" / page).read_text() for page in ("README.md", "REFERENCE.md"))
BLOCKS = re.findall(r"```python\n(.*?)```", PAGES, re.S)

# Gives the program's bus a job that outlasts closing, and stops the program once that job runs.
SLOW_JOB = """
import asyncio, evbus, logging, os, signal, sys, threading
url, prefix, handler, stop = sys.argv[1:]
os.environ.update(EVBUS_REDIS_URL=url, EVBUS_KEY_PREFIX=prefix)
os.environ.update(EVBUS_REDIS_PING_TIMEOUT="30s", DJANGO_SETTINGS_MODULE="__main__")
evbus._closing.GRACE = 5
started, timed_out = threading.Event(), threading.Event()

def notice_timeout(record):
    if "still closing" in record.getMessage():
        timed_out.set()
    return True

logging.getLogger().addFilter(notice_timeout)
logging.getLogger("evbus").addFilter(notice_timeout)
sys.excepthook = lambda kind, error, traceback: logging.error("uncaught: %s", error)

def start():
    started.set()
    if stop == "signal":
        os.kill(os.getpid(), signal.SIGTERM)

def late_function(job):
    start()
    timed_out.wait()
    print("finished", flush=True)

def endless_function(job):
    start()
    threading.Event().wait()

async def endless_coroutine(job):
    start()
    await asyncio.Event().wait()

class Bus(evbus.Bus):
    def __init__(self, **settings):
        super().__init__(**{**settings, "close_timeout": "300ms"})

    def add_job(self):
        self.subscribe("slow", globals()[handler], group="crew").wait(30)
        self.publish("slow")
        return self

    def __enter__(self):
        super().__enter__().add_job()
        started.wait(30)
        return self

    async def __aenter__(self):
        return (await super().__aenter__()).add_job()

evbus.Bus = Bus
"""

# Like uvicorn after SIGTERM, it skips the exit hooks.
RUN_LIFESPAN = """
async def main():
    async with bus.lifespan(app):
        await asyncio.to_thread(started.wait, 30)
asyncio.run(main())
os._exit(0)
"""

# Closes the bus while four jobs run, of which one then fails.
FOUR_JOBS = """
import asyncio, evbus, sys, threading, time
from concurrent.futures import ThreadPoolExecutor
bus = evbus.Bus(sys.argv[1], key_prefix=sys.argv[2], redis_ping_timeout="30s", close_timeout="60s")
with bus.events("video.uploaded", group="converters") as creator:
    creator.wait(30)
for id in ("a", "b", "c", "bad"):
    bus.publish(evbus.Event("video.uploaded", id=id))
all_running = threading.Barrier(4, threading.Thread(target=bus.close).start)

def convert_during_closing(job):
    all_running.wait(30)
    while not bus.handle.closing:
        time.sleep(0.01)
    assert job.id != "bad"
"""

# Clients leave while events are being sent to them. It ends when their subscriptions have ended.
LEAVING_CLIENTS = """
import asyncio, gc, os, sys, uvicorn

def subscriptions():
    return evbus.lib.evbus_stat(bus.handle, b"subscriptions")

async def until(condition):
    while not condition():
        await asyncio.sleep(0.01)

async def main():
    server = uvicorn.Server(uvicorn.Config(app, uds=sys.argv[1], log_level="error"))
    serving = asyncio.create_task(server.serve())
    await until(lambda: server.started or serving.done())
    before = subscriptions()
    clients = [await asyncio.open_unix_connection(sys.argv[1]) for _ in range(10)]
    for _, writer in clients:
        writer.write(b"GET /orders HTTP/1.1\\r\\nHost: shop\\r\\n\\r\\n")
    await until(lambda: subscriptions() == before + 10)

    gc.disable()
    for number in range(300):
        bus.publish("order.paid", number)
    for reader, writer in clients:
        await reader.readuntil(b"data: ")
        writer.close()
    await until(lambda: subscriptions() == before)
    os._exit(0)
asyncio.run(main())
"""


def block(text: str) -> str:
    (found,) = [block for block in BLOCKS if text in block]
    return found


class Readme(WithRedis):
    def test_a_job_that_outlasts_closing_is_acknowledged_or_returned(self) -> None:
        first, worker, django = BLOCKS[0], block("billed"), block("django.setup")
        fastapi = block("bus.lifespan") + RUN_LIFESPAN
        cases = [
            (first, "late_function", "end"),
            (first, "endless_function", "end"),
            (worker, "late_function", "signal"),
            (worker, "endless_coroutine", "signal"),
            (django, "late_function", "signal"),
            (django, "endless_function", "signal"),
            (fastapi, "late_function", "end"),
            (fastapi, "endless_function", "end"),
            (fastapi, "endless_coroutine", "end"),
        ]

        def run_case(number: int) -> "subprocess.CompletedProcess[str]":
            program, handler, stop = cases[number]
            return run(SLOW_JOB + program, self.redis.url, f"{number}:", handler, stop, timeout=120)

        with ThreadPoolExecutor(len(cases)) as pool:
            results = list(pool.map(run_case, range(len(cases))))

        for number, ((program, handler, _), done) in enumerate(zip(cases, results)):
            with self.subTest(handler, number=number), evbus.Bus(self.redis.url, key_prefix=f"{number}:") as bus:
                self.assertEqual(done.returncode, 1 if program == first else 0, done.stderr)
                self.assertNotIn("Traceback", done.stderr)
                self.assertRegex(done.stderr, "still closing after|closing has cancelled")

                bus.wait(30)
                if handler == "late_function":
                    self.assertIn("finished", done.stdout)
                    self.assertEqual(bus.jobs("slow").result(30)["jobs"], [])
                else:
                    with bus.events("slow", group="crew") as jobs:
                        job = jobs.get(30)  # a takeover needs 60 seconds
                        job.ack()
                    self.assertEqual(job.attempt, 1)

    def test_the_worker_finishes_the_job_of_the_producer_after_a_signal(self) -> None:
        for stop in (signal.SIGTERM, signal.SIGINT):
            with self.subTest(stop.name), evbus.Bus(self.redis.url, key_prefix=f"{stop.name}:") as bus:
                variables = {**environment(), "EVBUS_REDIS_URL": self.redis.url, "EVBUS_KEY_PREFIX": f"{stop.name}:"}
                program = "import os\n" + block("billed").replace("await", f"os.kill(os.getpid(), {stop:d}); await")
                worker = subprocess.Popen([sys.executable, "-c", program], env=variables, stdout=subprocess.PIPE)
                self.addCleanup(worker.kill)
                bus.wait(30)
                until(lambda: bus.groups().result(30), 60)

                subprocess.run([sys.executable, "-c", block("until Redis has")], env=variables, check=True, timeout=60)
                self.assertEqual((worker.communicate(timeout=60)[0], worker.returncode), (b"billed 7\n", 0))
                self.assertEqual(bus.jobs("order.paid").result(30)["jobs"], [])

    def test_the_producer_fails_if_redis_refuses_the_job(self) -> None:
        user = "acl setuser shop on >secret ~* +@all resetchannels &evbus:inbox:*"
        subprocess.run(["redis-cli", "-s", self.redis.socket, *user.split()], check=True, capture_output=True)
        login = {"EVBUS_REDIS_URL": self.redis.url, "EVBUS_REDIS_USERNAME": "shop", "EVBUS_REDIS_PASSWORD": "secret"}

        done = run(f"import os\nos.environ.update({login})\n" + block("until Redis has").replace("(10)", "(30)"))
        self.assertEqual(done.returncode, 1)
        self.assertIn("EDENIED", done.stderr)

    def test_the_producer_fails_without_an_address(self) -> None:
        done = run(block("until Redis has"))
        self.assertEqual(done.returncode, 1)
        self.assertIn("EAWAY", done.stderr)

    def test_the_pools_run_jobs_together_and_acknowledge_only_finished_ones(self) -> None:
        pool = """
async def convert(job):
    await asyncio.to_thread(convert_during_closing, job)
asyncio.run(run_pool())
"""
        executor = "convert = convert_during_closing\nfeed_executor()"
        for name, start in (("run_pool", pool), ("feed_executor", executor)):
            with self.subTest(name), evbus.Bus(self.redis.url, key_prefix=name) as bus:
                done = run(FOUR_JOBS + block(f"def {name}") + start, self.redis.url, name, timeout=120)
                self.assertEqual(done.returncode, 0, done.stderr)
                self.assertNotIn("several tasks", done.stderr)

                bus.wait(30)
                self.assertEqual([job["id"] for job in bus.jobs("video.uploaded").result(30)["jobs"]], ["bad"])

    def test_a_claim_excludes_the_other_tasks_of_one_bus(self) -> None:
        setup = f"import asyncio, evbus\nbus = evbus.Bus('{self.redis.url}', redis_ping_timeout='30s')\n"
        rounds = """
decided = set()
async def work():
    print("won")
    decided.add(asyncio.current_task())
    while len(decided) < 20:  # after a release, a late call may win
        await asyncio.sleep(0.001)
async def compete():
    await run_exclusively("report", work)
    decided.add(asyncio.current_task())
async def main():
    bus.wait(30)
    for _ in range(2):
        decided.clear()
        await asyncio.gather(*(compete() for _ in range(20)))
    await bus.aclose(30)
asyncio.run(main())
"""
        self.assertEqual(self.output(setup + block("def run_exclusively") + rounds), "won\nwon\n")

    def test_the_middleware_leaves_no_departed_client_subscribed(self) -> None:
        program = block("bus.lifespan") + block("StreamingResponse") + block("x-request-id")
        done = run(program + LEAVING_CLIENTS, self.redis.folder.name + "/http", timeout=60)
        self.assertEqual(done.returncode, 0, done.stderr)

    def output(self, program: str) -> str:
        done = run(program, timeout=120)
        self.assertEqual((done.returncode, done.stderr), (0, ""))
        return done.stdout

    def test_one_pattern_keeps_the_order(self) -> None:
        rounds = """
for user in range(100):
    for type in ("user.joined", "user.left", "user.joined")[: 2 + user % 2]:
        bus.publish(type, user)
bus.close(30)
print(sorted(online))
"""
        online = self.output("import evbus\nbus = evbus.Bus()\n" + block("online = set()") + rounds)
        self.assertEqual(json.loads(online), list(range(1, 100, 2)))

    def test_the_keyed_handler_passes_on_the_correlation_id(self) -> None:
        setup = f"import asyncio, os, evbus\nos.environ['EVBUS_REDIS_URL'] = '{self.redis.url}'\n"
        setup += "os.environ.update(EVBUS_REDIS_PING_TIMEOUT='30s', EVBUS_CLOSE_TIMEOUT='30s')\n"
        client = """
async def main():
    async with bus:
        with bus.events("invoice.sent") as invoices, evbus.correlation("r1"):
            bus.wait(30)
            place({"customer": "ann"})
            invoice = await invoices.aget(30)
            print(invoice.data["customer"], invoice.correlation)
asyncio.run(main())
"""
        self.assertEqual(self.output(setup + block("attr:customer") + client), "ann r1\n")

    def test_a_paused_loop_keeps_its_event(self) -> None:
        paused = Event()
        program: dict[str, Any] = {"paused": paused, "book": lambda event: paused.set()}
        exec(block("def book_payments"), program)

        bus = self.open(close_timeout="30s", redis_ping_timeout="30s", lease_ttl="60s")
        with bus.events("payment", durable="ledger", retries=3) as payments:
            payments.wait(30)
            bus.publish("payment", 1)
            bus.publish("payment", 2)
            program["book_payments"](payments)
            kept = payments.get(30)
            kept.ack()
        self.assertEqual((kept.data, kept.attempt), (2, 1))

    def test_a_stream_continues_after_a_heartbeat(self) -> None:
        client = """
import asyncio
async def main():
    async with bus.lifespan(app):
        stream = (await watch()).body_iterator
        print(await stream.__anext__(), end="")
        bus.publish("order.placed", "tea")
        while "heartbeat" in (line := await stream.__anext__()):
            pass
        print(line, end="")
        await stream.aclose()
asyncio.run(main())
"""
        route = block("StreamingResponse").replace("(15)", "(0.01)")
        self.assertEqual(self.output(block("bus.lifespan") + route + client), ': heartbeat\n\ndata: "tea"\n\n')

    def test_the_route_keeps_the_exception_of_a_responder_from_the_client(self) -> None:
        client = """
import asyncio
async def main():
    async with bus.lifespan(app):
        try:
            await order("unknown")
        except HTTPException as response:
            print(response.status_code, response.detail)
asyncio.run(main())
"""
        done = run(block("bus.lifespan") + client, timeout=120)
        self.assertEqual(done.stdout, "502 the price is unavailable\n", done.stderr)
        self.assertRegex(done.stderr, "no price: .*unknown")


if __name__ == "__main__":
    unittest.main()
