"""A subscriber whose handler takes 0.3 ms receives a burst of 400,000 events from another process.

The subscriber is suspended meanwhile, so Redis closes its connection. Its recovery then outlasts recovery.max.time,
because the handler runs on the loop. On a thread, the backlog would overflow and end the recovery early.
"""

import os
import signal
import subprocess
import sys
import time

import evbus

EVENTS = 400_000
EVENTS_PER_FLUSH = 10_000
HANDLER_SECONDS = 0.0003
STALL_SECONDS = 100


def publish() -> None:
    with evbus.Bus() as bus:
        for number in range(EVENTS):
            bus.publish("price.changed", {"number": number, "text": "x" * 100})
            if (number + 1) % EVENTS_PER_FLUSH == 0:
                bus.flush(STALL_SECONDS)


def publish_to_suspended_subscriber() -> int:
    with subprocess.Popen([sys.executable, "-B", __file__, "subscribe"]) as subscriber:
        os.waitid(os.P_PID, subscriber.pid, os.WSTOPPED | os.WEXITED | os.WNOWAIT)
        try:
            publish()
        finally:
            subscriber.send_signal(signal.SIGCONT)
        return subscriber.wait()


def subscribe() -> None:
    numbers: list[int] = []
    gaps: list[object] = []

    def handle(event: evbus.Event) -> None:
        time.sleep(HANDLER_SECONDS)
        numbers.append(event.data["number"])

    with evbus.Bus() as bus:
        bus.subscribe("evbus.gap", lambda gap: gaps.append(gap.data))
        bus.subscribe("price.*", handle, deliver="loop").wait(STALL_SECONDS)
        os.kill(os.getpid(), signal.SIGSTOP)

        seen, progress = 0, time.monotonic()
        while seen < EVENTS and not gaps and time.monotonic() - progress < STALL_SECONDS:
            time.sleep(0.1)
            if len(numbers) > seen:
                seen, progress = len(numbers), time.monotonic()
        if gaps or numbers != list(range(EVENTS)):
            sys.exit(f"{len(numbers)} of {EVENTS} events were handled, or not in order; gaps: {gaps}")
        if bus.stats()["disconnects"] == 0:
            sys.exit("Redis has not closed the connection")


if __name__ == "__main__":
    if sys.argv[1:] == ["subscribe"]:
        subscribe()
    else:
        sys.exit(publish_to_suspended_subscriber())
