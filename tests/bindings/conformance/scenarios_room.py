"""Publishing to a full outbox or backlog. However a handler publishes, a failure costs its input no attempt."""

from contextlib import closing
from typing import Callable, List

from harness import Driver, Failure, Run, expect, numbered, same, scenario, settle, until
from proxy import Proxy

ROOM = 32  # events; enough for the output of all handlers


def fill(subject: Driver) -> None:
    for _ in range(4 * ROOM):
        if subject.answer(subject.send("publish", "out", "none"))[0] == "error":
            return
    raise Failure("no publish call was refused")


def publish_until_partial(subject: Driver, missed_by: str) -> List[str]:
    """Returns the ids of all calls, of which the last has failed."""
    ids = numbered(40 * ROOM)
    for count, id in enumerate(ids, 1):
        status, *error = subject.answer(subject.send("publish", "row", "none", f"id={id}"))
        if status == "error":
            same(error[0], "EPARTIAL", "the error")
            expect(missed_by in error[1], f"the message does not name {missed_by}: {error[1]}")
            return ids[:count]
    raise Failure("no publish call has failed")


@scenario("limits")
def burst_for_a_stalled_backlog_waits_in_the_reserve(run: Run) -> None:
    subject = run.subject()
    subject.subscribe("stalled", "row", f"size={ROOM}")
    subject.publish("row", ["first"], "@do=hold")
    subject.started("stalled", 1)
    burst = numbered(4 * ROOM)
    for id in burst:
        subject.do("publish", "row", "none", f"id={id}")
    subject.do("open", "first")
    same(subject.finished("stalled", 1 + len(burst)), ["first", *burst], "events")
    same(subject.stat("stalled", "dropped"), 0, "dropped events")


@scenario("limits")
def publish_reports_a_used_up_reserve(run: Run) -> None:
    subject = run.subject("history.enabled=no", "workers=3", "queue.bytes=16KiB")
    subject.subscribe("stalled", "row", f"size={ROOM}")
    subject.subscribe("roomy", "*", "bytes=16MiB")
    subject.publish("row", ["first"], "@do=hold")
    subject.started("stalled", 1)
    ids = ["first", *publish_until_partial(subject, "row")]
    expect(len(ids) > 2 * ROOM, f"call {len(ids)} has failed, although the reserve had room")
    subject.do("open", "first")
    same(subject.finished("roomy", len(ids)), ids, "events of the other subscription")
    same(subject.finished("stalled", len(ids) - 1), ids[:-1], "events whose calls have succeeded")


@scenario("limits")
def publish_reports_a_full_outbox(run: Run) -> None:
    subject = run.subject(f"redis.path={run.folder / 'nowhere'}", f"outbox.events={ROOM}")
    subject.do("subscribe", "s", "row")
    ids = publish_until_partial(subject, "outbox")
    same(len(ids), ROOM + 1, "calls")
    same(subject.finished("s", len(ids)), ids, "local events")
    subject.kill()


@scenario("report")
def awaited_burst_arrives_whole(run: Run) -> None:
    subject = run.subject("history.enabled=no", "workers=8")
    subject.subscribe("out", "out", "size=2")
    subject.subscribe("in", "in")
    subject.publish("out", ["first"], "@do=hold")
    subject.started("out", 1)
    subject.send("publish", "in", "none", "id=burst", f"@do={','.join(['await'] * 2 * ROOM)}")
    until(lambda: subject.stat("out", "queued") > 0, "the backlog to fill")
    subject.do("open", "first")
    subject.finished("in", 1)
    subject.finished("out", 1 + 2 * ROOM)


def check_redelivery(subject: Driver, peer: Driver, block: Callable[[], object], free: Callable[[], object],
                     *steps: str) -> None:
    """Without retries, an input whose failure counts is never finished."""
    subs = []
    for step in steps:
        peer.publish(f"in.{step}", ["input"], f"@do=hold,{step}")
        subject.subscribe(f"group-{step}", f"in.{step}", "group=crew", "from=all", "retries=0")
        subject.subscribe(f"durable-{step}", f"in.{step}", f"durable={step}", "from=all")
        subs += [f"group-{step}", f"durable-{step}"]
    for sub in subs:
        subject.started(sub, 1)
    block()
    subject.do("open", "input")
    settle()
    same([sub for sub in subs if subject.finished(sub)], [], "handlers that found room")
    free()
    for sub in subs:
        subject.finished(sub, 1)
        same({call.attempt for call in subject.calls(sub)}, {1}, f"{sub}: attempts")


def check_full_backlog(run: Run, *steps: str) -> None:
    subject = run.subject("publish.wait=10ms", "workers=8")
    subject.subscribe("out", "out", f"size={ROOM}")
    subject.publish("out", ["first"], "@do=hold")
    subject.started("out", 1)
    check_redelivery(subject, run.peer(), lambda: fill(subject), lambda: subject.do("open", "first"), *steps)


@scenario("chain")
def input_returns_when_a_publish_finds_no_room(run: Run) -> None:
    check_full_backlog(run, "publish", "delegate")


@scenario("report")
def input_returns_when_an_awaited_publish_finds_no_room(run: Run) -> None:
    check_full_backlog(run, "confirm", "await", "gather")


@scenario("chain")
def input_returns_when_a_request_finds_no_room(run: Run) -> None:
    peer = run.peer()
    peer.subscribe("s", "ask")
    with closing(Proxy(run.folder / "proxy.sock", run.server.socket, b'"type":"out"')) as proxy:
        proxy.start()
        subject = run.subject(f"redis.path={proxy.path}", f"outbox.events={ROOM}", "outbox.full=reject", "workers=8")
        check_redelivery(subject, peer, lambda: fill(subject), proxy.stop_refusing, "ask")
        subject.close()


@scenario("chain")
def input_returns_when_a_batch_finds_no_room(run: Run) -> None:
    """Open batches may exceed the outbox's limit by a fixed margin."""
    subject = run.subject(f"outbox.events={ROOM}", "batch.events=100000", "batch.bytes=16MiB", "workers=8")
    peer = run.peer()
    subject.subscribe("filler", "fill")

    def fill_batch() -> None:
        peer.publish("fill", numbered(12), f"@do={','.join(['batch'] * 100)}")
        until(lambda: subject.stat("filler", "delivered") + subject.stat("filler", "failed") == 12, "a full batch")

    check_redelivery(subject, peer, fill_batch, lambda: subject.do("flush"), "batch")
