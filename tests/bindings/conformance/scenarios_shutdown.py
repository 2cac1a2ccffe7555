"""Graceful shutdown, and restarts while events flow."""

import os
import random
import time
from collections import Counter
from contextlib import closing
from typing import Dict, List, Set

from harness import DEADLINE, VALGRIND_ERROR, Driver, Run, expect, numbered, same, scenario, settle
from proxy import Proxy

RESTARTS = int(os.environ.get("EVB_TEST_RESTARTS", "2"))
CONNECT_SECONDS = 2  # how long closing waits for the first connection with an outbox file
WORKER = {"group": ("group=crew", "retries=1000"), "durable": ("durable=d", "from=all")}


@scenario("close")
def handlers_publish_and_reply_after_sigterm(run: Run) -> None:
    subject, peer = run.subject("workers=3"), run.peer()
    peer.subscribe("out", "out")
    subject.do("respond", "responder", "ask")
    for sub, options in WORKER.items():
        subject.subscribe(sub, sub, *options)
        peer.publish(sub, [sub], "@do=hold,publish")
    request = peer.send("request", "ask", "json:7", "id=responder", "@do=hold,reply")
    for sub in ("responder", *WORKER):
        subject.started(sub, 1)
    subject.terminate()
    settle()
    for id in ("responder", *WORKER):
        subject.send("open", id)
    subject.wait_exit()
    same(peer.answer(request), ["ok", "json:7"], "the reply")
    same(sorted(peer.started("out", 2)), sorted(WORKER), "events published during the shutdown")
    successor = run.subject()
    for sub, options in WORKER.items():
        successor.subscribe(sub, sub, *options)
        peer.publish(sub, ["next"])
        same(successor.started(sub, 1), ["next"], f"{sub}: events after the restart")


@scenario("close")
def close_drains_the_backlog(run: Run) -> None:
    subject, peer = run.subject(), run.peer()
    peer.subscribe("out", "out")
    subject.subscribe("s", "task")
    subject.publish("task", ["first"], "@do=hold")
    subject.publish("task", numbered(100), "@do=publish")
    subject.started("s", 1)
    subject.terminate()
    settle()
    subject.send("open", "first")
    subject.wait_exit()
    same(subject.finished("s"), ["first", *numbered(100)], "handled events")
    same(peer.started("out", 100), numbered(100), "events published during the shutdown")


@scenario("close")
def one_shot_publisher_with_an_outbox_file(run: Run) -> None:
    """Redis answers only after closing has begun."""
    settings = (f"outbox.file={run.folder / 'outbox'}", "outbox.bytes=1MiB", "outbox.full=reject")
    peer = run.peer()
    peer.subscribe("s", "report")
    with closing(Proxy(run.folder / "proxy.sock", run.server.socket)) as proxy:
        subject = run.subject(*settings, f"redis.path={proxy.path}")
        for id in numbered(3):
            subject.do("publish", "report", "none", f"id={id}")
        began = time.monotonic()
        subject.terminate()
        settle()
        proxy.start()
        subject.wait_exit()
    if time.monotonic() - began >= CONNECT_SECONDS:  # a slow machine may leave the events to the next process
        run.peer(*settings)
    same(peer.started("s", 3), numbered(3), "the events")


def interrupt_worker(run: Run, command: str) -> None:
    subject, peer = run.subject("lease.ttl=2s", "close.timeout=1s"), run.peer()
    peer.publish("task", ["interrupted"], "@do=interrupt,hold")
    peer.publish("task", ["next"])
    subject.send(command, "s", "task", *WORKER["durable"])
    expect(subject.process.wait(DEADLINE) != VALGRIND_ERROR, "valgrind has found an error")
    same(set(subject.started("s", 1)), {"interrupted"}, "events before the exit")
    peer.do("open", "interrupted")
    peer.do("subscribe", "s", "task", *WORKER["durable"])
    same(peer.finished("s", 2), ["interrupted", "next"], "the successor's events")


@scenario("close")
def interrupt_in_a_handler_skips_no_event(run: Run) -> None:
    interrupt_worker(run, "subscribe")


@scenario("close")
def interrupt_in_a_loop_skips_no_event(run: Run) -> None:
    interrupt_worker(run, "loop")


def restart_worker(run: Run, graceful: bool) -> Dict[str, Counter[str]]:
    """Stops a worker RESTARTS times during a burst, every second time inside its handlers.

    Returns how often each subscription finished each event, when none is missing.
    """
    # After a crash, a short lease frees the durable name, and a fixed consumer name gets its jobs back at once.
    settings = () if graceful else ("lease.ttl=1s", "group.consumer=worker")
    choices = random.Random(int(os.environ.get("EVB_TEST_SEED", "1")))
    peer = run.peer()
    published: Set[str] = set()
    held: List[str] = []
    finished: Dict[str, Counter[str]] = {sub: Counter() for sub in WORKER}

    def start() -> Driver:
        worker = run.subject(*settings)
        for id in held:
            worker.send("open", id)
        for sub, options in WORKER.items():
            worker.subscribe(sub, "job", *options)
        return worker

    def count(worker: Driver) -> None:
        for sub in WORKER:
            finished[sub].update(worker.finished(sub))

    for restart in range(RESTARTS):
        worker = start()
        burst = numbered(100, f"r{restart}-")
        last = choices.choice(burst[:50])
        if restart % 2:
            held.append(last)
        for id in burst:
            peer.send("publish", "job", "none", f"id={id}", *(["@do=hold"] if id in held else []))
        published.update(burst)
        worker.wait_for(lambda: all(last in worker.started(sub) for sub in WORKER), f"the start of {last}")
        if graceful:
            worker.terminate()
            if last in held:
                worker.send("open", last)
            worker.wait_exit()
        else:
            worker.kill()
        count(worker)

    worker = start()
    for sub in WORKER:
        rest = published - set(finished[sub])
        worker.wait_for(lambda: rest <= set(worker.finished(sub)), f"the last {len(rest)} events of {sub}")
    worker.close()
    count(worker)
    return finished


@scenario("close")
def restarts_by_sigterm_lose_and_repeat_nothing(run: Run) -> None:
    for sub, finished in restart_worker(run, graceful=True).items():
        same([id for id, times in finished.items() if times > 1], [], f"{sub}: repeated events")


@scenario("close")
def restarts_by_sigkill_lose_nothing(run: Run) -> None:
    restart_worker(run, graceful=False)
