"""The garbage collector runs the finalizers of a cycle in any order, and none may use a freed handle."""

import os
from unittest import mock

from support import WithRedis, run

OVERWRITE_FREED_MEMORY = {"GLIBC_TUNABLES": "glibc.malloc.tcache_count=0", "MALLOC_PERTURB_": "165"}

SETUP = """
import asyncio, contextlib, copy, gc, itertools, logging, random, sys, time, evbus
from evbus._lib import BusHandle
logging.disable()
gc.disable()
numbers = itertools.count()

def open_bus():
    return evbus.Bus(sys.argv[1], key_prefix=f"{sys.argv[2]}{next(numbers)}:", close_timeout="50ms")

def attempt(*calls):
    for call in calls:
        with contextlib.suppress(evbus.Error):
            call()

def use_event(event):
    attempt(event.ack, event.nack, event.reject, event.requeue, event.reply, event.to_json, lambda: event.data)
    attempt(lambda: event.postpone(1), lambda: event.refuse("no"), lambda: event.set_attr("a", 1))
    attempt(lambda: copy.deepcopy(event), lambda: evbus.Event("effect", cause=event))

def use_bus(bus):
    attempt(bus.stats, bus.health, bus.metrics, bus.ready, bus.reconnect, lambda: bus.publish("other"))
    attempt(bus.mode, bus.node, lambda: bus.flush(0), lambda: bus.events("other"))

class Cycle:
    def __init__(self, finalize):
        self.finalize, self.cycle = finalize, self

    def __del__(self):
        self.finalize()
        print("finalized")
"""


class Finalizers(WithRedis):
    def output(self, program: str) -> str:
        with mock.patch.dict(os.environ, OVERWRITE_FREED_MEMORY):
            done = run(SETUP + program, self.redis.url, self.id(), timeout=120)
        self.assertEqual((done.returncode, done.stderr), (0, ""), done.stderr)
        return done.stdout

    def test_handles_and_loops_are_finalized_in_any_order(self) -> None:
        program = """
async def check(options, is_async, seed):
    bus = open_bus()
    events = bus.events("job", **options)
    events.wait(30)
    bus.publish("job", 7)
    loop = events.__aiter__() if is_async else iter(events)
    event = await loop.__anext__() if is_async else next(loop)

    garbage = [loop, event.handle, events._handle, events._queue.handle, bus.handle, bus._settings._config]
    random.Random(seed).shuffle(garbage)
    for one in garbage:
        one.__del__()
        while BusHandle.being_freed:
            time.sleep(0.001)
        use_bus(bus)
        attempt(events.stats, lambda: events.wait(0))
    use_event(event)
    attempt(lambda: events.get(0), events.cancel)

kinds = [{}, {"group": "crew"}, {"group": "crew", "concurrency": 2}, {"durable": "ledger"}, {"leader": "chief"}]
for seed, (options, is_async) in enumerate(itertools.product(kinds * 3, (False, True))):
    asyncio.run(check(options, is_async, seed))
"""
        self.output(program)

    def test_a_finalizer_can_close_a_bus_that_was_released_first(self) -> None:
        program = """
def finalize(bus=open_bus().__enter__()):
    while BusHandle.being_freed:
        time.sleep(0.001)
    use_bus(bus)
    attempt(lambda: bus.subscribe("other", print), bus.history, lambda: bus.request("other"))
    bus.__exit__()
    asyncio.run(bus.aclose())
    attempt(bus.__enter__)

Cycle(finalize)
del finalize
gc.collect()
"""
        self.assertEqual(self.output(program), "finalized\n")

    def test_a_finalizer_can_keep_an_event_beyond_its_batch(self) -> None:
        program = """
kept = []

async def handle(event):
    if event.data == 0:
        Cycle(lambda: kept.append(event))
    else:
        gc.collect()

async def main():
    async with evbus.Bus(close_timeout="30s") as bus:
        bus.subscribe("job", handle)
        for number in range(3):
            bus.publish("job", number)

asyncio.run(main())
use_event(kept[0])
print(evbus.Event.from_json(kept[0].to_json()).data)
"""
        self.assertEqual(self.output(program), "finalized\n0\n")
