"""A subscriber whose handler takes 0.3 ms receives a burst of 400,000 events from another process."""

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


def subscribe() -> None:
    numbers: list[int] = []
    gaps: list[object] = []

    def handle(event: evbus.Event) -> None:
        time.sleep(HANDLER_SECONDS)
        numbers.append(event.data["number"])

    with evbus.Bus() as bus:
        bus.subscribe("evbus.gap", lambda gap: gaps.append(gap.data))
        bus.subscribe("price.*", handle).wait(STALL_SECONDS)
        subprocess.run([sys.executable, "-B", __file__, "publish"], check=True)

        seen, progress = 0, time.monotonic()
        while seen < EVENTS and not gaps and time.monotonic() - progress < STALL_SECONDS:
            time.sleep(0.1)
            if len(numbers) > seen:
                seen, progress = len(numbers), time.monotonic()
        if gaps or numbers != list(range(EVENTS)):
            sys.exit(f"{len(numbers)} of {EVENTS} events were handled, or not in order; gaps: {gaps}")


if __name__ == "__main__":
    if sys.argv[1:] == ["publish"]:
        publish()
    else:
        subscribe()
