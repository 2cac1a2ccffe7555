"""Handlers that publish the next event of a chain."""

import time
from contextlib import closing
from typing import Dict, List, Tuple

from harness import Run, same, scenario, until
from proxy import Proxy

KINDS = {
    "group": ("group=crew",),
    "claim": ("claim=mailer", "from=all"),
    "durable": ("durable=d", "from=all"),
    "leader": ("leader=chief", "from=all"),
}

# After a crash, a short lease frees names and claims, and a fixed consumer name gets its jobs back at once.
WORKER = ("lease.ttl=1s", "group.consumer=worker", f"workers={len(KINDS)}")

# Twice the interval between checkpoints. On a slow machine this can hide a fault, but never fails a scenario.
CHECKPOINT_SECONDS = 1


def kill_chain_worker(run: Run, step: str) -> None:
    """Kills a worker whose handlers have ended, while Redis accepts all its commands except the follow-ups."""
    peer = run.peer()
    peer.subscribe("out", "out")
    with closing(Proxy(run.folder / "proxy.sock", run.server.socket, b'"type":"out"')) as proxy:
        proxy.start()
        worker = run.subject(*WORKER, f"redis.path={proxy.path}")
        for kind, options in KINDS.items():
            worker.subscribe(kind, kind, *options)
            peer.publish(kind, [kind], f"@do=hold,{step}")
        for kind in KINDS:  # all handlers overlap, so each follow-up could be tied to the wrong input
            worker.started(kind, 1)
        for kind in KINDS:
            worker.do("open", kind)
            worker.finished(kind, 1)
        until(lambda: proxy.refused, "a follow-up to be refused")
        time.sleep(CHECKPOINT_SECONDS)
        worker.kill()
    same(peer.started("out"), [], "follow-ups that passed the proxy")

    successor = run.subject(*WORKER)
    for kind, options in KINDS.items():
        successor.do("open", kind)
        successor.subscribe(kind, kind, *options)
    try:
        peer.wait_for(lambda: set(peer.started("out")) == set(KINDS), "all follow-ups")
    finally:
        same(sorted(set(KINDS) - set(peer.started("out"))), [], "lost follow-ups")


@scenario("chain")
def killed_chain_worker_loses_no_follow_up(run: Run) -> None:
    kill_chain_worker(run, "publish")


@scenario("chain")
def killed_chain_worker_loses_no_follow_up_with_a_cause(run: Run) -> None:
    kill_chain_worker(run, "delegate")


def publish_in_handlers(run: Run, *settings: str) -> Dict[str, Tuple[List[str], str]]:
    """For each kind of subscription: the outputs with its event's correlation id, and its output's traceparent."""
    kinds: Dict[str, Tuple[str, ...]] = {"plain": (), **KINDS}
    peer, worker = run.peer(), run.subject(f"workers={len(kinds)}", *settings)
    peer.subscribe("out", "out")
    for kind, options in kinds.items():
        worker.subscribe(kind, kind, *options)
        peer.publish(kind, [kind], "@do=hold,publish", f"correlation=flow-{kind}", f"@traceparent={kind}")
    for kind in kinds:  # all handlers overlap, so each output could get the wrong cause
        worker.started(kind, 1)
    worker.publish("out", ["bystander"])
    for kind in kinds:
        worker.do("open", kind)
    traces = {call.id: call.attr("traceparent") for call in peer.calls("out", len(kinds) + 1)}
    return {kind: (peer.do("history", "type=out", f"correlation=flow-{kind}"), traces[kind]) for kind in kinds}


@scenario("cause")
def handlers_pass_on_their_correlation_ids(run: Run) -> None:
    for kind, found in publish_in_handlers(run).items():
        same(found, ([kind], kind), f"the flow and trace of {kind}")


@scenario("cause")
def correlation_ids_are_not_inherited_if_that_is_off(run: Run) -> None:
    for kind, found in publish_in_handlers(run, "correlation.inherit=False").items():
        same(found, ([], ""), f"the flow and trace of {kind}")


@scenario("cause")
def explicit_ids_take_precedence_over_the_cause(run: Run) -> None:
    worker, peer = run.subject(), run.peer()
    peer.subscribe("out", "out")
    worker.subscribe("s", "task")
    for step in ("branch", "correlate"):
        peer.publish("task", [step], f"@do={step}", "correlation=input", "@traceparent=input")
    traces = {call.id: call.attr("traceparent") for call in peer.calls("out", 2)}
    same(traces, {"branch": "own", "correlate": "input"}, "traces")
    for step, flow in traces.items():
        same(peer.do("history", "type=out", f"correlation={flow}"), [step], f"the flow {flow}")
