"""The driver of the conformance suite; tests/bindings/conformance/README.md defines its protocol.

The first argument is the kind of handler: "threads" or "async". Commands run on a thread of their own.
"""

import asyncio
import json
import logging
import os
import signal
import sys
import threading
from collections import defaultdict
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import contextmanager, suppress
from datetime import datetime, timezone
from functools import partial
from typing import Any, Awaitable, Callable, Coroutine, Iterator, TypeVar

import evbus

T = TypeVar("T")

use_async = sys.argv[1] == "async"
output = threading.Lock()
# With PYTHONUNBUFFERED, sys.stdout writes only part of a long line if the process is stopped.
stdout = open(sys.stdout.fileno(), "wb", closefd=False)
gates: defaultdict[str, "Future[None]"] = defaultdict(Future)
gates_lock = threading.Lock()
subscriptions: dict[str, evbus.Subscription] = {}
loops: dict[str, evbus.Events] = {}
special: dict[str, str] = {}
loop = asyncio.new_event_loop()
bus: evbus.Bus


def say(*fields: object) -> None:
    with output:
        stdout.write("\t".join(map(str, fields)).encode() + b"\n")
        stdout.flush()


def pairs(fields: "tuple[str, ...] | list[str]") -> dict[str, Any]:
    return dict(field.split("=", 1) for field in fields)


def show_data(event: evbus.Event) -> str:
    raw = event.raw
    return "none" if raw is None else "json:" + raw.decode() if event.is_json else "bytes:" + raw.hex()


def make_event(type: str, data: str, *fields: str) -> evbus.Event:
    kind, _, text = data.partition(":")
    given = pairs(fields)
    attrs = {
        name[1:].removesuffix(":"): json.loads(value) if name.endswith(":") else value
        for name, value in given.items()
        if name.startswith("@")
    }
    return evbus.Event(
        type,
        bytes.fromhex(text) if kind == "bytes" else None,
        json=text if kind == "json" else None,
        attrs=attrs,
        id=given.get("id"),
        delay=int(given["delay"]) / 1000 if "delay" in given else None,
        due=datetime.fromtimestamp(int(given["due"]) / 1000, timezone.utc) if "due" in given else None,
    )


def gate(id: str) -> "Future[None]":
    with gates_lock:
        if id not in gates:
            gates[id].set_running_or_notify_cancel()  # a cancelled handler leaves it to the others
        return gates[id]


async def gather(id: str) -> None:
    await asyncio.gather(*(bus.apublish(evbus.Event("out", id=f"{id}-{n}")) for n in range(2)))


def steps(name: str, event: evbus.Event) -> Iterator["Future[Any] | Awaitable[object]"]:
    """The handler. It yields what it has to wait for."""
    typed = event.typed_attrs
    attrs = [f"@{key}{'=' if isinstance(typed[key], str) else ':='}{text}" for key, text in event.attrs.items()]
    say("start", name, event.id, event.type, event.attempt, show_data(event), *attrs)
    for step in event.attrs.get("do", "").split(","):
        if step == "hold":
            yield gate(event.id)
        elif step == "interrupt" and not gate(event.id).done():
            os.kill(os.getpid(), signal.SIGINT)
        elif step == "fail":
            raise RuntimeError(f"broken {event.id}")
        elif step == "reject":
            return event.reject(f"rejected {event.id}")
        elif step == "postpone":
            return event.postpone(3600)
        elif step == "publish":
            bus.publish(evbus.Event("out", id=event.id))
        elif step == "branch":
            bus.publish(evbus.Event("out", id=event.id, correlation="own", attrs={"traceparent": "own"}, cause=event))
        elif step == "correlate":
            bus.publish(evbus.Event("out", id=event.id, correlation=event.correlation))
        elif step == "batch":
            bus.publish("out", flags=evbus.Flag.BATCH)
        elif step == "ask":
            yield bus.request(evbus.Event("ask", attrs={"do": "reply"}), timeout=30)
        elif step == "confirm":
            yield bus.publish_report(evbus.Event("out", id=event.id))
        elif step == "await":
            yield bus.apublish(evbus.Event("out", id=event.id))
        elif step == "gather":
            yield gather(event.id)
        elif step == "delegate":
            with ThreadPoolExecutor() as pool:
                pool.submit(lambda: bus.publish(evbus.Event("out", id=event.id, cause=event))).result()
        elif step == "reply":
            event.reply(event.data)
    say("end", name, event.id)


def on_loop(work: Coroutine[Any, Any, T]) -> T:
    return asyncio.run_coroutine_threadsafe(work, loop).result()


async def wait_for(work: "Future[Any] | Awaitable[object]") -> None:
    await (asyncio.wrap_future(work) if isinstance(work, Future) else work)


def handle(name: str, event: evbus.Event) -> None:
    for work in steps(name, event):
        work.result() if isinstance(work, Future) else asyncio.run(wait_for(work))


async def handle_async(name: str, event: evbus.Event) -> None:
    for work in steps(name, event):
        await wait_for(work)


