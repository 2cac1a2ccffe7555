"""The ways in which a Python program ends; run.py has the expected results."""

import atexit
import os
import signal
import sys
import threading
import time
from typing import Any, List

kept: List[Any] = []


def publish(bus: Any, **options: str) -> Any:
    bus.subscribe("task", lambda event: print("handled", flush=True), **options)
    for _ in range(3):
        bus.publish("task")
    return bus


def open_bus() -> Any:
    import evbus  # not earlier, so that a hook can be registered before the package's

    kept.append(evbus.Bus())
    return kept[-1]


def end_with() -> None:
    with open_bus() as bus:
        publish(bus)


def end_return() -> None:
    publish(open_bus(), deliver="loop")


def end_exception() -> None:
    publish(open_bus())
    raise RuntimeError("expected")


def end_sigterm() -> None:
    bus = open_bus()

    async def terminate(_: object) -> None:
        os.kill(os.getpid(), signal.SIGTERM)

    bus.subscribe("task", terminate, limit=1)
    publish(bus).run()


def end_ctrl_c() -> None:
    def interrupt_closing() -> None:
        while not bus.handle.closing:
            time.sleep(0.05)
        os.kill(os.getpid(), signal.SIGINT)

    signal.signal(signal.SIGINT, signal.default_int_handler)
    bus = publish(open_bus())
    threading.Thread(target=interrupt_closing, daemon=True).start()


def end_outage() -> None:
    """One bus is dropped, and another is opened by a later exit hook."""
    atexit.register(end_return)
    open_bus().publish("task")
    kept.clear()


def end_slow_handler() -> None:
    started = threading.Event()

    def handle(_: object) -> None:
        started.set()
        while not bus.handle.closing:
            time.sleep(0.05)
        time.sleep(0.3)

    bus = open_bus()
    bus.subscribe("task", handle, deliver="loop")
    publish(bus)
    started.wait()


def end_os_exit() -> None:
    publish(open_bus())
    os._exit(3)


def end_forked_job() -> None:
    bus = open_bus()
    if os.fork() == 0:
        publish(bus)
        os._exit(0)
    assert os.wait()[1] == 0


globals()["end_" + sys.argv[1]]()
