#!/usr/bin/python3
"""A process of the Python commission service, as it was before this library: it publishes task updates and general
updates, and drops a task update that does not name its task. main.c tells the line protocol."""

import datetime
import json
import sys
from typing import Any, Optional

import redis

client = redis.Redis(unix_socket_path=sys.argv[1])
pubsub = client.pubsub()
heard: list[str] = []


def publish(channel: str, number: int) -> None:
    message: dict[str, Any] = {"type": "general_update", "data": {"status": "in_progress", "progress": number}}
    if channel == "task_updates":
        message.update(type="task_update", task_id=f"task-{number}")
    client.publish(channel, json.dumps({**message, "timestamp": 1734863400.12}))


def decode(channel: bytes, text: bytes) -> str:
    message = json.loads(text)
    datetime.datetime.fromtimestamp(message["timestamp"])  # a number, or it raises
    told = {key: message[key] for key in ("type", "data", "timestamp")}
    if channel == b"task_updates":
        if not message.get("task_id"):
            raise ValueError("Redis task update missing task_id")
        told["task_id"] = message["task_id"]
    return json.dumps(told, separators=(",", ":"))


def hear(timeout: Optional[float]) -> Any:
    """Keeps what came, if anything did; its kind."""
    message = pubsub.get_message(timeout=timeout)
    if message and message["type"] == "message":
        try:
            heard.append(decode(message["channel"], message["data"]))
        except (KeyError, TypeError, ValueError) as error:
            heard.append(f"refused: {error}")
    return message and message["type"]


def answer(verb: str, channel: str = "", first: str = "0", last: str = "0", *_: str) -> str:
    if verb == "sub":
        pubsub.subscribe(channel)
        while hear(None) != "subscribe":
            pass
    elif verb == "pub":
        for number in range(int(first), int(last) + 1):
            publish(channel, number)
    elif verb == "take":
        if not heard:
            hear(0)
        return heard.pop(0) if heard else ""
    elif verb == "stop":
        pubsub.unsubscribe()
        while hear(None) != "unsubscribe":
            pass
    else:
        return "error no such command"
    return "ok"


for line in sys.stdin:
    print(answer(*line.split()), flush=True)