def subscribe(name: str, pattern: str, *options: str) -> None:
    async def begin() -> None:
        handler = partial(handle_async if use_async else handle, name)
        subscriptions[name] = bus.subscribe(pattern, handler, **pairs(options))

    on_loop(begin())


def iterate(name: str, pattern: str, *options: str) -> None:
    loops[name] = bus.events(pattern, **pairs(options))
    join(name)


def join(name: str) -> None:
    events = loops[name]

    def take() -> None:
        for event in events:
            handle(name, event)
            if "leave" in event.attrs:
                break

    async def take_async() -> None:
        async for event in events:
            await handle_async(name, event)
            if "leave" in event.attrs:
                break

    def run() -> None:
        with events:
            while True:
                with suppress(RuntimeError):  # a failure leaves the loop, and the next loop continues
                    on_loop(take_async()) if use_async else take()
                    break
        say("left", name)

    threading.Thread(target=run, daemon=True).start()


def open_gate(id: str) -> None:
    if not gate(id).done():
        gate(id).set_result(None)


def report(*fields: str) -> str:
    result = bus.publish_report(make_event(*fields)).result()
    if result.error:
        raise evbus.Error(result.error, result.outcome)
    return "duplicate" if result.duplicate else result.outcome


def dead(verb: str, type: str) -> bool:
    letter = bus.history(type, dead=True, limit=1).result()[0]
    return (bus.retry_dead if verb == "retry" else bus.drop_dead)(letter).result()


COMMANDS: dict[str, Callable[..., object]] = {
    "subscribe": subscribe,
    "respond": subscribe,
    "connected": lambda: bus.wait(30),
    "open": open_gate,
    "cancel": lambda name: on_loop(subscriptions[name].abort()),
    "loop": iterate,
    "join": join,
    "unsubscribe": lambda name: loops[name].cancel(),
    "stat": lambda name, statistic: subscriptions[name].stats()[statistic],
    "publish": lambda *fields: bus.publish(make_event(*fields)),
    "report": report,
    "request": lambda *fields: show_data(bus.request(make_event(*fields), timeout=30).result()),
    "flush": lambda: bus.flush(30),
    "unschedule": lambda type, id: bus.cancel(type, id).result(),
    "history": lambda *query: [event.id for event in bus.history(**pairs(query)).result()],
    "dead": dead,
    "groups": lambda: json.dumps(bus.groups().result(), separators=(",", ":")),
    "group": lambda verb, type, name, *limit: getattr(bus.group(type, name), verb)(*map(int, limit)).result(),
    "jobs": lambda *query: json.dumps(bus.jobs(**pairs(query)).result()["jobs"]),
    "run": lambda ref: bus.run_job(ref).result(),
    "lock": lambda key: bus.claim(key),
    "unlock": lambda key: bus.release(key),
    "metrics": lambda: bus.metrics().splitlines(),
    "password": lambda text: special.update({"@password": text}),
    "reconnect": lambda: bus.reconnect(),
    "ready": lambda: bus.ready(),
}


def run_commands(stop: Callable[[], object]) -> None:
    for line in open(0, "rb", closefd=False):  # not sys.stdin, whose lock the interpreter needs at exit
        verb, *arguments = line.decode().rstrip("\n").split("\t")
        try:
            result = COMMANDS[verb](*arguments)
        except evbus.Error as error:
            say("error", error.code.name, error.message)
        else:
            results = result if isinstance(result, list) else [] if result is None else [result]
            say("ok", *(int(one) if isinstance(one, bool) else one for one in results))
    with suppress(RuntimeError):  # the loop has ended
        loop.call_soon_threadsafe(stop)


class Log(logging.Handler):
    def emit(self, record: logging.LogRecord) -> None:
        say("log", self.format(record).replace("\n", " "))


@contextmanager
def trace_publish(event: evbus.Event) -> Iterator[None]:
    event.set_attr("traceparent", special["@trace"])
    yield


@contextmanager
def trace_handle(event: evbus.Event) -> Iterator[None]:
    result = "failed"
    try:
        yield
        result = "ok"
    finally:
        say("trace", event.attrs.get("traceparent", ""), result)


def open_bus() -> evbus.Bus:
    settings = pairs([argument for argument in sys.argv[2:] if argument != "@log"])
    special.update({key: settings.pop(key) for key in list(settings) if key.startswith("@")})
    if "@log" in sys.argv:
        logging.getLogger("evbus").addHandler(Log())
        logging.getLogger("evbus").setLevel(logging.DEBUG)
    if "@trace" in special:
        settings.update(trace_publish=trace_publish, trace_handle=trace_handle)
    if "@password" in special:
        settings.update(password_source=lambda: special["@password"])
    return evbus.Bus(config_file=special.get("@file"), env_prefix=special.get("@env"), **settings)


async def main() -> None:
    stop = asyncio.Event()
    loop.add_signal_handler(signal.SIGTERM, stop.set)
    say("ready", *([] if use_async else ["cancel"]))
    threading.Thread(target=run_commands, args=[stop.set], daemon=True).start()
    await stop.wait()
    say("closing")
    await bus.aclose(30)


bus = open_bus()
loop.run_until_complete(main())
