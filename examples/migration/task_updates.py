"""Task updates for wire.format=zazzle: see README.md.

    REDIS_URL=redis://127.0.0.1 python3 task_updates.py api|worker
"""
import json
import logging
import sys

import evbus


async def broadcast(task_id: object, data: object) -> None:
    """Stands for sending to the task's WebSocket clients."""
    print(json.dumps({"task_id": task_id, "data": data}), flush=True)


bus = evbus.Bus(wire_format="zazzle")  # reads REDIS_HOST and the others


def publish_task_update(task_id: object, update: object) -> None:
    attrs = {"type": "task_update", "task_id": task_id}
    try:
        bus.publish(evbus.Event("task_updates", update, attrs=attrs))
    except evbus.Error as error:  # a lost update must not fail the task
        logging.error("task %s: %s", task_id, error)


async def on_task_update(event: evbus.Event) -> None:
    await broadcast(event.typed_attrs["task_id"], event.data)


if sys.argv[1:] == ["worker"]:
    publish_task_update(7, {"status": "in_progress", "progress": 50})
    bus.close()
else:
    bus.subscribe("task_updates", on_task_update, full="drop-oldest")  # a slow client fails no publish call
    bus.run()  # until SIGTERM
