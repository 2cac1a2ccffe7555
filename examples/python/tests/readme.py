"""Runs the README's own lines. It needs Django and FastAPI."""

import json
import re
import subprocess
import unittest
from concurrent.futures import ThreadPoolExecutor

import evbus
from support import ROOT, WithRedis, run

BLOCKS = re.findall(r"```python\n(.*?)```", (ROOT / "examples/python/README.md").read_text(), re.S)

# Gives the program's bus a job that outlasts closing, and stops the program once that job runs.
SLOW_JOB = """
import asyncio, evbus, logging, os, signal, sys, threading
url, prefix, handler, stop = sys.argv[1:]
os.environ.update(EVBUS_REDIS_URL=url, EVBUS_KEY_PREFIX=prefix, EVBUS_CLOSE_TIMEOUT="300ms")
os.environ.update(EVBUS_REDIS_PING_TIMEOUT="30s", DJANGO_SETTINGS_MODULE="__main__")
evbus._closing.GRACE = 5
started, timed_out = threading.Event(), threading.Event()
logging.getLogger().addFilter(lambda record: timed_out.set() or True)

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
    async with lifespan(app):
        await asyncio.to_thread(started.wait, 30)
asyncio.run(main())
os._exit(0)
"""


def block(text: str) -> str:
    (found,) = [block for block in BLOCKS if text in block]
    return found


class Readme(WithRedis):
    def test_a_job_that_outlasts_closing_is_acknowledged_or_returned(self) -> None:
        first, worker, django = BLOCKS[0], block("async def bill"), block("django.setup")
        fastapi = block("def lifespan") + RUN_LIFESPAN
        cases = [
            (first, "late_function", "end"),
            (first, "endless_function", "end"),
            (worker, "late_function", "signal"),
            (worker, "endless_coroutine", "signal"),
            (django, "late_function", "signal"),
            (django, "endless_function", "signal"),
            (fastapi, "late_function", "end"),
            (fastapi, "endless_coroutine", "end"),
        ]

        def run_case(number: int) -> "subprocess.CompletedProcess[str]":
            program, handler, stop = cases[number]
            return run(SLOW_JOB + program, self.redis.url, f"{number}:", handler, stop, timeout=120)

        with ThreadPoolExecutor(len(cases)) as pool:
            results = list(pool.map(run_case, range(len(cases))))

        for number, ((_, handler, _), done) in enumerate(zip(cases, results)):
            with self.subTest(handler, number=number), evbus.Bus(self.redis.url, key_prefix=f"{number}:") as bus:
                self.assertEqual(done.returncode, 0, done.stderr)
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

    def test_a_stream_continues_after_a_heartbeat(self) -> None:
        client = """
async def main():
    async with lifespan(app):
        stream = (await watch()).body_iterator
        print(await anext(stream), end="")
        bus.publish("order.placed", "tea")
        while "heartbeat" in (line := await anext(stream)):
            pass
        print(line, end="")
        await stream.aclose()
asyncio.run(main())
"""
        route = block("StreamingResponse").replace(", 15)", ", 0.01)")
        self.assertEqual(self.output(block("def lifespan") + route + client), ': heartbeat\n\ndata: "tea"\n\n')


if __name__ == "__main__":
    unittest.main()
