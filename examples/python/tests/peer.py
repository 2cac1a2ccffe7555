"""Python in the test in which every language talks to every other. tests/bindings/main.c tells the line protocol."""

import sys
from pathlib import Path
from typing import Optional

import evbus

name, url, folder = sys.argv[1:]


def say(*words: object) -> None:
    print(*words, flush=True)


def keep(type: str, data: Optional[bytes]) -> int:
    assert data is not None
    Path(folder, f"{name}.{type}").write_bytes(data)
    return len(data)


def ask(type: str, data: bytes) -> None:
    try:
        reply = bus.request(evbus.Event(type, json=data)).result()
        say("reply", type, keep(type, reply.raw))
    except evbus.Error as error:
        say("error", type, error)


with evbus.Bus(url, bus_name=name) as bus:

    @bus.on("peer.>", echo=False)
    def hear(event: evbus.Event) -> None:
        length = keep(event.type, event.raw)
        say("event", event.type, event.source, "json" if event.is_json else "bytes", length)

    @bus.on(f"ask.{name}")
    def answer(event: evbus.Event) -> None:
        event.reply(json=event.raw)

    bus.wait(10)
    say("ready")
    for line in sys.stdin:
        verb, *arguments = line.split()
        if verb == "quit":
            break
        type, data = arguments[0], Path(arguments[1]).read_bytes()
        if verb == "ask":
            ask(type, data)
        else:
            bus.publish(evbus.Event(type, json=data) if verb == "json" else evbus.Event(type, data))
