"""A receiver for feeder.c: receive.py evbus|peer|evbus-async|peer-async."""
import asyncio
import json
import os
import sys
import threading
from typing import Any

import evbus
import redis
import redis.asyncio

PORT = int(os.environ["BENCH_PORT"])
URL = f"redis://127.0.0.1:{PORT}"
CHANNEL = "evbus:events:task.created"
STEP = 500
received = 0


def progress() -> None:
    os.write(1, b".")


def count(type: str, data: Any) -> None:
    global received
    assert type == "task.created" and data["id"] == 17
    received += 1
    if received % STEP == 0:
        progress()


def decode(message: Any) -> None:
    if message["type"] == "message":
        event = json.loads(message["data"])
        count(event["type"], event["data"])
    else:
        progress()


def with_evbus() -> None:
    bus = evbus.Bus(URL, history_enabled=False)
    bus.subscribe("task.created", lambda event: count(event.type, event.data))
    bus.wait(5)
    progress()
    threading.Event().wait()


def with_peer() -> None:
    subscriber = redis.Redis.from_url(URL).pubsub()
    subscriber.subscribe(CHANNEL)
    for message in subscriber.listen():
        decode(message)


async def with_evbus_async() -> None:
    async def handle(event: Any) -> None:
        count(event.type, event.data)

    bus = evbus.Bus(URL, history_enabled=False)
    bus.subscribe("task.created", handle)
    bus.wait(5)
    progress()
    await asyncio.Event().wait()


async def with_peer_async() -> None:
    subscriber = redis.asyncio.Redis.from_url(URL).pubsub()
    await subscriber.subscribe(CHANNEL)
    async for message in subscriber.listen():
        decode(message)


if sys.argv[1].endswith("-async"):
    asyncio.run(with_evbus_async() if sys.argv[1] == "evbus-async" else with_peer_async())
elif sys.argv[1] == "evbus":
    with_evbus()
else:
    with_peer()
