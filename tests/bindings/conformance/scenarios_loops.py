"""Loops, iterators and channels keep the rules of handlers."""

from typing import Dict, Tuple

from harness import Driver, Run, numbered, same, scenario, settle


@scenario("failure")
def loop_retries_a_job_until_it_is_dead(run: Run) -> None:
    subject, peer = run.subject(), run.peer()
    peer.subscribe("dead", "job.dead")
    peer.publish("job", ["bad"], "@do=fail")
    subject.loop("s", "job", "group=crew", "from=all", "retries=2")
    same(peer.calls("dead", 1)[0].attr("dead.attempts"), "3", "the dead letter's attempts")
    peer.publish("job", ["good"])
    same(subject.finished("s", 1), ["good"], "finished after the failures")
    same([call.attempt for call in subject.calls("s")], [1, 2, 3, 1], "attempts")


@scenario("failure")
def loop_retries_a_durable_event_in_place(run: Run) -> None:
    subject, peer = run.subject(), run.peer()
    peer.publish("task", ["bad"], "@do=fail")
    peer.publish("task", ["good"])
    for sub, options, calls in (
        ("two", ("retries=2",), [("bad", 1), ("bad", 2), ("bad", 3), ("good", 1)]),
        ("forever", ("retries=forever",), [("bad", 1), ("bad", 2), ("bad", 3), ("bad", 4)]),
    ):
        subject.loop(sub, "task", f"durable={sub}", "from=all", *options)
        same([(call.id, call.attempt) for call in subject.calls(sub, len(calls))[:4]], calls, f"{sub}: calls")


@scenario("failure")
def leaving_a_loop_loses_no_event(run: Run) -> None:
    subscriptions = {
        "group": ("group=crew",),
        "durable": ("durable=d",),
        "no-retries": ("durable=none", "retries=0"),
        "retries": ("durable=two", "retries=2"),
    }
    subject, peer = run.subject(), run.peer()
    peer.publish("task", ["done"])
    peer.publish("task", ["left"], "@leave=yes")
    for sub, options in subscriptions.items():
        subject.loop(sub, "task", "from=all", *options)
        subject.wait_left(sub)
    subject.close()
    peer.publish("task", ["next"])
    for sub, options in subscriptions.items():
        peer.subscribe(sub, "task", "from=all", *options)
        same(sorted(peer.started(sub, 2)), ["left", "next"], f"{sub}: the successor's events")


@scenario("limits")
def limit_ends_a_handler_or_loop(run: Run) -> None:
    shared = {"group": ("group={}",), "durable": ("durable={}",), "retries": ("durable={}", "retries=1")}
    kinds: Dict[str, Tuple[str, ...]] = {"plain": (), **shared}
    ways = ("subscribe", "loop")
    subject, peer = run.subject(), run.peer()
    peer.publish("task", numbered(5))
    for kind, options in kinds.items():
        for way in ways:
            sub = f"{way}-{kind}"
            subject.do(way, sub, "task", "from=all", "limit=3", *(option.format(sub) for option in options))
            subject.finished(sub, 3)
        subject.wait_left(f"loop-{kind}")
    settle()
    subject.close()
    for kind, options in kinds.items():
        for sub in (f"{way}-{kind}" for way in ways):
            same(subject.started(sub), numbered(3), f"{sub}: events")
            if kind in shared:
                peer.subscribe(sub, "task", "from=all", *(option.format(sub) for option in options))
                same(sorted(peer.started(sub, 2)), numbered(5)[3:], f"{sub}: the successor's events")


@scenario("reject")
def timeout_in_a_loop_spares_the_waiting_job(run: Run) -> None:
    subject, peer = run.subject(), run.peer()
    peer.do("subscribe", "dead", "job.dead", "from=all")
    peer.publish("job", ["hung"], "@do=hold")
    peer.publish("job", ["waiting"])
    subject.loop("s", "job", "group=crew", "from=all", "retries=0", "timeout=1500ms")
    letter = peer.calls("dead", 1)[0]
    peer.do("open", letter.id)  # a dead letter has the attributes of its job
    same(letter.attr("dead.reason"), "its handler timed out after 1500 ms (option timeout)", "the reason")
    settle()
    subject.do("open", "hung")
    same([(call.id, call.attempt) for call in subject.calls("s", 2)], [("hung", 1), ("waiting", 1)], "calls")
    subject.finished("s", 2)
    subject.close()
    same(peer.do("history", "type=job", "dead=yes"), [letter.id], "dead letters")


@scenario("close")
def unsubscribing_ends_a_waiting_loop(run: Run) -> None:
    subject = run.subject()
    for sub, options in {"plain": (), "group": ("group=crew",), "durable": ("durable=d",)}.items():
        subject.loop(sub, sub, "from=all", *options)
        subject.publish(sub, ["own"])
        subject.finished(sub, 1)
        subject.do("unsubscribe", sub)
        subject.loop(f"after-{sub}", f"after.{sub}", "from=all")  # it may reuse the memory and the descriptor
        subject.wait_left(sub)
        subject.publish(f"after.{sub}", ["other"])
        same(subject.started(f"after-{sub}", 1), ["other"], f"{sub}: the next subscriber's events")
        same(subject.started(sub), ["own"], f"{sub}: events")


@scenario("close")
def closing_gives_a_waiting_loop_no_event(run: Run) -> None:
    subject = run.subject()
    subject.loop("s", "job", "group=crew", "from=all")
    subject.publish("job", ["only"])
    subject.finished("s", 1)
    subject.close()
    same(subject.started("s"), ["only"], "events")


def start_two_loops(subject: Driver, peer: Driver, steps: str, *options: str) -> None:
    """They hold the jobs "first" and "second". The second loop starts while the first is working."""
    subject.loop("s", "job", "group=crew", "from=all", "concurrency=2", "key=none", *options)
    peer.publish("job", ["first"], "@do=hold")
    subject.started("s", 1)
    subject.do("join", "s")
    peer.publish("job", ["second"], f"@do={steps}")
    same(subject.started("s", 2), ["first", "second"], "jobs in flight")


@scenario("failure")
def two_loops_complete_their_own_jobs(run: Run) -> None:
    subject, peer = run.subject(), run.peer()
    start_two_loops(subject, peer, "hold,fail", "retries=1")
    subject.do("open", "first")
    subject.finished("s", 1)
    settle()
    subject.do("open", "second")
    subject.calls("s", 3)
    subject.do("unsubscribe", "s")
    subject.wait_left("s", 2)
    calls = [(call.id, call.attempt) for call in subject.calls("s")]
    same(calls, [("first", 1), ("second", 1), ("second", 2)], "calls")


@scenario("limits")
def two_loops_end_at_the_limit(run: Run) -> None:
    subject, peer = run.subject(), run.peer()
    start_two_loops(subject, peer, "hold", "limit=3")
    for id in ("first", "second"):
        subject.do("open", id)
    subject.finished("s", 2)
    peer.publish("job", ["last"])
    subject.wait_left("s", 2)
    same(subject.started("s"), ["first", "second", "last"], "jobs")
