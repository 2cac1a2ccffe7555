"""Runs one job through the Redis of EVBUS_REDIS_URL, and prints the processor that ran it."""

import platform
import threading

import evbus

done = threading.Event()

with evbus.Bus() as bus:
    bus.on("python.job", group="python")(lambda event: done.set())
    bus.wait(60)

    bus.publish("python.job", 7)
    if done.wait(60):
        print("job done on", platform.machine())
